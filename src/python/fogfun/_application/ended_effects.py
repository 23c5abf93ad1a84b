"""Keeps the effects of an ended object away from the next object of its id.

The id's own timers, the topics of its fields and its entities belong to that next object.
"""

from __future__ import annotations

from .._calls.context import CallContext
from .._calls.effects import Effect, encoded
from .._calls.ended import Ended, states_of
from .._classes.fields import EXPIRED
from .._classes.members import Members
from .._classes.methods import CALL
from .._questions.asking import TOKEN_PREFIX
from .._values.json import read_json
from .._values.typed import CONTENT, TYPENAME, WINDOWS_MESSAGE, ValueParts, value_parts
from .._values.wire import fields
from .built_in import clearing

# The numbers of these effects in a reply.
_TIMER, _RECORD = 3, 4


def drop_effects_on_id(members: Members, context: CallContext, ended: Ended) -> list[ValueParts]:
    """Returns the messages of the timers that the object has set for itself, and that someone may miss."""
    own = context.address
    of_fields = {field.output.id for field in members.fields.values() if field.output}
    kept: list[Effect] = []
    egresses = set()
    has_asked = False
    # A timer replaces an earlier one with its token. One without a token has its position as the key.
    timers: dict[str | int, ValueParts] = {}
    for position, effect in enumerate(context.sent):
        for number, content in fields(encoded(effect)):
            parts = dict(fields(content))
            if number == _RECORD:
                egress = f"{parts[1].decode()}/{parts[2].decode()}"
                egresses.add(egress)
                if egress in of_fields:
                    break
            elif number == _TIMER:
                token = parts.get(11, b"").decode()
                target = [part.decode() for _, part in fields(parts.get(2, b""))]
                if token.startswith(TOKEN_PREFIX):
                    has_asked |= bool(target)
                elif target == [own.namespace, own.name, own.id]:
                    timers[token or position] = value_parts(parts.get(3, b""))
                    break
                elif not target and not token.startswith(f"{own.typename}>"):
                    timers.pop(token, None)
                    break
        else:
            kept.append(effect)

    context.sent[:] = kept
    ended.asks_left -= has_asked
    if ended.in_place or not states_of(context):
        # A result leaves, but must not bring the entity of a removed object back.
        announced = [it for it in members.own_outputs(own.id) if it.entities() and it.id in egresses]
        context.sent += [clearing(output) for output in announced if output.id not in of_fields]

    own_work = (it for it in timers.values() if it[TYPENAME] != WINDOWS_MESSAGE)
    return [timer for timer in own_work if _method_of(timer) not in ("forget", EXPIRED)]


def timer_reason(timer: ValueParts) -> str:
    method = _method_of(timer)
    timer_for = f"a timer for `{method}`" if method else "a timer"
    return (
        f"an ended object has set {timer_for}, which does not run by itself. Retry this dead letter to run it"
        " with that object's fields. To avoid this, call `forget()` only after the last attempt"
    )


def _method_of(timer: ValueParts) -> str:
    return str(read_json(timer[CONTENT])["method"]) if timer[TYPENAME] == CALL.typename else ""
