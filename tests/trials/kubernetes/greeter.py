"""examples/greeter as an application on Kubernetes, and the guests who keep its books."""

import subprocess
import threading
import time

from application import Application
from engines import ENVIRONMENT, run
from listener import RoamingGuests
from machines import Cluster
from stack import ROOT

SERVER = (ROOT / "examples/greeter/functions.py").read_text("utf-8")
PROGRAM = SERVER.partition("handler = ")[0] + "import fogfun\nfogfun.serve(functions)\n"
HTTP_GUEST = "Tim"
REQUEST_SECONDS_MAX = 3


class Greeter(Application):
    """The guide's application with the greeter's files, and a certificate for the listener."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.write("functions.py", PROGRAM)
        self.edit("kustomization.yaml", "app.py", "functions.py")
        self.write("module.yaml", (ROOT / "tests/trials/kubernetes/module.yaml").read_text("utf-8"))
        run(ROOT / "tests/trials/support/certify", self.folder, name, *cluster.addresses)

    def start(self) -> None:
        self.edit("kustomization.yaml", "[users]", "[users, server.pem, server.key]")
        super().start()


class ServiceGuests(RoamingGuests):
    """The guests of the Swarm at the ports of the machines, and one more who uses the Service for HTTP."""

    ports = (31883, 31884)
    knocks_per_second = 10

    def __init__(self, greeter: Greeter) -> None:
        self.switch = greeter.cluster.switch
        super().__init__(self.switch, greeter.cluster.addresses, greeter.folder / "ca.pem", greeter.folder)
        self.url = f"http://{greeter.service_address('fogfun-http')}:8090/greeter/guest/{HTTP_GUEST}"
        self.rings = self.knocks[HTTP_GUEST]
        self.repeated = 0

    def knock(self) -> None:
        ringing = threading.Thread(target=self.keep_ringing, daemon=True)
        ringing.start()
        super().knock()
        ringing.join()

    def keep_ringing(self) -> None:
        while not self.is_away.wait(0.5):
            self.ring()

    def ring(self) -> None:
        """Sends one record, and repeats its request until that is accepted. Each has a new connection."""
        self.rings.append(time.time())
        headers = ("--header", "content-type: text/plain", "--header", f"idempotency-key: {len(self.rings)}")
        options = ("--fail", "--max-time", str(REQUEST_SECONDS_MAX), "--data", "ring")
        command = self.switch.client("curl", *headers, *options, self.url)
        while subprocess.run(command, env=ENVIRONMENT, capture_output=True, check=False).returncode:
            self.repeated += 1
            time.sleep(0.2)

    def stop_devices(self) -> None:
        self.devices.stdin.close()
        assert self.devices.wait() == 0, "an MQTT client has failed"

    def leave(self) -> str:
        """Ends the clients, and describes the books if they balance."""
        self.go()
        visits = self.check()
        self.stop_devices()
        return f"{visits} visits, {len(self.rings)} of them over HTTP, were each counted and greeted once"
