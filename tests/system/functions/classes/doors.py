"""Doors that count their openings, in a field that is published but is not an entity."""

from __future__ import annotations

from fogfun import App, Field, Function, on

app = App("home")


class Door(Function, app=app):
    count: int = Field(0, publish="out/{id}/count")

    @on("in/{id}")
    def opened(self, times: int) -> None:
        self.count += times
