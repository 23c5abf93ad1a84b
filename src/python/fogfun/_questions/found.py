"""What a continuation gets for a list of objects."""

from dataclasses import dataclass
from typing import Generic, TypeVar

Row = TypeVar("Row")


@dataclass(frozen=True)
class Found(Generic[Row]):
    """A page of a list: `members: Found[dict] | Failed`. A dataclass may take the place of `dict`."""

    __module__ = "fogfun"

    rows: list[Row]
    """Each row has the `id` and the chosen fields of one object."""
    total: int
    """The number of objects that match, whatever the limit is."""
