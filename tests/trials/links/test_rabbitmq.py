"""At RabbitMQ 4, a forbidden result becomes a dead letter, and the other outputs go on."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest
from connection import Connection, dial
from processes import Bed, Node, claim, until
from runner.namespaces import isolated
from runner.shell import from_conda

RIGHTS = {"user": "home", "vhost": "/", "read": ".*"}
DEFINITIONS = {
    "vhosts": [{"name": "/"}],
    "users": [{"name": "home", "password": "secret", "tags": []}],
    "permissions": [RIGHTS | {"configure": ".*", "write": ".*"}],
    "topic_permissions": [RIGHTS | {"exchange": "amq.topic", "write": "^(level|pump)[.]"}],
}
MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: "mqtt://127.0.0.1", user: home, passwordFile: password}
"""


def start_broker(bed: Bed) -> None:
    definitions = bed.write("definitions.json", json.dumps(DEFINITIONS))
    variables = {
        "HOME": bed.directory,
        "RABBITMQ_NODENAME": "rabbit@localhost",
        "RABBITMQ_CONFIG_FILE": bed.write("rabbitmq.conf", f"load_definitions = {definitions}\n"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": bed.write("plugins", "[rabbitmq_mqtt].\n"),
        "RABBITMQ_MNESIA_BASE": bed.directory,
        "RABBITMQ_LOG_BASE": bed.directory,
    }
    bed.start("broker", "rabbitmq-server", env=os.environ | variables)


def log_in() -> Connection:
    return Connection(dial(1883), "device", login=("home", "secret"))


@pytest.fixture
def rabbitmq_4(bed: Bed) -> None:
    programs = from_conda("rabbitmq", "rabbitmq-server=4")
    os.environ["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), str(programs), os.environ["PATH"]])


@pytest.mark.shared_sessions
@pytest.mark.root
@pytest.mark.usefixtures("rabbitmq_4")
@isolated
def test_a_forbidden_result_does_not_stop_other_outputs(bed: Bed, fogfun: str) -> None:
    start_broker(bed)
    device = until("the broker admits a client", log_in, transient=(OSError,), pause=1)
    device.subscribe("pump/#", 1)

    shutil.copy(Path(__file__).with_name("shared_app.py"), bed.directory / "app.py")
    bed.write("password", "secret").chmod(0o600)
    node = Node(bed, fogfun, "node", bed.write("module.yaml", MODULE))
    until("the node has subscribed", node.is_subscribed, pause=1)

    for level in range(21):
        device.publish("level/well", str(level).encode())
    assert [int(device.receive()[1]) for _ in range(20)] == list(range(1, 21))
    claim("20 commands have arrived in order, after a forbidden result of another output")

    status = node.ask("status")
    assert "1 dead letter of home/debug.id" in status, status
    assert "another client" not in (status + node.log()).lower()
    claim(f"the forbidden result is a dead letter, and status says:\n{status}")
