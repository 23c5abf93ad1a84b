"""The `Harness`, which stands in for a node."""

import asyncio
import base64
import itertools
import json
import os
import re
import warnings
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from functools import lru_cache
from typing import Any, Callable, Dict, Iterable, Iterator, List, Optional, Sequence, Set, Tuple, Type, Union
from urllib.parse import unquote

from statefun import Message, StatefulFunctions
from statefun.core import parse_typename
from statefun.kafka_egress_pb2 import KafkaProducerRecord
from statefun.request_reply_pb2 import FromFunction, ToFunction, TypedValue

from .._application.app import App, classes_of
from .._application.function import Function
from .._calls.clients import CLIENT, REFUSAL
from .._calls.context import SERVED
from .._calls.headers import encode_headers
from .._calls.records import value_or_bytes
from .._calls.sending import message_to
from .._checks.idle_code import refuse_idle_code
from .._checks.review import warnings_for_harness
from .._classes.declarations import CLASS_PLACES
from .._classes.fields import ANNOUNCE
from .._classes.methods import CALL
from .._classes.outputs import FunctionEgress
from .._classes.parameters import REQUEST
from .._questions.answers import EGRESS
from .._questions.asking import ANSWER, CONTINUATION, QUESTION
from .._questions.selection import LIST_TYPE
from .._serving.batch import Handler, bound_functions
from .._values.plain import message_json
from .._values.states import JSON_TYPE, check_keys
from .._values.typed import CONTENT, ENDED_TYPE, KAFKA_RECORD, NOTHING_AT, RECORD_TYPE, WINDOWS_MESSAGE, LazyMessage, Value, read_state, to_state, value_parts
from .._values.wire import field as wire_field, varint
from .._values.zones import Zone, in_zone, local_time
from . import _rules
from ._asked import answer_question, take_question, with_whole_ticket
from ._clock import Address, Clock
from ._effects import Effects, extend
from ._module import Module, in_zone_of
from ._routing import Incoming, Published, RoutedRecord, entries_for, published, returning, route
from ._timetable import Due, Timetable, time_text

# How often messages may cause further messages while no time passes.
_HOPS_MAX = 10_000


@lru_cache(maxsize=16)
def _review(app: App, _class_count: int) -> list[str]:
    """Returns the warnings. It reads the source again only after a further class has been defined."""
    refuse_idle_code(app)
    return warnings_for_harness(app)


class Harness:
    """Calls functions by StateFun's protocol, as a node does, and raises an error where a node would refuse.

    `module` is the path of module.yaml. By default the harness looks beside the functions' file; `False` turns
    that off. `start` is the time at which the harness's clock begins, by default now. A naive time is meant
    in the time zone of module.yaml, or else the system's.

    For functions of the SDK, the harness uses the nearest module.yaml in the folder of their file or above
    it, unless there is a Cargo.toml beside that module.yaml. If the file cannot be read, the harness warns
    and continues without it.
    """

    __module__ = "fogfun.testing"

    def __init__(
        self,
        functions: StatefulFunctions,
        module: Union[str, "os.PathLike[str]", bool] = True,
        start: Optional[datetime] = None,
    ) -> None:
        self._path = module
        self._remember_id: Optional[Callable[[int, Any], Optional[str]]] = None
        self._load_module(functions)
        self._start_ms = self._milliseconds(start or datetime.now().astimezone())
        self._has_started = False
        self._is_catching_up = False
        self._overdue = Effects()
        self._window_errors: List[Exception] = []
        self._skipped: List[str] = []
        self._caught: List[Exception] = []
        self._refusals: List[Exception] = []
        # For the waiting message of each rejected continuation, the error that it raises instead of running.
        self._rejections: Dict[Message, Exception] = {}
        self._clock = Clock()
        self._states: Dict[Address, Dict[str, TypedValue]] = {}
        self._waiting: List[Tuple[Message, Address]] = []
        # The results that the module's own topics get, each with its sender's function.
        self._returning: List[Tuple[Any, str]] = []
        # Only these addresses can have a closed window in `_waiting`.
        self._with_windows: Set[Address] = set()
        self._delivery_numbers = itertools.count(1)
        self._serve(functions)

    def reload(self, functions: StatefulFunctions) -> None:
        """Replaces the functions by a new version. States, timers and waiting messages stay."""
        if isinstance(functions, App):
            self._load_module(functions)
        self._serve(functions)

    def _load_module(self, functions: StatefulFunctions) -> None:
        if isinstance(functions, App):
            for mistake in _review(functions, len(CLASS_PLACES)):
                warnings.warn(mistake, stacklevel=3)
        if isinstance(self._path, bool):
            self._module = Module.beside(functions) if self._path else None
        else:
            self._module = Module(self._path, functions if isinstance(functions, App) else None)
        self._zone = self._module.zone if self._module else None
        self._timetable = Timetable(self._module) if self._module else None

    def _serve(self, functions: StatefulFunctions) -> None:
        if self._module:
            self._module.check_targets(functions)
        self._handler = Handler(functions, lambda: self._unix_ms() / 1000)
        self._handler.on_skipped = self._skipped.append
        self._handler.on_rejection = self._caught.append
        self._bound = bound_functions(functions)
        self._classes = classes_of(functions) if isinstance(functions, App) else {}

    @property
    def now(self) -> datetime:
        """The time of the harness's clock, as `fogfun.now` returns it."""
        return local_time(self._unix_ms() / 1000, self._zone)

    def publish(
        self,
        topic: str,
        payload: Any = None,
        *,
        time: Optional[datetime] = None,
        retained: bool = False,
        properties: Sequence[Tuple[str, str]] = (),
        key: Optional[str] = None,
        broker: Optional[str] = None,
    ) -> Effects:
        """Routes a record as the node does, and delivers the messages that follow from it.

        A text or bytes are the payload as they are, and any other value is sent as JSON. `key` is for Kafka.
        `broker` is the name of the broker from which the record comes, if that has one.

        Only this method decodes payloads by an ingress's `format`. It drops repeats by their message id, and
        lists them in `skipped`. It does the same with a reused id, but raises an error at the tenth in a row.
        """
        if not self._module:
            raise ValueError("without module.yaml the harness knows no topic: pass `module=`, or use `send`")
        record = Incoming(topic, payload, key, retained, self._is_catching_up, properties)
        routed = route(self._module, record, entries_for(self._module, topic, broker))
        return self._with_consequences(self._receive(record, routed, time))

    def _receive(self, record: Incoming, routed: Iterable[RoutedRecord], time: Optional[datetime]) -> Effects:
        total = Effects()
        for targets, captures, method, value, message_id in routed:
            if message_id and (reason := self._why_repeated(message_id)):
                total.skipped += [f"{record.topic}: {function} {reason}" for function, _ in targets]
                continue
            headers = encode_headers([("method", method)] if method else [])
            headers += self._headers(record.topic, captures, time, record.retained, record.properties)
            for function, id in targets:
                extend(total, self._call(LazyMessage(function, id, value), None, headers))
        return total

    def _why_repeated(self, message_id: Any) -> Optional[str]:
        assert self._module
        self._remember_id = self._remember_id or self._module.new_memory_of_ids()
        return self._remember_id(self._unix_ms(), message_id)

    def _receive_result(self, result: Any, sender: str) -> Effects:
        """Passes a result to those subscribers that this program serves."""
        assert self._module
        record = returning(result)
        routed = [
            it._replace(targets=[target for target in it.targets if self._is_here(target[0], sender)])
            for it in route(self._module, record, result["entries"])
        ]
        return self._receive(record, routed, None)

    def call(self, function: Union[str, Type[Function]], id: str, method: str, /, *args: Any, **kwargs: Any) -> Effects:
        """Calls a method of a class by its name, as a message does, and delivers the messages that follow."""
        typename = _typename(function)
        if typename not in self._classes:
            raise LookupError(f"there is no class {typename}, only {sorted(self._classes)}")
        members = self._classes[typename]
        if method not in members.methods:
            raise members.no_method(method)
        message = LazyMessage(typename, id, members.methods[method].encode_call(args, kwargs))
        return self._with_consequences(self._call(message, (typename, id)))

    def _with_consequences(self, total: Effects) -> Effects:
        """A node takes a backlog faster than it calls functions, so their messages wait behind its records."""
        if not self._is_catching_up:
            extend(total, self.deliver())
        return total

    def request(self, path: str, body: Any = None, *, properties: Sequence[Tuple[str, str]] = ()) -> Effects:
        """Posts to `/APP/CLASS/ID/METHOD` as a client that waits, and delivers the messages that follow.

        `properties` are those that a proxy adds, such as `[("user", "ada")]`. Raises the `Refuse` that this
        client would get, once those messages are delivered.
        """
        for function, members in self._classes.items():
            for method in members.methods.values():
                found = re.fullmatch(f"/{re.escape(function)}/(.+)/{re.escape(method.name)}", path)
                if found and method.is_request:
                    message = message_to(function, unquote(found[1]), _body_for(method, body))
                    headers = encode_headers([("method", method.name), ("time", str(self._unix_ms()))])
                    headers += encode_headers([(f"property.{name}", text) for name, text in properties])
                    return self._with_consequences(self._call(message, (CLIENT, "client"), headers))
        raise ValueError(f"no method with `@on_request` has the path `{path}`: write /APP/CLASS/ID/METHOD")

    def answer(self, egress: str, answer: Any = None, *, id: Optional[str] = None) -> Effects:
        """Answers the oldest open question to a web service or a function, and delivers what follows.

        `egress` is the name of the output, and `id` that of the asker. `answer` is a `Failed`, or the body: a
        text or bytes as they are, and any other value as JSON. For a function, it is what that would return.
        """
        outputs = [output for members in self._classes.values() for output in members.outputs]
        message, sender = answer_question(self._clock, outputs, egress, id, answer, self._zone)
        return self._with_consequences(self._call(message, sender))

    def state(self, function: Union[str, Type[Function]], id: str, name: str) -> Any:
        """Returns what a field, or `context.storage.NAME`, would be in the next call."""
        function, declared = self._field(function, name)
        spec = declared.spec if declared else self._spec(function, name)
        stored = self._live_states((function, id)).get(spec.name)
        value = None if stored is None else value_parts(stored.SerializeToString())
        return declared.load(value) if declared else read_state(spec, value)

    def _field(self, function: Union[str, Type[Function]], name: str) -> Tuple[str, Any]:
        typename = _typename(function)
        return typename, self._classes[typename].fields.get(name) if typename in self._classes else None

    def set_state(self, function: Union[str, Type[Function]], id: str, name: str, value: Any) -> None:
        """Writes a state as the function would, without calling it. `None` deletes the state."""
        function, declared = self._field(function, name)
        if declared:
            name = declared.spec.name
            value = None if value is None else declared.pack(value)[CONTENT]
        spec = self._spec(function, name)
        _rules.check_input(message_to(function, id, None))
        result = FromFunction.InvocationResponse()
        mutation = result.state_mutations.add(state_name=name)
        if value is not None:
            stored = to_state(spec.type, value)
            if spec.type.typename == JSON_TYPE:
                check_keys(name, value)
            mutation.mutation_type = FromFunction.PersistedValueMutation.MutationType.Value("MODIFY")
            mutation.state_value.ParseFromString(stored.encoded)
        _rules.check_result(result, self._module)
        states = self._live_states((function, id))
        self._clock.apply((function, id), [spec], result)
        _store(result.state_mutations, states)

    def send(
        self,
        function: str,
        id: str,
        value: Any,
        caller: Optional[Tuple[str, str]] = None,
        *,
        topic: Optional[str] = None,
        captures: Optional[Dict[str, str]] = None,
        time: Optional[datetime] = None,
        retained: bool = False,
        properties: Sequence[Tuple[str, Union[str, bytes, None]]] = (),
        timestamp: Optional[datetime] = None,
    ) -> Effects:
        """Calls a function with bytes or any JSON-compatible value. `caller` is the sender's type and id.

        With any of the further arguments the message is a record, for `fogfun.record`. The captures are by
        default those that module.yaml finds in the topic, and the time is that of the harness's clock.

        A webhook's record has no topic, and its fields are strings. To simulate one, call
        `send("home/weather", "roof", {"tempf": "39.7"}, topic="")`.
        """
        headers = b""
        is_queued = self._is_catching_up and not caller
        if topic is not None or captures is not None or time or retained or properties or timestamp or is_queued:
            found = self._module.captures(function, topic) if self._module and topic else {}
            headers = self._headers(topic or "", found if captures is None else captures, time, retained, properties)
        if timestamp:
            headers += encode_headers([("timestamp", str(self._milliseconds(timestamp)))])
        return self._call(message_to(function, id, value), caller, headers)

    def send_record(
        self,
        function: str,
        id: str,
        topic: str,
        payload: Any,
        captures: Optional[Dict[str, str]] = None,
        retained: bool = False,
        properties: Tuple[Tuple[str, str], ...] = (),
        time: Optional[datetime] = None,
    ) -> Effects:
        """Calls a function with a record, as an ingress with `valueType: fogfun.types/record` does."""
        is_raw = isinstance(payload, (bytes, bytearray))
        record = {
            "topic": topic,
            "captures": captures or {},
            "retained": retained,
            "qos": 2,
            "properties": properties,
            "format": "raw" if is_raw else "json",
            "payload": base64.b64encode(payload).decode() if is_raw else payload,
        }
        if self._is_catching_up:
            record["queued"] = True
        said = TypedValue(typename=RECORD_TYPE, has_value=True, value=json.dumps(record).encode())
        headers = self._headers(topic, captures or {}, time, retained, properties)
        return self._call(Message(function, id, said), None, headers)

    def tick(
        self, name: str, time: Optional[datetime] = None, missed: int = 0, to: Optional[Tuple[str, str]] = None
    ) -> Effects:
        """Fires the module's schedules of this name: for their id, or for all ids that have state.

        `time` is when the tick was due, by default the time of the harness's clock. `to` is a type and an id
        that get the tick instead; without a module it is required. The messages that follow are delivered.
        """
        if not self._module and not to:
            raise ValueError("without module.yaml the harness knows no schedule: pass `to=(type, id)`")
        time = time or self.now.astimezone(timezone.utc)
        total = Effects()
        for schedule in self._module.schedules(name) if self._module else [None]:
            due = in_zone_of(schedule, time) if schedule else time.astimezone(time.tzinfo)
            addresses = [to] if to else self._reached_by(schedule)
            extend(total, self._send_tick(name, time_text(due), missed, addresses, is_directed=bool(to)))
        return self._with_consequences(total)

    def deliver(self) -> Effects:
        """Delivers the messages that functions have sent each other, and those that follow from them.

        That includes the results that the application's own topics get. Returns what the functions have sent meanwhile.
        """
        total = Effects()
        refusals = self._refusals
        self._refusals = []
        for _ in range(_HOPS_MAX):
            if not self._waiting and not self._returning:
                if refusals:
                    raise refusals[0]
                return total
            try:
                self._deliver_round(total)
            finally:
                refusals += self._refusals
                self._refusals.clear()
        raise self._endless()

    def _endless(self) -> RuntimeError:
        places = [f"`{result['topic']}`" for result, _ in self._returning[:1]]
        places += [f"{message.target_typename}/{message.target_id}" for message, _ in self._waiting[:1]]
        text = f"the functions keep sending each other messages or results: {_HOPS_MAX} in a row"
        return RuntimeError(f"{text}, now to {places[0]}" if places else text)

    def _deliver_round(self, total: Effects) -> None:
        for _ in range(len(self._waiting)):
            extend(total, self._pass_on(*self._waiting.pop(0)))
        for _ in range(len(self._returning)):
            extend(total, self._receive_result(*self._returning.pop(0)))

    def advance(self, time: Union[timedelta, float, datetime], *, schedules: bool = False) -> Effects:
        """Lets time pass: messages are delivered, timers fire in order, and states expire.

        `time` is a timedelta, seconds, or the datetime at which to stop. With `schedules`, those of module.yaml
        fire too; `at: start` does so in the first such call. Returns what the functions have sent meanwhile.
        `time.time()` is not changed.
        """
        end_ms = self._end_ms(time)
        total = self.deliver()
        if schedules:
            extend(total, self._run_schedules(end_ms))
        extend(total, self._run_timers(end_ms))
        return total

    @contextmanager
    def downtime(self, time: Union[timedelta, float, datetime], *, by_sender: bool = False) -> Iterator[Effects]:
        """Lets time pass as if the node were down. Use it in a `with` block, and send the queued records there.

        As on a node, the messages that these records cause wait behind all of them. When the block ends, they
        are delivered and the overdue timers fire. The value of the block then has what the functions have sent
        for those, and for closed windows, which do not wait. Missed ticks are not sent; `tick` sends one.

        The messages arrive in the order of their records. With `by_sender`, all messages of one object arrive
        before those of the next, as they may on a node. So do the answers and other messages that follow.
        """
        end_ms = self._end_ms(time)
        if end_ms < self._unix_ms():
            raise ValueError("time cannot go back")
        total = self.deliver()
        self._clock.now_ms = end_ms - self._start_ms
        self._has_started = False
        self._is_catching_up = True
        self._overdue = total
        self._window_errors = []
        try:
            yield total
        finally:
            self._is_catching_up = False
        if by_sender:
            self._deliver_by_sender(total)
        self._raise_window_error()
        extend(total, self.advance(0))

    def _deliver_by_sender(self, total: Effects) -> None:
        for _ in range(_HOPS_MAX):
            if not self._waiting:
                return
            self._group_by_sender()
            self._raise_window_error()
            self._deliver_round(total)
        raise self._endless()

    def _raise_window_error(self) -> None:
        if self._window_errors:
            raise self._window_errors[0]

    def _group_by_sender(self) -> None:
        senders = dict.fromkeys(sender for _, sender in self._waiting)
        # The methods of a sender's last windows may send further messages.
        for sender in senders:
            self._deliver_windows(sender)

        places = {sender: place for place, sender in enumerate(senders)}
        self._waiting.sort(key=lambda waiting: places[waiting[1]])

    def _end_ms(self, time: Union[timedelta, float, datetime]) -> int:
        if self._is_catching_up:
            raise RuntimeError("no further time can pass within `downtime`: end its `with` block first")
        if isinstance(time, datetime):
            return self._milliseconds(time)
        seconds = time.total_seconds() if isinstance(time, timedelta) else time
        return self._unix_ms() + round(seconds * 1000)

    def _run_schedules(self, end_ms: int) -> Effects:
        if not self._module or not self._timetable:
            raise ValueError("without module.yaml the harness knows no schedule: pass `module=`, or use `tick`")
        total = Effects()
        if not self._has_started:
            self._has_started = True
            extend(total, self._fire(self._timetable.at_start(self.now)))
        for time_ms, ticks in self._timetable.between(self._unix_ms(), end_ms):
            # On a node a delay begins after its call, so a tick comes before a timer for the same time.
            extend(total, self._run_timers(time_ms - 1))
            self._clock.now_ms = time_ms - self._start_ms
            extend(total, self._fire(ticks))
        return total

    def _fire(self, ticks: List[Due]) -> Effects:
        total = Effects()
        for schedule, time in ticks:
            extend(total, self._send_tick(schedule["name"], time, 0, self._reached_by(schedule)))
        return self._with_consequences(total)

    def _run_timers(self, end_ms: int) -> Effects:
        total = Effects()
        for timer in self._clock.advance(end_ms - self._unix_ms()):
            names_token = self._classes and timer.token and not timer.message.is_type(CALL)
            headers = encode_headers([("token", timer.token)] if names_token else [])
            extend(total, self._pass_on(timer.message, timer.sender, headers))
            extend(total, self.deliver())
        return total

    def _send_tick(self, name: str, time: str, missed: int, addresses: List[Address], is_directed: bool = False) -> Effects:
        """A directed tick also reaches an object that has no state."""
        total = Effects()
        headers = encode_headers([("schedule", name), *([("directed", "true")] if is_directed else [])])
        for address in addresses:
            message = message_to(*address, {"schedule": name, "time": time, "missed": missed})
            extend(total, self._call(message, None, headers))
        return total

    def _unix_ms(self) -> int:
        return self._start_ms + self._clock.now_ms

    def _milliseconds(self, time: datetime) -> int:
        if not isinstance(time, datetime):
            raise TypeError(f"a time must be a datetime, not {time!r}")
        return round(in_zone(time, self._zone).timestamp() * 1000)

    def _spec(self, function: str, name: str) -> Any:
        specs = {spec.name: spec for spec in self._handler.function(function).storage_spec.specs}
        if name not in specs:
            raise LookupError(f"{function} has no state `{name}`, only {sorted(specs)}")
        return specs[name]

    def _live_states(self, address: Address) -> Dict[str, TypedValue]:
        states = self._states.setdefault(address, {})
        for name in self._clock.expired(address):
            states.pop(name, None)
        return states

    def _headers(
        self,
        topic: str,
        captures: Dict[str, str],
        time: Optional[datetime],
        retained: bool,
        properties: Sequence[Tuple[str, Union[str, bytes, None]]],
    ) -> bytes:
        time_ms = self._milliseconds(time) if time else self._unix_ms()
        headers = [("topic", topic), ("retained", json.dumps(bool(retained))), ("time", str(time_ms))]
        if not self._module or topic not in self._module.kafka_topics:
            headers.append(("qos", "2"))
        if self._is_catching_up:
            headers.append(("queued", "true"))
        headers += [(f"capture.{name}", text) for name, text in captures.items()]
        # A Kafka header may have no value, which a node passes on as an empty one.
        return encode_headers([*headers, *((f"property.{name}", content or b"") for name, content in properties)])

    def _reached_by(self, schedule: Any) -> List[Address]:
        """Leaves out the targets that another program serves."""
        targets = [it for it in schedule["targets"] if any(self._is_here(it, own) for own in self._bound)]
        if schedule["id"] is not None:
            return [(target, schedule["id"]) for target in targets]
        with_state = [it for it, states in self._states.items() if states.keys() - self._clock.expired(it)]
        return sorted(address for address in with_state if address[0] in targets)

    def _pass_on(self, message: Message, sender: Address, headers: bytes = b"") -> Effects:
        if message in self._rejections:
            raise self._rejections.pop(message)
        if message.target_typename == LIST_TYPE:
            return self._answer_list(message, sender)
        return self._call(message, sender, headers) if self._is_here(message.target_typename, sender[0]) else Effects()

    def _answer_list(self, message: Message, asker: Address) -> Effects:
        if not self._module:
            raise ValueError("with `module=False` the harness cannot list objects: leave that argument out")
        question = message.raw_value() or b""
        typename = json.loads(question)["call"]["kwargs"]["selection"]["function_type"]
        objects = {id: self._live_states((function, id)) for function, id in self._states if function == typename}
        answer = Value(ANSWER, True, self._module.answer_list(question, objects))
        return self._call(LazyMessage(*asker, answer), (LIST_TYPE, message.target_id))

    def _is_here(self, function: str, sender: str) -> bool:
        """Whether the node would call this program for `function`. Without a module the namespace decides."""
        if function in self._bound or not self._module:
            return function in self._bound or parse_typename(function)[0] == parse_typename(sender)[0]
        its, own = self._module.endpoint(function), self._module.endpoint(sender)
        return bool(its and own and its["server"] == own["server"])

    def _call(self, message: Message, caller: Optional[Address], headers: bytes = b"") -> Effects:
        if self._is_catching_up:
            self._deliver_windows((message.target_typename, message.target_id))
        return self._invoke(message, caller, headers)

    def _deliver_windows(self, address: Address) -> None:
        """Delivers the windows that an address has closed during `downtime`, before its next record."""
        if address not in self._with_windows:
            return

        while window := next((it for it in self._waiting if _is_window_of(address, *it)), None):
            self._waiting.remove(window)
            try:
                extend(self._overdue, self._invoke(*window, b""))
            except Exception as error:
                # The record is not at fault, so the error is raised when the block ends.
                self._window_errors.append(error)
        self._with_windows.remove(address)

    def _enqueue(self, messages: List[Message], sender: Address) -> None:
        """As on a node, closed windows overtake the messages that wait for their address."""
        has_closed_window = any(message.typed_value.typename in (WINDOWS_MESSAGE, ENDED_TYPE) for message in messages)
        targets = ((message.target_typename, message.target_id) for message, _ in self._waiting)
        must_overtake = has_closed_window and sender in targets
        self._waiting += [(message, sender) for message in messages]
        if has_closed_window:
            self._with_windows.add(sender)
        if must_overtake:
            self._waiting.sort(key=lambda waiting: not _is_window_of(sender, *waiting))

    def _invoke(self, message: Message, caller: Optional[Address], headers: bytes) -> Effects:
        if caller and caller[0] == EGRESS:
            message = with_whole_ticket(self._clock, message)
        _rules.check_input(message)
        address = (message.target_typename, message.target_id)
        specs = self._handler.function(address[0]).storage_spec.specs
        _rules.check_specs(specs)
        states = self._live_states(address)
        extension = _extension(self._zone, self._body_bytes_max(address[0]))
        self._caught.clear()
        result = self._exchange(address[0], _request(message, caller, headers, specs, states, extension))
        _rules.check_result(result, self._module)
        _rules.check_total(states, result.state_mutations, self._body_bytes_max(address[0]))
        messages = [with_whole_ticket(self._clock, _message_of(sent)) for sent in result.outgoing_messages]
        for target in {message.target_typename for message in messages}:
            if self._module and self._is_here(target, address[0]):
                self._handler.function(target)
        self._clock.apply(address, specs, result)
        _store(result.state_mutations, states)
        if self._caught and any(message.value_typename() == REFUSAL for message in messages):
            self._refusals.append(self._caught.pop(0))
        self._enqueue(messages, address)
        continuations = (message for message in messages if message.value_typename() == CONTINUATION)
        self._rejections.update(zip(continuations, self._caught))
        # As in the node, a record that cannot be published does not undo the call.
        effects = _effects(result)
        for sent in result.outgoing_egresses:
            if sent.argument.typename == QUESTION:
                take_question(self._clock, self._module, address, sent)
                effects.asked.append(self._published(address, sent))
            elif sent.argument.typename != ANNOUNCE:
                record = _rules.check_published(address, sent, self._module)
                if record and record["entries"]:
                    self._returning.append((record, address[0]))
                effects.egress.append((f"{sent.egress_namespace}/{sent.egress_type}", _published(sent.argument)))
                effects.published.append(self._published(address, sent))
        effects.skipped = self._skipped[:]
        self._skipped.clear()
        return effects

    def _published(self, sender: Address, sent: Any) -> Published:
        egress = f"{sent.egress_namespace}/{sent.egress_type}"
        result = published(self._module, sender, egress, _published(sent.argument), self.now)
        outputs = [it for members in self._classes.values() for it in members.outputs if it.id == egress]
        if outputs and sent.argument.typename == KAFKA_RECORD:
            result.typed_value = outputs[0].value_of(result.value)
        if to_function := next((it for it in outputs if isinstance(it, FunctionEgress)), None):
            key = f"harness-{next(self._delivery_numbers)}"
            result.delivery = to_function.delivery(key, sender[1], _published(sent.argument))
        if sent.argument.typename in (QUESTION, REQUEST):
            request = json.loads(sent.argument.value)
            result.parameters = {**request.get("parameters", {}), **request.get("secrets", {})}
        if self._module and egress in self._module.http_egresses:
            _rules.warn_of_unused(self._module.http_egresses[egress], result.value)
        return result

    def _body_bytes_max(self, function: str) -> int:
        endpoint = self._module.endpoint(function) if self._module else {"bodyBytesMax": _rules.BODY_BYTES_MAX}
        if not endpoint:
            raise ValueError(f"unknown function type `{function}`: no endpoint in module.yaml serves it")
        return int(endpoint["bodyBytesMax"])

    def _exchange(self, function: str, request: bytes) -> Any:
        reply_bytes_max = max(self._body_bytes_max(function), len(request))
        if self._handler.is_async():
            reply = asyncio.run(self._handler.handle(request, lambda: False))
        else:
            reply = self._handler.handle_sync(request, lambda: False)
        _rules.check_reply(reply, reply_bytes_max)
        return FromFunction.FromString(reply).invocation_result


def _body_for(method: Any, body: Any) -> Any:
    """As on a node, a method that takes `bytes` gets those that a client would send."""
    if not method.reader.takes_bytes or isinstance(body, bytes):
        return {} if body is None else body
    if body is None or isinstance(body, str):
        return (body or "").encode()
    return message_json(body)


def _is_window_of(address: Address, message: Message, sender: Address) -> bool:
    """As on a node, the end of a closed window tells it from a timer that its windows send as a message."""
    value = message.typed_value
    is_window = value.typename == WINDOWS_MESSAGE and value.value.endswith(b"}}")
    return sender == address and (is_window or value.typename == ENDED_TYPE)


def _typename(function: Union[str, Type[Function]]) -> str:
    if not isinstance(function, str) and function not in SERVED:
        raise LookupError(f"{function.__name__} is in no application: add `app=app` after its base class")
    return function if isinstance(function, str) else str(SERVED[function].typename)


def _request(
    message: Message,
    caller: Optional[Address],
    headers: bytes,
    specs: List[Any],
    states: Dict[str, TypedValue],
    extension: bytes,
) -> bytes:
    batch = ToFunction.InvocationBatchRequest()
    batch.target.namespace, batch.target.type = parse_typename(message.target_typename)
    batch.target.id = message.target_id
    for spec in specs:
        batch.state.add(state_name=spec.name, state_value=states.get(spec.name))
    invocation = ToFunction.Invocation(argument=message.typed_value)
    if caller:
        invocation.caller.namespace, invocation.caller.type = parse_typename(caller[0])
        invocation.caller.id = caller[1]
    # The SDK's classes do not know the field for headers, 1000.
    encoded = invocation.SerializeToString() + (wire_field(b"\xc2\x3e", headers) if headers else b"")
    return wire_field(b"\xa2\x06", batch.SerializeToString() + wire_field(b"\x1a", encoded) + extension)


def _extension(zone: Optional[Zone], states_bytes_max: int) -> bytes:
    """The harness offers to take no partial reply, so that an exception reaches the test."""
    fields = wire_field(b"\x12", zone.name.encode()) + wire_field(b"\x1a", zone.rules) if zone else b""
    fields += b"\x20" + varint(_rules.VALUE_BYTES_MAX) + b"\x28" + varint(states_bytes_max)
    # Like a node, it lets closed windows overtake, takes carried continuations and short tickets, and has all
    # features.
    fields += b"\x30\x01\x40\x01\x48\x01\x60\x7f"
    return wire_field(b"\xc2\x3e", fields)


def _store(mutations: Any, states: Dict[str, TypedValue]) -> None:
    for mutation in mutations:
        if mutation.mutation_type == FromFunction.PersistedValueMutation.MutationType.Value("MODIFY"):
            states[mutation.state_name] = mutation.state_value
        else:
            states.pop(mutation.state_name, None)


def _effects(result: Any) -> Effects:
    effects = Effects()
    for sent in result.outgoing_messages:
        effects.messages.append(_sent(sent))
    for sent in result.delayed_invocations:
        if sent.is_cancellation_request:
            effects.cancelled.append(sent.cancellation_token)
        else:
            effects.delayed.append((sent.delay_in_ms / 1000, *_sent(sent)))
    return effects


def _message_of(sent: Any) -> Message:
    return Message(f"{sent.target.namespace}/{sent.target.type}", sent.target.id, sent.argument)


def _sent(sent: Any) -> Tuple[str, str, Any]:
    message = _message_of(sent)
    return message.target_typename, message.target_id, value_or_bytes(message)


def _published(argument: TypedValue) -> Any:
    if argument.typename in (QUESTION, REQUEST):
        request = json.loads(argument.value)
        return base64.b64decode(request["base64"]) if "base64" in request else request.get("value")
    if argument.typename == NOTHING_AT:
        return argument.value.decode(), None
    if argument.typename == KAFKA_RECORD:
        record = KafkaProducerRecord.FromString(argument.value)
        try:
            return record.topic, record.value_bytes.decode()
        except UnicodeDecodeError:
            return record.topic, record.value_bytes
    return value_or_bytes(Message("a/b", "c", argument))
