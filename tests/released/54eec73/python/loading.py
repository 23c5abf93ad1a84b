"""Makes an application of a text."""

from __future__ import annotations

from typing import Any


def load(source: str, *edits: tuple[str, str], postponed: bool = True) -> Any:
    """With `postponed`, the source runs as with `from __future__ import annotations`."""
    for old, new in edits:
        assert old in source, old
        source = source.replace(old, new)
    names: dict[str, Any] = {}
    exec(compile(source, __file__, "exec", dont_inherit=not postponed), names)
    return names["app"]
