"""The Kafka that docs/guide/kafka.md expects. `run --kafka` starts this inside the page's namespaces.

It prints `ready`, and then runs until the namespaces end. tests/trials/kafka/tools.sh fetches what it needs.
"""

import signal
import sys
from pathlib import Path

TRIALS = Path(__file__).resolve().parents[1] / "trials"
sys.path += [str(TRIALS / "support"), str(TRIALS / "kafka")]

from bed import Kafka  # noqa: E402
from processes import Bed  # noqa: E402

with Bed() as bed:
    # The broker takes the last of these ports for its listener without a login.
    bed.ports.append(9092)
    kafka = Kafka(bed)
    kafka.create("readings", 1)
    kafka.create("reports", 1)
    print("ready", flush=True)
    signal.pause()
