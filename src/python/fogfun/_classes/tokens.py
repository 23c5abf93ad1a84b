"""The cancellation tokens of a class's timers.

    home/door.still_open                 the object's own timer
    home/door.remind:17                  with the key 17
    home/door>home/lamp("hall").off      for another object
    home/door.#5d41402abc4b2a76b9719d91  with a digest for a long rest

All function types share the tokens of an id, so a token begins with the types of sender and target. When a
type is renamed, the node replaces that beginning: src/worker/migration/tokens.rs.
"""

from __future__ import annotations

from functools import lru_cache

_TOKEN_BYTES_MAX = 128
# What follows the types may take half of a token, so that a rename cannot make it too long.
_REST_BYTES_MAX = 64
_DIGEST_CHARACTERS = 24


@lru_cache(maxsize=256)
def tokens(types: str, id: str, method: str, key: str | int) -> tuple[str, str | None]:
    """Returns the token, and the token that earlier versions have given that timer, if it differs."""
    rest = f"{id}.{method}" if key == "" else f"{id}.{method}:{key}"
    former = _bounded(types + rest)
    if len(rest.encode()) <= _REST_BYTES_MAX:
        return former, None
    return _bounded(f"{types}.#{_digest(rest)[:_DIGEST_CHARACTERS]}"), former


def _bounded(token: str) -> str:
    return token if len(token.encode()) <= _TOKEN_BYTES_MAX else _digest(token)


def _digest(text: str) -> str:
    # Only a program with long tokens pays for this import.
    from hashlib import sha256

    return sha256(text.encode()).hexdigest()
