"""The named placeholders of a web service's URL and headers, and the values that fill them."""

from __future__ import annotations

import base64
import re
from typing import Any, Iterable, Mapping

from .._codecs.outside import OutsideCodecs
from .._values.plain import message_json

REQUEST = "fogfun.types/http-request"

_PLACEHOLDER = re.compile(r"(?<!\$)\{([A-Za-z_][A-Za-z0-9_]*)\}")
_IN_QUERY = re.compile(r"[?&]([^?&=]+)=[^?&{]*\{(\w+)\}")
_SECRET_NAME = re.compile(
    r"token|secret|passw|signature|key$|^(appid|auth|authcode|code|p|pass|pw|pwd|sig)$", re.IGNORECASE
)
_FILLED_BY_NODE = {"id", "value", "idempotencyKey"}
_CODECS = OutsideCodecs({})


class Parameters:
    def __init__(self, url: str, headers: Mapping[str, str] | None) -> None:
        """`url` is empty if module.yaml declares the egress."""
        values = [str(value) for value in (headers or {}).values()]
        texts = [url, *values]
        self.names = names_in(texts)
        # A name that is not among these may fill a header, and so is a secret too.
        self._shown = self.names - names_in(values) - _secrets_in(url)
        self._is_complete = bool(url) and not any("${" in text for text in texts)
        self.may_use_value = not self._is_complete or any("{value}" in text for text in texts)

    def fit(self, given: Mapping[str, Any]) -> bool:
        """Only the node knows the placeholders that module.yaml or a variable brings."""
        return self.names == given.keys() if self._is_complete else self.names <= given.keys()

    def request(self, value: Any, given: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the JSON of a request with this body, which has its plain form."""
        request: dict[str, Any] = {}
        for name, parameter in given.items():
            kind = "parameters" if name in self._shown else "secrets"
            request.setdefault(kind, {})[name] = _scalar(name, parameter)
        if isinstance(value, bytes):
            request["base64"] = base64.b64encode(value).decode()
        elif value is not None:
            request["value"] = value
        return request


def names_in(texts: Iterable[str]) -> set[str]:
    return {name for text in texts for name in _PLACEHOLDER.findall(text)} - _FILLED_BY_NODE


def _secrets_in(url: str) -> set[str]:
    """Returns the placeholders whose name suggests a secret, or that fill such a parameter of the query."""
    filling = {name for parameter, name in _IN_QUERY.findall(url) if _SECRET_NAME.search(parameter)}
    return filling | {name for name in names_in([url]) if _SECRET_NAME.search(name)}


def request_text(request: Mapping[str, Any]) -> str:
    """Tells a request as the node does, without its secrets."""
    words = [f"{name}={message_json(it).decode()}" for name, it in request.get("parameters", {}).items()]
    words += [f"{name}=***" for name in request.get("secrets", {})]
    if "value" in request:
        words.append(message_json(request["value"]).decode())
    return " ".join(words)


def _scalar(name: str, value: Any) -> Any:
    if isinstance(value, (bytes, bytearray)):
        raise TypeError(f"`{name}` fills a placeholder, so it cannot be bytes: add `.decode()` or `.hex()`")
    plain = _CODECS.dump_any(value)
    if plain is not None and not isinstance(plain, (str, int, float)):
        raise TypeError(
            f"`{name}` fills a placeholder, so it must be a string, a number, a bool, a time or `None`, and"
            f' not a `{type(value).__name__}`. For a list, write `",".join(…)`'
        )
    return plain
