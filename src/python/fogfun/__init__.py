"""Python functions for FogFun. A class is a function type, an object is an id, and a field is a state.

    from fogfun import App, Function, Output, on

    app = App("home")

    class Door(Function, app=app):
        count: int = 0
        report = Output("report/{id}", int)

        @on("door/{id}")
        def opened(self) -> None:
            self.count += 1
            self.report(self.count)

`fogfun dev` runs this `app.py`. The functions here, such as `value` and `send`, are helpers for StateFun's SDK
(`statefun`), which stays fully usable.
"""

from importlib import import_module as _import_module
from typing import TYPE_CHECKING

# This import must come before those of the SDK.
from . import _sdk as _sdk
from ._calls.errors import Refuse, Reject
from ._calls.records import Record, Tick, now, record, tick, value
from ._calls.sending import send, send_after, send_at, send_egress
from ._serving.server import RequestReplyHandler, serve
from ._values.typed import BYTES, JSON
from ._values.typed import RECORD_TYPE as RECORD_TYPE

# This import comes last, so that it reports only the files of the program.
from . import _opened as _opened

if TYPE_CHECKING:
    from ._application.app import App
    from ._application.function import Function
    from ._classes.deliveries import Delivery
    from ._classes.fields import Field
    from ._classes.inputs import on, on_forget, on_kafka, on_message, on_request, on_schedule, on_window, stored
    from ._classes.outputs import Output
    from ._codecs.annotations import Key
    from ._questions.failed import Failed
    from ._questions.found import Found
    from ._windows import Late, ReducedWindow, WeightedWindow, Window, Windows
else:
    _HOMES = {
        "App": "._application.app",
        "Function": "._application.function",
        "Delivery": "._classes.deliveries",
        "Field": "._classes.fields",
        "Output": "._classes.outputs",
        "Key": "._codecs.annotations",
        "Failed": "._questions.failed",
        "Found": "._questions.found",
        **dict.fromkeys(["Late", "ReducedWindow", "WeightedWindow", "Window", "Windows"], "._windows"),
    }

    def __getattr__(name):
        """Imports classes and windows at their first use, so that other programs start without them."""
        if name not in __all__:
            raise AttributeError(f"module 'fogfun' has no attribute '{name}'")
        return getattr(_import_module(_HOMES.get(name, "._classes.inputs"), __name__), name)


__all__ = [
    "BYTES",
    "JSON",
    "App",
    "Delivery",
    "Failed",
    "Field",
    "Found",
    "Function",
    "Key",
    "Late",
    "Output",
    "Record",
    "ReducedWindow",
    "Refuse",
    "Reject",
    "RequestReplyHandler",
    "Tick",
    "WeightedWindow",
    "Window",
    "Windows",
    "now",
    "on",
    "on_forget",
    "on_kafka",
    "on_message",
    "on_request",
    "on_schedule",
    "on_window",
    "record",
    "send",
    "send_after",
    "send_at",
    "send_egress",
    "serve",
    "stored",
    "tick",
    "value",
]
