"""Pushes the release's image to a private registry, then pulls and runs it by one name on each platform.
Then loads both images without a registry, and builds and runs the Dockerfile of `fogfun new` on each platform.

Run it through tests/trials/install/image, which registers the emulators: image.py ARCHIVE PYTHON_ARCHIVE PLATFORM…
"""

import os
import subprocess
import sys
import tempfile

from engines import Lan, run, until

IMAGE = "localhost:5000/fogfun:latest"
# The broker has a name, so that the image's C library must resolve one.
MODULE = """
kind: fogfun.mqtt.v1/ingress
spec: {id: a/in, address: "mqtt://broker", topics: [{topic: "in/{id}", format: text, targets: [a/f]}]}
---
kind: io.statefun.endpoints.v2/http
spec: {functions: a/f, urlPathTemplate: "http://localhost:8000/"}
"""


def main(archive, python_archive, *platforms):
    with tempfile.TemporaryDirectory(prefix="fogfun-image-") as directory:
        lan = Lan(directory, 1)
        try:
            engine = lan.engines[0]
            engine.start()
            until("the engine answers", engine.answers)
            serve(engine, archive)
            for platform in platforms:
                check(engine, platform)
            for path in (archive, python_archive):
                engine.docker("load", "--input", path)
            for platform in platforms:
                check_application(engine, platform.split("/")[1])
        except subprocess.CalledProcessError as error:
            sys.exit(f"FAILED: {error}\n{error.stderr}")
        finally:
            lan.end()


def serve(engine, archive):
    """Starts a broker, a registry with the image, and a package index on the engine's machine."""
    wheels = engine.directory / "wheels"
    run(sys.executable, "-m", "pip", "download", "--dest", wheels, "six==1.17.0", env=os.environ)
    index = [sys.executable, "-um", "http.server", "--bind", "127.0.0.1", "--directory", wheels]
    settings, log = engine.directory / "registry.yaml", engine.directory / "registry.log"
    settings.write_text("{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}")
    with log.open("w") as output:
        for command in (["mosquitto"], ["docker-registry", "serve", settings], index):
            subprocess.Popen(engine.host.client(*command), stdout=output, stderr=output)
    until("the registry listens", lambda: "listening on" in log.read_text())
    until("the index listens", lambda: "Serving HTTP" in log.read_text())
    places = (f"oci-archive:{archive}", f"docker://{IMAGE}")
    run(*engine.host.inside("skopeo", "copy", "--all", "--dest-tls-verify=false", *places))


def check(engine, platform):
    module = engine.directory / "module.yaml"
    module.write_text(MODULE)
    engine.docker("pull", "--platform", platform, IMAGE)
    options = "--read-only --cap-drop=ALL --network=host --add-host=broker:127.0.0.1 --health-interval=1s"
    mount = f"--volume={module}:/etc/fogfun/module.yaml:ro"
    node = engine.docker("run", "--detach", *options.split(), mount, IMAGE).strip()
    inspect = lambda field, of=node: engine.docker("inspect", "--format", "{{" + field + "}}", of).strip()
    log = lambda: engine.docker("logs", node, capture_output=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert inspect(".Architecture", IMAGE) == platform.split("/")[1]
    assert inspect(".Config.User") == "10001:10001"
    try:
        until("the node reaches the broker", lambda: "connected to broker" in log())
        until("the container is healthy", lambda: inspect(".State.Health.Status") == "healthy")
    except TimeoutError as error:
        sys.exit(f"FAILED: {error}\n{log()}\n{inspect('json .State')}")
    engine.docker("stop", node)
    assert inspect(".State.ExitCode") == "0", log()
    print(f"  holds: on {platform} the node is healthy, reaches its broker and stops cleanly", flush=True)


def check_application(engine, architecture):
    """Builds a new application with a requirement and a private file, and lets it answer."""
    for name in ("fogfun", "fogfun-python"):
        engine.docker("tag", f"{name}:{architecture}", f"{name}:latest")
    folder = engine.directory / architecture
    engine.docker("run", "--rm", "--user=0", f"--volume={engine.directory}:/here", "fogfun-python", "new", f"/here/{architecture}")
    (folder / "requirements.txt").write_text("--no-index\n--find-links http://127.0.0.1:8000\nsix\nfogfun\n")
    functions = folder / "functions.py"
    needs = "import six, ssl, zoneinfo\nzoneinfo.ZoneInfo('Europe/Berlin')\nassert ssl.create_default_context().get_ca_certs()\n"
    functions.write_text(needs + functions.read_text())
    functions.chmod(0o600)
    is_compiled = "import asyncio, fogfun, os; os.stat(asyncio.__cached__); os.stat(fogfun.__cached__)"
    engine.docker("run", "--rm", "--network=none", "--entrypoint=python3", "fogfun-python", "-Bc", is_compiled)
    engine.docker("build", "--network=host", "--tag=app", folder)
    node = engine.docker("run", "--detach", "--read-only", "--cap-drop=ALL", "--network=host", "--env=BROKER=127.0.0.1", "app").strip()
    client = lambda program, *words: engine.host.inside(program, "-h", "127.0.0.1", "-q", "2", *words)
    listen = ("-c", "-i", architecture, "-t", f"{architecture}/+/report")
    run(*client("mosquitto_sub", *listen, "-E"))
    run(*client("mosquitto_pub", "-r", "-t", f"{architecture}/attic/temperature", "-m", "21.5"))
    heard = subprocess.run(client("mosquitto_sub", *listen, "-C", "1", "-W", "180"), capture_output=True, text=True).stdout
    assert heard.startswith("reading 1: 21.5"), engine.docker("logs", node, capture_output=False)
    assert "21.5" in engine.docker("exec", node, "/fogfun", "why")
    engine.docker("stop", node)
    print(f"  holds: on {architecture} `docker load` reads both images, and the Dockerfile of a new application answers", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
