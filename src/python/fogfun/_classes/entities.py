"""Adapts an entity of Home Assistant to the type of its output, which the node does not know."""

from __future__ import annotations

from typing import Any, Collection, Mapping

# The node itself announces `true` and `false` for a switch and a binary sensor.
_ON_OFF_COMPONENTS = ("fan", "humidifier", "light", "siren")
# With one of these keys or their abbreviations, the user has chosen how on and off travel.
_OWN_KEYS = {
    *("payload_on", "payload_off", "pl_on", "pl_off"),
    *("state_on", "state_off", "stat_on", "stat_off"),
    *("schema", "state_value_template", "stat_val_tpl", "command_template", "cmd_tpl"),
}
# The keys with which the other components send and read a bool. A siren would send a JSON object.
_BOOL_COMMANDS = {
    "siren": {"command_template": "{{ value }}"},
    "lock": {"payload_lock": "true", "payload_unlock": "false"},
    "cover": {"payload_open": "true", "payload_close": "false"},
    "valve": {"payload_open": "true", "payload_close": "false"},
}
_BOOL_STATES = {
    "lock": {"state_locked": "true", "state_unlocked": "false"},
    "cover": {"state_open": "true", "state_closed": "false"},
    "valve": {"state_open": "true", "state_closed": "false"},
}
_NUMBER_MAX = 1_000_000


def with_bool_payloads(entity: Mapping[str, Any], bool_topics: Collection[str]) -> Mapping[str, Any]:
    """Has the state and the commands of a bool's entity spelt `true` and `false`, as those of a switch.

    That needs a command topic whose methods take a bool. Any other reader keeps its `ON` and `OFF`, and the
    node's template translates the state.
    """
    discovery = entity.get("discovery", {})
    if command_topic_of(entity) not in bool_topics:
        return entity
    component = entity.get("component", "")
    keys = {**_BOOL_COMMANDS.get(component, {}), **discovery}
    if "valueTemplate" not in entity:
        if "value_template" not in discovery:
            keys = {**_BOOL_STATES.get(component, {}), **keys}
        if component in _ON_OFF_COMPONENTS and _OWN_KEYS.isdisjoint(discovery):
            keys.update(payload_on="true", payload_off="false")
    return {**entity, "discovery": keys}


def command_topic_of(entity: Any) -> Any:
    """Returns `None` for a malformed entity too, which the node reports."""
    discovery = entity.get("discovery") if isinstance(entity, Mapping) else None
    return discovery.get("command_topic") if isinstance(discovery, Mapping) else None


def control_of(entity: Mapping[str, Any], shape: tuple[Any, ...], command_topic: str) -> Mapping[str, Any]:
    """Completes the entity of a settable field with what its type implies. The user's keys win."""
    kind, *parts = shape[1] if shape[0] == "optional" else shape
    discovery: dict[str, Any] = {"command_topic": command_topic}
    if kind == "bool":
        component = "switch"
    elif kind in ("int", "float", "Decimal"):
        component = "number"
    elif kind in ("choice", "enum"):
        component = "select"
    else:
        component = "text"
    component = entity.get("component", component)
    if component == "number":
        # Home Assistant's own range is from 1 to 100, and it refuses any other value.
        discovery.update(min=-_NUMBER_MAX, max=_NUMBER_MAX, step=1 if kind == "int" else 0.01)
    elif component == "select" and kind in ("choice", "enum"):
        discovery["options"] = [str(option[1] if kind == "enum" else option) for option in parts]
    return {**entity, "component": component, "discovery": {**discovery, **entity.get("discovery", {})}}
