"""Lets `logging.info` reach the node's log as `print` does, unless the application sets up logging itself."""

from __future__ import annotations

import logging

from .._calls.errors import is_of_user


class _Level(int):
    """A level that is told from the application's own by its identity."""


_UNTIL_LOADED = _Level(logging.INFO)


def before_loading() -> None:
    """Adds no handler, because `logging.basicConfig` would then do nothing."""
    logging.getLogger().setLevel(_UNTIL_LOADED)


def before_serving() -> None:
    root = logging.getLogger()
    if root.level is _UNTIL_LOADED:
        is_untouched = all(map(_is_default, root.handlers))
        root.setLevel(logging.WARNING)
    else:
        is_untouched = root.level == logging.WARNING and not root.handlers
    if is_untouched and not _has_named_handler():
        logging.basicConfig()
        root.setLevel(logging.INFO)
        root.handlers[0].addFilter(_is_shown)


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
