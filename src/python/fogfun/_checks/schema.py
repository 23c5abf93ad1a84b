"""What an application declares of its stored data, and what an edit of that will do.

The node keeps the declarations that last ran. Only declarations are compared, so each warning says what
happens if such data is stored.

    version, name
    classes        by type: name, id, fields, windows, methods
      fields       by state: name, type, expires, topic
      windows      by state: whether they have `reduce`
      methods      by stored name: name, is_input, is_sent, timer_keys, parameters
    dataclasses    by name and key: name, type, is_required
    objects        by type, what the commands and the page need: see src/core/admin/objects.rs
    functions      the types that are not classes

A type is the `Shape` of its codec, in which a dataclass is only named.
"""

from __future__ import annotations

import binascii
import json
from typing import Any, Iterator

from .._application.app import App, classes_of, settings_of
from .._classes.declarations import Place
from .._classes.fields import StoredField
from .._classes.members import Members
from .._classes.methods import Method
from .._codecs.codec import ANY, Shape
from .._questions.continuations import may_continue
from .._serving.batch import bound_functions
from .._values.typed import CONTENT
from .shapes import Comparison, Declared
from .sources import stored_calls, timer_keys

_VERSION = 1


def declarations(app: App) -> Declared:
    writer = _Writer(app)
    classes = {typename: writer.of_class(members) for typename, members in classes_of(app).items()}
    declared = {"version": _VERSION, "name": app.name, "classes": classes, "dataclasses": writer.dataclasses}
    declared["objects"] = {typename: _for_operator(members) for typename, members in classes_of(app).items()}
    declared["functions"] = [typename for typename in bound_functions(app) if typename not in classes]
    # The value of an `Enum` may be of any type.
    plain: Declared = json.loads(json.dumps(declared, default=repr))
    return plain


def _for_operator(members: Members) -> Declared:
    own = [output.to for output in members.own_outputs(members.id)]
    kept = dict.fromkeys(output.to for output in members.outputs if output.is_kept())
    return {
        "id": members.id,
        "fields": [_field_for_operator(field) for field in members.fields.values()],
        "own_topics": own,
        "other_topics": [topic for topic in kept if topic not in own],
    }


def _field_for_operator(field: StoredField) -> Declared:
    shape = field.codec.shape
    default = field.default and binascii.b2a_base64(field.default[CONTENT], newline=False).decode()
    return {
        "name": field.attribute,
        "state": field.spec.name,
        "typename": field.spec.type.typename,
        "kind": shape[1][0] if shape[0] == "optional" else shape[0],
        "default": default,
        "topic": field.output.to if field.output else None,
        "has_broker": bool(field.output and field.output.broker),
    }


def changes(before: Declared, app: App, renames: list[dict[str, str]]) -> list[str]:
    """Returns a warning for each edit that harms stored data. `renames` are the specs of those documents."""
    if before.get("version") != _VERSION:
        return []
    return list(dict.fromkeys(_Edit(before, app, renames).warnings()))


class _Writer:
    def __init__(self, app: App) -> None:
        self.dataclasses: Declared = {}
        self._names: dict[int, str] = {}
        self._timer_keys = timer_keys(app)
        self._keywords = stored_calls(app)

    def of_class(self, members: Members) -> Declared:
        methods = {
            method.name: self._of_method(attribute, method)
            for attribute, method in members.methods.items()
            if attribute not in members.built_in
        }
        return {
            "name": members.cls.__name__,
            "id": members.id,
            "fields": {
                it.spec.name: self._of_field(attribute, it) for attribute, it in members.fields.items()
            },
            "windows": {it.state: it.options["reduce"] is not None for it in members.window_methods},
            "methods": methods,
        }

    def _of_field(self, attribute: str, field: StoredField) -> Declared:
        """A `None` that is the default is never stored."""
        shape = field.codec.shape
        is_none_left_out = field.none_clears and shape[0] == "optional"
        return {
            "name": attribute,
            "type": self._of_shape(shape[1] if is_none_left_out else shape),
            "expires": field.spec.duration,
            "topic": field.output.to if field.output else None,
        }

    def _of_method(self, attribute: str, method: Method) -> Declared:
        declared: Declared = {
            "name": attribute,
            "is_input": method.is_input,
            "is_sent": False,
            "timer_keys": sorted(self._timer_keys.get(attribute, ())),
            "parameters": [],
        }
        try:
            codecs = method.codecs
        except TypeError:
            # No call of such a method can be stored.
            return declared
        declared["is_sent"] = attribute in self._keywords
        # An answer is read with the type of its day, so an edit of that type harms no stored data.
        answers = method.parameters[:1] if may_continue(method) else []
        for parameter in method.parameters:
            codec = codecs[parameter.name]
            declared["parameters"].append(
                {
                    "name": parameter.name,
                    "key": codec.key or parameter.name,
                    "type": self._of_shape(ANY if parameter in answers else codec.shape),
                    "is_required": parameter.default is parameter.empty,
                    "is_positional": parameter.kind is not parameter.KEYWORD_ONLY,
                    "is_named": parameter.name in self._keywords.get(attribute, ()),
                }
            )
        return declared

    def _of_shape(self, shape: Shape) -> Any:
        if shape[0] == "dataclass":
            return ["dataclass", self._of_dataclass(*shape[1:])]
        if shape == ANY or shape[0] in ("choice", "enum"):
            return shape
        return [shape[0], *map(self._of_shape, shape[1:])]

    def _of_dataclass(self, cls: type, attributes: Any) -> str:
        if id(attributes) not in self._names:
            name = self._names[id(attributes)] = f"{cls.__name__}#{len(self._names)}"
            self.dataclasses[name] = {
                key: {"name": it.name, "type": self._of_shape(it.codec.shape), "is_required": it.is_required}
                for key, it in attributes.items()
            }
        return self._names[id(attributes)]


class _Edit:
    def __init__(self, before: Declared, app: App, renames: list[dict[str, str]]) -> None:
        self._before = before
        self._now = declarations(app)
        self._app = app
        self._types = {it["formerly"]: it["function"] for it in renames if not it.get("state")}
        self._states = {(it["function"], it["formerly"]): it["state"] for it in renames if it.get("state")}

    def warnings(self) -> Iterator[str]:
        for former, before in self._before["classes"].items():
            typename = self._types.get(former, former)
            if typename in self._now["classes"]:
                yield from self._of_class(classes_of(self._app)[typename], before)
            elif typename not in bound_functions(self._app):
                yield self._of_lost_class(former, before)

    def _of_lost_class(self, typename: str, before: Declared) -> str:
        namespace, _, name = typename.partition("/")
        harm = "its stored fields, timers and messages would be left behind"
        if namespace != self._app.name:
            return _gone(
                settings_of(self._app).place,
                f"the application `{namespace}`",
                harm,
                f'write `App("{namespace}")`',
            )
        known = {*self._before["classes"], *self._types.values()}
        new = [it for it in self._now["classes"] if it not in known]
        heir = max(new, key=lambda it: _likeness(before, self._now["classes"][it]), default=None)
        place = classes_of(self._app)[heir].place if heir else settings_of(self._app).place
        return _gone(place, f"the class {before['name']}", harm, f'add `name="{name}"` after `app=app`')

    def _of_class(self, members: Members, before: Declared) -> Iterator[str]:
        now = self._now["classes"][members.typename]
        if before["id"] and now["id"] and before["id"] != now["id"] and before["fields"]:
            yield (
                f"{members.place}: the fields of {now['name']} are stored under the id `{before['id']}`, so"
                f' it would begin with its defaults. To keep them, write `id="{before["id"]}"`'
            )
        for state in before["fields"]:
            yield from self._of_field(members, state, before, now)
        for state in before["windows"]:
            yield from self._of_windows(members, state, before, now)
        for name in before["methods"]:
            yield from self._of_method(members, name, before, now)

    def _of_field(self, members: Members, state: str, before: Declared, now: Declared) -> Iterator[str]:
        field = before["fields"][state]
        present = now["fields"].get(self._states.get((members.typename, state), state))
        if present is None and (moved := _stored_name_of(field["name"], now["fields"])):
            yield (
                f"{members.place_of(field['name'])}: {now['name']}.{field['name']} now reads the state"
                f" `{moved}`. What it has stored as `{state}` stays there: see `fogfun state list`"
            )
            return
        if present is None:
            place = _place_of_heir(members, before["fields"], now["fields"])
            harm = "its stored values would not be read"
            remedy = f'give it `Field(…, name="{state}")`'
            yield _gone(place, f"the field {now['name']}.{field['name']}", harm, remedy)
            return
        remedy = "Keep the old field, add one with a new name, and move each value over"
        comparison = Comparison(self._before, self._now, remedy)
        title = f"{now['name']}.{present['name']}"
        problems = comparison.problems(field["type"], present["type"], title)
        for problem in (*problems, *_of_options(title, field, present)):
            yield f"{members.place_of(present['name'])}: {problem}"

    def _of_windows(self, members: Members, state: str, before: Declared, now: Declared) -> Iterator[str]:
        reduces = now["windows"].get(self._states.get((members.typename, state), state))
        if reduces is None:
            harm = "the timers of its open windows would become dead letters"
            remedy = f'add `name="{state}"` to `on_window`'
            yield _gone(members.place, f"the method {now['name']}.{state}", harm, remedy)
        elif reduces != before["windows"][state]:
            yield (
                f"{members.place}: the open windows of {now['name']}.{state} would fail, because `reduce` was"
                " added or removed. Give the new windows a new name"
            )

    def _of_method(self, members: Members, name: str, before: Declared, now: Declared) -> Iterator[str]:
        method = before["methods"][name]
        present = now["methods"].get(name)
        if present and method["is_sent"]:
            title = f"{now['name']}.{present['name']}"
            for problem in self._of_parameters(title, method["parameters"], present["parameters"]):
                yield f"{members.place_of(present['name'])}: {problem}"
        if present and {(True,), (False,)} == {tuple(method["timer_keys"]), tuple(present["timer_keys"])}:
            yield (
                f"{members.place_of(present['name'])}: a `key` was added to the timers of {now['name']}."
                f"{present['name']} or removed, so those that wait could no longer be cancelled or replaced."
                " Let the method check whether it is still due"
            )
        if present is None and (moved := _stored_name_of(method["name"], now["methods"])):
            if method["is_sent"]:
                yield (
                    f"{members.place_of(method['name'])}: {now['name']}.{method['name']} now takes the calls"
                    f" of `{moved}`. Those that wait for `{name}` would become dead letters"
                )
        elif present is None and (method["is_sent"] or method["is_input"]):
            place = _place_of_heir(members, before["methods"], now["methods"])
            waiting = "timers and messages" if method["is_sent"] else "records"
            harm = f"{waiting} that wait for it would become dead letters"
            remedy = f'mark it with `@stored(name="{name}")`'
            yield _gone(place, f"the method {now['name']}.{method['name']}", harm, remedy)

    def _of_parameters(self, title: str, before: list[Declared], now: list[Declared]) -> Iterator[str]:
        """A call stores its arguments as the caller has written them: by position, or by name."""
        failing = f"waiting calls of {title} would become dead letters"
        comparison = Comparison(self._before, self._now, "Use a new method, until the old calls have run")
        by_key = {it["key"]: it for it in now}
        by_position = dict(enumerate(it for it in now if it["is_positional"]))
        taken = []
        for position, old in enumerate(before):
            is_named = old["is_named"] or not old["is_positional"]
            new = by_key.get(old["key"]) if is_named else by_position.get(position)
            if new is None and is_named:
                remedy = f'If you have renamed it, write `Annotated[…, Key("{old["key"]}")]`'
                yield f"{failing}, because `{old['name']}` is gone. {remedy}"
                continue
            if new is None:
                yield f"{failing}, because they have {position + 1} arguments by position. Keep them"
                return
            taken.append(new)
            if new["key"] != old["key"] and old["key"] in by_key:
                yield (
                    f"waiting calls of {title} would pass their `{old['name']}` as `{new['name']}`."
                    " Keep the order of the parameters, and add new ones at the end"
                )
                return
            yield from comparison.problems(old["type"], new["type"], f"{title}({new['name']})")
        was_optional = [new for old, new in zip(before, taken) if not old["is_required"]]
        for new in now:
            if new["is_required"] and (new not in taken or new in was_optional):
                yield f"{failing}, because they may lack `{new['name']}`. Give it a default"


def _gone(place: Place, what: str, harm: str, remedy: str) -> str:
    return f"{place}: {what} is gone, so {harm}. If you have renamed it, {remedy}"


def _of_options(title: str, before: Declared, now: Declared) -> Iterator[str]:
    if before["expires"] != now["expires"]:
        old = (
            f"still expire {before['expires'] / 1000:g} s after their assignment"
            if before["expires"]
            else "never expire"
        )
        yield f"the stored values of {title} {old}. The new `expires` holds once a method has assigned them"
    if now["topic"] and now["topic"] != before["topic"]:
        yield f"the stored values of {title} reach `{now['topic']}` only when they change"


def _stored_name_of(name: str, members: Declared) -> str | None:
    return next((stored for stored, member in members.items() if member["name"] == name), None)


def _place_of_heir(members: Members, before: Declared, now: Declared) -> Place:
    """Returns the line of the only new member, which may be the old one, or else that of the class."""
    new = [member for name, member in now.items() if name not in before]
    return members.place_of(new[0]["name"]) if len(new) == 1 else members.place


def _likeness(one: Declared, other: Declared) -> int:
    return sum(len(one[part].keys() & other[part].keys()) for part in ("fields", "methods", "windows"))
