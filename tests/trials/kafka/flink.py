"""A real Flink StateFun on loopback: a JobManager, and TaskManagers with little memory."""

import json
import pathlib
import sysconfig
import urllib.request

from bed import JAVA, TOOLS
from processes import kill

PYFLINK = pathlib.Path(sysconfig.get_path("purelib"), "pyflink")
JOB = "org.apache.flink.statefun.flink.core.StatefulFunctionsJob"
# StateFun's own entry point insists on paths under /opt.
MANAGER = "org.apache.flink.container.entrypoint.StandaloneApplicationClusterEntryPoint"
WORKER = "org.apache.flink.runtime.taskexecutor.TaskManagerRunner"


def jars():
    """StateFun's jars, and then Flink's."""
    own = [jar for name in ("flink-dist", "flink-shaded", "log4j") for jar in PYFLINK.glob(f"lib/{name}*")]
    return [*TOOLS.glob("statefun/*.jar"), *own]


class Flink:
    """Runs the job of `module`. Its settings are the text `first`, those for this machine, and `last`."""

    def __init__(self, bed, module, first="", last=(), workers=1, slots=1, options=()):
        self.bed, self.port = bed, bed.port()
        self.directory = bed.directory / f"flink-{self.port}"
        self.directory.mkdir()
        self.url = f"http://127.0.0.1:{self.port}"
        hosts = ["jobmanager.rpc.address", "jobmanager.bind-host", "rest.address", "rest.bind-address"]
        hosts += ["taskmanager.host", "taskmanager.bind-host"]
        small = ["framework.heap.size", "framework.off-heap.size", "task.off-heap.size", "managed.size"]
        small += ["jvm-overhead.min", "jvm-overhead.max", "network.min", "network.max"]
        settings = {
            **dict.fromkeys(hosts, "127.0.0.1"),
            "rest.port": self.port,
            "jobmanager.rpc.port": bed.port(),
            **{f"taskmanager.memory.{name}": "64m" for name in small},
            "taskmanager.memory.task.heap.size": "256m",
            "taskmanager.memory.jvm-metaspace.size": "128m",
            "taskmanager.cpu.cores": slots,
            "taskmanager.numberOfTaskSlots": slots,
            "parallelism.default": workers * slots,
            "statefun.remote.module-name": module.as_uri(),
            "state.checkpoints.dir": (self.directory / "checkpoints").as_uri(),
            # A busy machine needs more than the 10 s by default.
            **{f"akka.{name}": "120 s" for name in ("ask.timeout", "startup-timeout", "tcp.timeout")},
            "cluster.registration.error-delay": 500,
            **dict(last),
        }
        lines = "".join(f"{name}: {value}\n" for name, value in settings.items())
        (self.directory / "flink-conf.yaml").write_text(first + lines)
        packages = ("util", "lang", "util.concurrent.atomic")
        self.java = [*JAVA, *options, *(f"--add-opens=java.base/java.{it}=ALL-UNNAMED" for it in packages)]
        self.java += [
            "--add-exports=java.base/sun.net.util=ALL-UNNAMED",
            f"-Djava.io.tmpdir={self.directory}",
        ]
        self.java += ["-Dlog4j2.level=WARN", "-cp", ":".join(map(str, jars()))]
        job = ["--configDir", self.directory, "--job-classname", JOB]
        self.manager = bed.start("jobmanager", *self.java, "-Xmx256m", MANAGER, *job)
        self.workers = [self.start_worker() for _ in range(workers)]

    def start_worker(self):
        return self.bed.start("taskmanager", *self.java, "-Xmx320m", WORKER, "--configDir", self.directory)

    def ask(self, path):
        """What the JobManager says about its job; empty while it does not answer."""
        opener, jobs = urllib.request.build_opener(urllib.request.ProxyHandler({})), f"{self.url}/jobs"
        try:
            with opener.open(jobs, timeout=10) as answer:
                job = json.load(answer)["jobs"][0]["id"]
            with opener.open(f"{jobs}/{job}/{path}", timeout=10) as answer:
                return json.load(answer)
        except (OSError, IndexError):
            assert self.manager.poll() is None, "the JobManager has ended"
            return {}

    def checkpoints(self):
        return self.ask("checkpoints").get("counts", {}).get("completed", 0)

    def end(self):
        for process in [self.manager, *self.workers]:
            kill(process)
