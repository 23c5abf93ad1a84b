"""Runs Home Assistant's core with only its MQTT integration, and does what its standard input says.

The arguments are the broker's port and, for TLS, the file of its authority, a user and a password. Each line
of input is answered by a line: `ok`, or what went wrong.

    shows ENTITY STATE UNIT CLASS DEVICE   waits until the entity is so; `-` stands for none
    has ENTITY ATTRIBUTE VALUE             waits until the entity has this attribute
    lacks ENTITY                           waits until there is no such entity
    counts NUMBER                          waits until there are so many MQTT entities
    speaks VERSION                         checks which version of MQTT the integration has chosen
    call SERVICE ENTITY [VALUE]            operates an entity, as its user would
    delete ENTITY                          deletes an entity, as its user would
    reload                                 reloads the integration, which then says that it is online
    sets ENTITY STATE                      sets the state of an entity that has no integration
    serves PORT FILE                       starts the REST API on loopback, and writes a token into the file
"""

import asyncio
import contextlib
import inspect
import pathlib
import sys
import tempfile
from datetime import timedelta

from homeassistant import bootstrap, config_entries, core, loader
from homeassistant.auth.const import GROUP_ID_ADMIN
from homeassistant.auth.models import TOKEN_TYPE_LONG_LIVED_ACCESS_TOKEN
from homeassistant.components import http
from homeassistant.helpers import device_registry, entity_registry
from homeassistant.setup import async_setup_component
from processes import until_async

try:
    from homeassistant.core_config import async_process_ha_core_config
except ImportError:
    from homeassistant.config import async_process_ha_core_config

PATIENCE_SECONDS = 60


class User:
    def __init__(self, hass, entry):
        self.hass, self.entry = hass, entry

    async def shows(self, entity, *expected):
        await expect(lambda: self.describe(entity), " ".join(expected))

    async def has(self, entity, attribute, expected):
        await expect(lambda: self.hass.states.get(entity).attributes.get(attribute), expected)

    async def lacks(self, entity):
        await expect(lambda: self.hass.states.get(entity), None)

    async def counts(self, expected):
        known = entity_registry.async_get(self.hass).entities
        await expect(lambda: sum(entity.platform == "mqtt" for entity in known.values()), int(expected))

    async def speaks(self, version):
        await expect(lambda: self.entry.data.get("protocol"), version)

    async def call(self, service, entity, *value):
        key = "option" if service == "select_option" else "value"
        data = dict(zip(["entity_id", key], [entity, *value], strict=False))
        await self.hass.services.async_call(entity.split(".")[0], service, data, blocking=True)

    async def delete(self, entity):
        entity_registry.async_get(self.hass).async_remove(entity)
        await expect(lambda: self.hass.states.get(entity), None)

    async def reload(self):
        assert await self.hass.config_entries.async_reload(self.entry.entry_id)

    async def sets(self, entity: str, state: str) -> None:
        self.hass.states.async_set(entity, state)

    async def serves(self, port: str, token_file: str) -> None:
        self.hass.config.components.difference_update({"http"})
        settings = {"http": {"server_host": ["127.0.0.1"], "server_port": int(port)}}
        assert await async_setup_component(self.hass, "api", settings)
        # The server waits for the start of Home Assistant, which is over.
        await self.hass.http.start()
        # In 2026, Home Assistant restarts after five minutes unless its user confirms these settings.
        if hasattr(http, "async_get_and_load_store"):
            store = await http.async_get_and_load_store(self.hass)
            await store.async_promote_pending()

        owner = await self.hass.auth.async_create_user("owner", group_ids=[GROUP_ID_ADMIN])
        login = await self.hass.auth.async_create_refresh_token(
            owner,
            client_name="FogFun",
            token_type=TOKEN_TYPE_LONG_LIVED_ACCESS_TOKEN,
            access_token_expiration=timedelta(days=1),
        )
        pathlib.Path(token_file).write_text(self.hass.auth.async_create_access_token(login))

    def describe(self, entity):
        state, known = self.hass.states.get(entity), entity_registry.async_get(self.hass).async_get(entity)
        if state is None or known is None:
            return f"only {sorted(self.hass.states.async_entity_ids())}"
        said = [state.attributes.get(key, "-") for key in ("unit_of_measurement", "device_class")]
        device = device_registry.async_get(self.hass).async_get(known.device_id)
        return " ".join([state.state, *said, device.name])


async def expect(read, expected):
    with contextlib.suppress(TimeoutError):
        await until_async(f"it is {expected}", lambda: read() == expected, seconds=PATIENCE_SECONDS)
    assert read() == expected, f"found {read()}"


def broker_settings(port, *login):
    settings = {"broker": "127.0.0.1", "port": int(port), "discovery": True}
    if login:
        authority, username, password = login
        settings |= {"username": username, "password": password}
        settings["certificate"] = pathlib.Path(authority).read_text()
    return settings


async def start(directory, settings):
    pathlib.Path(directory, "configuration.yaml").touch()
    hass = core.HomeAssistant(directory)
    hass.config.skip_pip = True
    loader.async_setup(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, {})
    await bootstrap.async_load_base_functionality(hass)
    await async_process_ha_core_config(hass, {"time_zone": "UTC", "unit_system": "metric"})
    # The integration needs these two for its own pages only.
    hass.config.components.update({"http", "file_upload"})
    assert await async_setup_component(hass, "homeassistant", {})
    fields = {"version": 1, "minor_version": 1, "domain": "mqtt", "title": "broker", "source": "user"}
    fields |= {"data": settings, "options": {}}
    fields |= {"unique_id": None, "discovery_keys": {}, "subentries_data": []}
    known = inspect.signature(config_entries.ConfigEntry).parameters
    entry = config_entries.ConfigEntry(**{name: value for name, value in fields.items() if name in known})
    await hass.config_entries.async_add(entry)
    await hass.async_start()
    return User(hass, entry)


async def main(settings):
    with tempfile.TemporaryDirectory() as directory:
        user = await start(directory, settings)
        while line := await asyncio.to_thread(sys.stdin.readline):
            command, *arguments = line.split()
            try:
                await getattr(user, command)(*arguments)
                print("ok", flush=True)
            except AssertionError as error:
                print(error, flush=True)
        await user.hass.async_stop(force=True)


asyncio.run(main(broker_settings(*sys.argv[1:])))
