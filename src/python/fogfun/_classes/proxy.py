"""Stands in for an object. A call of its method becomes a message, or with a delay a timer."""

from __future__ import annotations

import json
from datetime import datetime, timedelta
from datetime import time as TimeOfDay
from functools import lru_cache
from typing import Any, Callable, ClassVar, NoReturn

from statefun.request_reply_v3 import DelayedMessage

from .._calls.context import SERVED
from .._calls.effects import encode_timer
from .._calls.records import now
from .._values.sent import AwaitableSent, Sent
from .._values.typed import LazyMessage, to_value
from .._values.zones import timer_delay
from .declarations import to_timedelta
from .members import Members
from .methods import CALL, Method
from .tokens import tokens


class Proxy:
    """Each class has a subclass of this, with a stand-in for each method."""

    __slots__ = ("__route__",)
    _served: ClassVar[Members]

    def __init__(self, context: Any, id: str, delay_ms: int | None = None, key: str | int = "") -> None:
        self.__route__ = (context, id, delay_ms, key)

    @property
    def id(self) -> str:
        return self.__route__[1]

    def after(self, delay: timedelta | float, *, key: str | int = "") -> Proxy:
        return type(self)(self.__route__[0], self.id, milliseconds(delay), key)

    def at(self, time: datetime | TimeOfDay, *, key: str | int = "") -> Proxy:
        return self.after(delay_until(time, self.__route__[0]), key=key)

    def __getattr__(self, name: str) -> NoReturn:
        if name in self._served.fields:
            _refuse_field()
        if name in self._served.output_names:
            raise AttributeError(f"`{name}` is an output: call a method that runs `self.{name}(value)`")
        raise self._served.no_method(name)


def proxy_class(members: Members) -> type[Proxy]:
    body: dict[str, Any] = {name: _stand_in(members, it) for name, it in members.methods.items()}
    members.by_function.update(zip(body.values(), members.methods.values()))
    body.update(dict.fromkeys(members.fields, property(fset=_refuse_field)))
    return type(f"{members.cls.__name__}Proxy", (Proxy,), {**body, "__slots__": (), "_served": members})


def is_timer(target: Any) -> bool:
    return isinstance(target, Proxy) and target.__route__[2] is not None


def cancel_timer(context: Any, bound: Any, key: str | int) -> None:
    """`bound` is a method of an object or of a proxy."""
    try:
        target = bound.__self__
        members = SERVED[type(target)]
        method = members.by_function[bound.__func__]
    except (AttributeError, KeyError):
        raise TypeError(
            "`cancel` takes the timer's method without parentheses: `self.cancel(self.check)`"
        ) from None
    token = _claim_token(context, members.typename, target.id, method, key)
    _cancel(context, token)


def _cancel(context: Any, token: str) -> None:
    cancellation = _cancellation(token)
    context.change_timer(cancellation, cancellation)


def own_cancellations(members: Members) -> dict[Any, bytes]:
    """Prepares the usual case of `cancel`, for speed: the object's own timer, without a key."""
    cancellations = {}
    for method in members.methods.values():
        token, former = tokens(members.typename, "", method.name, "")
        if not former and not method.former_token:
            cancellations[method.function] = _cancellation(token)
    return cancellations


@lru_cache(maxsize=256)
def _cancellation(token: str) -> bytes:
    return encode_timer(DelayedMessage(True, 0, None, token))


@lru_cache(maxsize=64)
def milliseconds(delay: timedelta | float) -> int:
    """A delay that has passed already means at once."""
    return max(to_timedelta(delay) // timedelta(milliseconds=1), 0)


def delay_until(time: datetime | TimeOfDay, context: Any) -> timedelta:
    if not isinstance(time, (datetime, TimeOfDay)):
        raise TypeError(f"`at` needs a datetime, or a time of day such as `time(7, 30)`, not {time!r}")
    return timer_delay(time, now(context), context.time_zone)


def _stand_in(members: Members, method: Method) -> Callable[..., Sent]:
    typename = members.typename
    is_removal = method is members.removal
    result = AwaitableSent(method) if method.is_async else Sent(method)

    def send(proxy: Proxy, /, *args: Any, **kwargs: Any) -> Sent:
        context, id, delay_ms, key = proxy.__route__
        call = method.encode_call(args, kwargs) if args or kwargs else method.bare_call
        message = LazyMessage(typename, id, call)
        if delay_ms is None:
            context.send(message)
            return result
        if is_removal and (key != "" or (typename, id) != (context.address.typename, context.address.id)):
            # The key tells a timer from a message. An own timer without a key is known by its sender.
            message = LazyMessage(typename, id, to_value(CALL, {"method": method.name, "key": f"{key}"}))
        token = _claim_token(context, typename, id, method, key)
        context.set_timer(delay_ms, message, token)
        return result

    return send


def _claim_token(context: Any, typename: str, id: str, method: Method, key: str | int) -> str:
    """Returns a timer's token, and cancels the timers that older code may have set in its place."""
    sender = context.address
    if sender.id != id or sender.typename != typename:
        token, former = tokens(f"{sender.typename}>{typename}", f"({json.dumps(id)})", method.name, key)
    else:
        token, former = tokens(typename, "", method.name, key)
        if method.former_token:
            _cancel(context, method.former_token)
    if former:
        _cancel(context, former)
    return token


def _refuse_field(*_: object) -> None:
    raise AttributeError(
        "a field is not a method, and only its own object can use it: call a method, which may send the"
        " value back"
    )
