"""Makes the data directory of an application that has moved to Flink, ended by SIGKILL.

In the repository's root, with the Fridge of the released version:

    . tests/trials/kafka/tools.sh && fetch_flink
    PYTHONPATH+=:tests/trials/kafka $tools/python/bin/python tests/released/make_moved.py FRIDGE ARCHIVE

`src/disk/tests.rs` says what is in it.
"""

import json
import pathlib
import sys
import tarfile

from bed import Kafka, until
from processes import Bed, Node, kill

from flink import Flink

MODULE = """kind: io.statefun.kafka.v1/ingress
spec:
  id: example/fridges
  address: ${KAFKA}
  consumerGroupId: fridges
  startupPosition: {type: earliest}
  topics: [{topic: readings, format: number, targets: [example/fridge]}]
---
kind: io.statefun.kafka.v1/egress
spec: {id: example/statistics, address: "${KAFKA}", topic: statistics, format: json}
---
kind: io.statefun.kafka.v1/egress
spec: {id: example/alarms, address: "${KAFKA}", topic: alarms, format: text}
---
kind: fogfun.schedule.v1/ingress
spec: {id: example/clock, schedules: [{name: often, every: 10 s, targets: [example/fridge], id: clock}]}
---
kind: fogfun.flink.v1/cluster
spec: {name: home, address: "${KAFKA}", functions: "http://${FUNCTIONS}"}
"""


def main(program: pathlib.Path, archive: pathlib.Path, bed: Bed) -> None:
    kafka = Kafka(bed)
    for topic in ("readings", "statistics", "alarms", "home.in", "home.out"):
        kafka.create(topic, 1)
    port = bed.port()
    module = MODULE.replace("${KAFKA}", kafka.address).replace("${FUNCTIONS}", f"127.0.0.1:{port}")
    node = Node(bed, program, "data", bed.write("node.yaml", module))
    producer = kafka.producer()

    def count(readings: int, total: int) -> None:
        for _ in range(readings):
            producer.produce("readings", "4.5", "kitchen")
        producer.flush()
        until(
            "the results are out",
            lambda: node.sessions().get("example/statistics", {}).get("published") == total,
        )

    count(30, 30)
    bed.run(program, "flink", "files", "files", "node.yaml", "--data", "data").check_returncode()
    bed.start("serve", program, "serve", "node.yaml", "--listen", port)
    files = bed.directory / "files"
    settings = (files / "flink-conf.yaml").read_text()
    flink = Flink(bed, files / "flink-module.yaml", settings, options=["-XX:TieredStopAtLevel=1"])
    until("Flink completes a checkpoint", flink.checkpoints, pause=1)
    bed.run(program, "flink", "move", "--data", "data").check_returncode()
    count(10, 40)
    # The Fridge takes no ticks, so each becomes a dead letter.
    until("a tick has failed", lambda: json.loads(node.ask("dlq", "list", "--json"))["letters"])
    kill(node.process)

    bed.write("module.yaml", MODULE)
    for unused in [*bed.directory.glob("data/log/spare-*"), bed.directory / "data/admin.sock"]:
        unused.unlink()
    with tarfile.open(archive, "w:gz") as tar:
        tar.add(bed.directory / "data", "data")
        tar.add(bed.directory / "module.yaml", "module.yaml")


if __name__ == "__main__":
    with Bed() as own_bed:
        main(pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2]).resolve(), own_bed)
