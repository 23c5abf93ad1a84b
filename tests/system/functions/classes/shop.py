"""A method for HTTP requests, which fails for a word and for zero."""

from fogfun import App, Function, on_request, on_schedule

app = App("home", retry={"attempts": 2})


class Shop(Function, app=app, id="all"):
    @on_request
    def share(self, guests: int) -> int:
        return 12 // guests

    @on_schedule(every=3600)
    def tidy(self) -> None:
        pass
