"""Turns `message_id` and `remembered` of an `@on` into the `messageId` of its topic.

src/objects/message_ids.rs does the same for Rust.
"""

from __future__ import annotations

from typing import Any

from .declarations import Place

# The node's limit, which is MESSAGE_IDS_REMEMBERED_MAX in Rust.
_REMEMBERED_MAX = 1024


def message_id_keys(key: object, remembered: object, id: object) -> dict[str, Any] | None:
    """The arguments are those of `on`, as the user has written them."""
    if key is None:
        if remembered is not None:
            raise Place().error('`remembered` counts message ids: add `message_id="…"`')
        return None
    pointer = _json_pointer(key)

    if id == f"{{{pointer}}}":
        raise Place().error(
            f"`{key}` chooses the object, so each object would get only one record:"
            " give `message_id` a key whose value differs in each record"
        )
    is_count = type(remembered) is int and 1 <= remembered <= _REMEMBERED_MAX
    if remembered is not None and not is_count:
        raise Place().error(
            f"`remembered` must be a whole number from 1 to {_REMEMBERED_MAX}, not {remembered!r}"
        )
    return {"jsonPointer": pointer, "scope": "method", "remembered": remembered}


def _json_pointer(key: object) -> str:
    if not isinstance(key, str) or not key:
        raise Place().error('`message_id` needs a JSON key or pointer, such as "uuid" or "/meta/uuid"')
    if "{" in key or "}" in key:
        raise Place().error("`message_id` is a JSON key or pointer, not a template: remove the braces")
    if key.startswith("/"):
        return key
    return "/" + key.replace("~", "~0").replace("/", "~1")
