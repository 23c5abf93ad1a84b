"""Lets `logging.info` reach the node's log as `print` does, unless the application sets up logging itself."""

from __future__ import annotations

import functools
import logging
import threading
from typing import Any

from .._calls.errors import is_of_user


class _Level(int):
    """A level that is told from the application's own by its identity."""


_OWN_LEVEL = _Level(logging.INFO)
_BASIC_CONFIG = logging.basicConfig
_CONFIGURING = threading.RLock()


def before_loading() -> None:
    """Adds no handler yet. `basicConfig` is replaced before the application can import it by name."""
    logging.basicConfig = _basic_config
    logging.getLogger().setLevel(_OWN_LEVEL)


def before_serving() -> None:
    root = logging.getLogger()
    if root.level is _OWN_LEVEL:
        is_untouched = all(map(_is_default, root.handlers))
        root.setLevel(logging.WARNING)
    else:
        is_untouched = root.level == logging.WARNING and not root.handlers
    if is_untouched and not _has_named_handler():
        _BASIC_CONFIG()
        logging.basicConfig = _basic_config
        root.setLevel(_OWN_LEVEL)
        root.handlers[0].addFilter(_is_shown)


@functools.wraps(_BASIC_CONFIG)
def _basic_config(**options: Any) -> None:
    """Replaces FogFun's handler, beside which Python's own `basicConfig` would do nothing in a method."""
    root = logging.getLogger()
    with _CONFIGURING:
        if options and len(root.handlers) == 1 and _is_shown in root.handlers[0].filters:
            options["force"] = True
            if root.level is _OWN_LEVEL:
                root.setLevel(logging.WARNING)
        _BASIC_CONFIG(**options)


def _has_named_handler() -> bool:
    loggers = [it for it in logging.root.manager.loggerDict.values() if isinstance(it, logging.Logger)]
    return any(type(handler) is not logging.NullHandler for logger in loggers for handler in logger.handlers)


def _is_default(handler: logging.Handler) -> bool:
    """Whether this is the handler that a first `logging.info` adds."""
    line = handler.format(logging.makeLogRecord({"levelname": "L", "name": "N", "msg": "M"}))
    return type(handler) is logging.StreamHandler and line == "L:N:M"


def _is_shown(record: logging.LogRecord) -> bool:
    """A library may log each request, with the secrets in its URL."""
    has_own_level = record.name != "root" and logging.getLogger(record.name).level != logging.NOTSET
    return record.levelno >= logging.WARNING or has_own_level or is_of_user(record.pathname)
