"""The HTTP client that waits for a call, and how it learns of a refusal."""

from __future__ import annotations

from .._values.typed import LazyMessage, Value
from .context import CallContext
from .errors import Refuse

CLIENT = "fogfun/http"
"""The function type of an HTTP client that waits."""
REFUSAL = "fogfun.types/request-refused"
"""The type of a refusal's reason. Any status but 422 precedes it as the byte `FF` and three digits."""


def has_waiting_client(context: CallContext) -> bool:
    return context.caller is not None and context.caller.typename == CLIENT


def send_refusal(context: CallContext, client_id: str, error: Refuse) -> None:
    status = b"" if error.status == 422 else b"\xff%d" % error.status
    reason = str(error).encode(errors="backslashreplace")
    context.send(LazyMessage(CLIENT, client_id, Value(REFUSAL, True, status + reason)))
    context.rejections += (error,)
