"""Writes the images that the test cluster cannot pull, as OCI archives. Needs no container engine."""

import json
import re
import shutil
from datetime import UTC, datetime
from pathlib import Path

from artefacts import image
from artefacts.binary import ARCHITECTURES
from artefacts.files import Files, sha256, tar
from artefacts.project import TARGET
from artefacts.system import system
from engines import run
from machines import PAUSE_IMAGE

ARCHITECTURE = ARCHITECTURES[run("dpkg", "--print-architecture").strip()]
TIME = datetime(2020, 1, 1, tzinfo=UTC)


def write_pause(directory: Path) -> Path:
    """The image whose process holds the namespaces of each pod."""
    sleep = shutil.which("sleep")
    paths = [sleep, *re.findall(r"/\S+", run("ldd", sleep))]
    layer = tar({path.lstrip("/"): Path(path).read_bytes() for path in paths}, TIME)
    return write(directory / "pause.tar", PAUSE_IMAGE, [layer], {"Cmd": [sleep, "infinity"]})


def write_stand_in(directory: Path, fogfun: Path) -> Path:
    """The image `fogfun-python` of a release, but with this binary, which may use Debian 12's C library."""
    stripped = directory / "stripped"
    run("strip", "-o", stripped, fogfun)
    files = {"fogfun": stripped.read_bytes()} | image.python_modules()
    layers = [debian(), tar(files, TIME, {"var/lib/fogfun": 10001})]
    name = "docker.io/library/fogfun-python:latest"
    return write(directory / "fogfun-python.tar", name, layers, image.container_settings())


def debian() -> bytes:
    """The layer with Debian's Python, which is downloaded only once."""
    path = TARGET / "kubernetes/debian.tar"
    if not path.exists():
        path.with_suffix(".part").write_bytes(system(ARCHITECTURE.debian, TIME).layer)
        path.with_suffix(".part").rename(path)
    return path.read_bytes()


def write(path: Path, name: str, contents: list[bytes], settings: image.Json) -> Path:
    layout: Files = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{sha256(content)}" for content in contents]}
    config = {"os": "linux", **ARCHITECTURE.oci, "config": settings, "rootfs": rootfs}
    fields = {
        "config": image.add_blob(layout, "config.v1+json", json.dumps(config).encode()),
        "layers": [image.add_blob(layout, "layer.v1.tar", content) for content in contents],
    }
    manifest = image.add_document(layout, "manifest", fields)
    manifest["annotations"] = {"io.containerd.image.name": name}
    layout["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [manifest]}).encode()
    path.write_bytes(tar(layout, TIME))
    return path
