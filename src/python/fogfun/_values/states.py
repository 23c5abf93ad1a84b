"""Keeps changes in place to JSON states, which the SDK loses: it decodes a new copy at every read."""

from dataclasses import dataclass
from typing import Any, List, Optional

from .plain import state_json

JSON_TYPE = "fogfun.types/json"


@dataclass
class _Copy:
    """A list or dictionary that the function holds, and its JSON when the cell last looked."""

    value: Any
    encoded: bytes
    is_outdated: bool = False


class JsonCell:
    """Stands in for the SDK's cell. Watches the object that the function assigns, and the one that it reads.

    A read never returns an assigned object, because that may be a default which all ids share. So it is
    an error to modify both that object and the returned value in one call.
    """

    def __init__(self, name: str, cell: Any) -> None:
        self.cell = cell
        self.name = name
        self.copies: List[_Copy] = []
        self.read: Optional[_Copy] = None

    def get(self) -> Any:
        # Encoding the object that is read would make a loop over it quadratic.
        self._store_changes([copy for copy in self.copies if copy is not self.read])
        if self.read is None or self.read.is_outdated:
            value = self.cell.get()
            if not isinstance(value, (list, dict)):
                return value
            self.read = _Copy(value, state_json(value))
            self.copies.append(self.read)
        return self.read.value

    def set(self, val: Any) -> None:
        assigned = _Copy(val, self._store(val))
        self.copies = [assigned] if isinstance(val, (list, dict)) else []
        self.read = assigned if self.read and self.read.value is val else None

    def delete(self) -> None:
        self.cell.delete()
        self.copies = []
        self.read = None

    def finish(self) -> None:
        """Stores what the function has changed in place, once it has returned."""
        self._store_changes(self.copies)

    def _store_changes(self, copies: List[_Copy]) -> None:
        for copy in copies:
            try:
                encoded = state_json(copy.value)
            except (TypeError, ValueError) as error:
                raise TypeError(
                    f"the state `{self.name}` was changed to something that is no JSON: {error}"
                ) from None
            if encoded == copy.encoded:
                continue
            if copy.is_outdated:
                raise ValueError(
                    f"the state `{self.name}` was changed through two objects: the assigned one, and "
                    f"`context.storage.{self.name}`. Change only one of them"
                )
            self._store(copy.value)
            copy.encoded = encoded
            for other in self.copies:
                other.is_outdated = other is not copy

    def _store(self, value: Any) -> bytes:
        encoded: bytes = self.cell.set(value).value
        check_keys(self.name, value)
        return encoded


def check_keys(state: str, value: Any) -> None:
    """Refuses a key that JSON would turn into a string."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise TypeError(
                    f"the state `{state}` has the key {key!r}, but JSON keeps only strings as keys: "
                    "write `str(key)`"
                )
            check_keys(state, item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            check_keys(state, item)
