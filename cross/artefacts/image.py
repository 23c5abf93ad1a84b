"""The container images: OCI archives for all architectures, which `docker load` reads too. Needs no engine."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from . import bytecode, sbom, sdk, wheel
from .binary import Binary
from .debian import PYTHON
from .files import Files, gzipped, python_module, sha256, tar
from .project import CRATE, ROOT, VERSION, fail, run
from .system import system

MEDIA_TYPE = "application/vnd.oci.image."

Json = dict[str, Any]


def write(binaries: list[Binary], directory: Path) -> Path:
    """The image that has only the binary."""
    return _write("fogfun", binaries, directory, lambda binary: [_own_layer(binary, _glibc(binary))])


def write_with_python(binaries: list[Binary], directory: Path) -> Path:
    """The base of the Dockerfile that `fogfun new` writes."""
    modules = python_modules()
    modules |= bytecode.compiled(modules, binaries[0].time)

    def layers(binary: Binary) -> list[bytes]:
        return [system(binary.architecture.debian, binary.time).layer, _own_layer(binary, modules)]

    return _write("fogfun-python", binaries, directory, layers)


def python_modules() -> Files:
    """The modules `fogfun` and `statefun`, where Debian's Python finds them."""
    modules = python_module(f"{PYTHON}/fogfun") | sdk.files(f"{PYTHON}/statefun", "licenses")
    # With this file, pip does not look for a `fogfun` that requirements.txt names.
    modules[f"{PYTHON}/{wheel.INFO}/METADATA"] = wheel.metadata()
    return modules


def bundled_with_python(binaries: list[Binary]) -> list[sbom.Component]:
    systems = [system(binary.architecture.debian, binary.time) for binary in binaries]
    return [sdk.COMPONENT, *(part for one in systems for part in one.components)]


def bundled(binaries: list[Binary]) -> list[sbom.Component]:
    """The C libraries in the image."""
    packages = [_glibc_package(binary) for binary in binaries if binary.architecture.glibc]
    return [
        sbom.component("deb/debian", name, run("dpkg-query", "-Wf${Version}", name), "LGPL-2.1-or-later")
        for name in packages
    ]


def _write(name: str, binaries: list[Binary], directory: Path, layers: Callable[[Binary], list[bytes]]) -> Path:
    layout = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}
    manifests, for_docker = [], []
    for binary in binaries:
        image = _add_image(layout, binary, layers(binary))
        manifests.append(add_document(layout, "manifest", image) | {"platform": _platform(binary)})
        # Docker's classic store reads only manifest.json, where a name stands for one architecture.
        tags = [binary.architecture.oci["architecture"], *(["latest"] if len(binaries) == 1 else [])]
        paths = {"Config": _path(image["config"]), "Layers": [_path(layer) for layer in image["layers"]]}
        for_docker.append(paths | {"RepoTags": [f"{name}:{tag}" for tag in tags]})
    index = add_document(layout, "index", {"manifests": manifests})
    index["annotations"] = {
        "org.opencontainers.image.ref.name": VERSION,
        "io.containerd.image.name": f"docker.io/library/{name}:latest",
    }
    layout["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [index]}).encode()
    layout["manifest.json"] = json.dumps(for_docker).encode()
    path = directory / f"{name}-{VERSION}.oci.tar"
    path.write_bytes(tar(layout, binaries[0].time))
    return path


def _own_layer(binary: Binary, more: Files) -> bytes:
    settings = container_settings()
    files = {"fogfun": binary.content} | more | sbom.licences(binary.architecture.triple, "licenses")
    user = int(settings["User"].split(":")[0])
    return tar(files, binary.time, {volume.lstrip("/"): user for volume in settings["Volumes"]})


def _add_image(layout: Files, binary: Binary, contents: list[bytes]) -> Json:
    """Stores layers and configuration, and returns the fields of the manifest."""
    settings = container_settings()
    settings["Labels"] = {
        "org.opencontainers.image.version": binary.version,
        "org.opencontainers.image.description": CRATE["description"],
    }
    layers = [add_blob(layout, "layer.v1.tar+gzip", gzipped(content)) for content in contents]
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{sha256(content)}" for content in contents]}
    config = {**_platform(binary), "created": binary.time.isoformat(), "config": settings, "rootfs": rootfs}
    return {"config": add_blob(layout, "config.v1+json", json.dumps(config).encode()), "layers": layers}


def _platform(binary: Binary) -> Json:
    return {"os": "linux", **binary.architecture.oci}


def _path(descriptor: Json) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def container_settings() -> Json:
    """Translates cross/Dockerfile, so that this image and those of cross/image behave alike."""
    lines = dict(re.findall(r"^([A-Z]+) (.*)", (ROOT / "cross/Dockerfile").read_text("utf-8"), re.MULTILINE))
    options, command = lines.pop("HEALTHCHECK").split(" CMD ")
    health: Json = {"Test": ["CMD", *json.loads(command)]}
    for name, value in re.findall(r"--(\S+)=(\S+)", options):
        health[name.title().replace("-", "")] = int(value[:-1]) * 10**9 if value[-1] == "s" else int(value)
    settings = {
        "User": lines.pop("USER"),
        "WorkingDir": lines.pop("WORKDIR"),
        "Volumes": {lines.pop("VOLUME"): {}},
        "Env": [lines.pop("ENV")],
        "StopSignal": lines.pop("STOPSIGNAL"),
        "Entrypoint": json.loads(lines.pop("ENTRYPOINT")),
        "Cmd": json.loads(lines.pop("CMD")),
        "Healthcheck": health,
    }
    assert set(lines) == {"FROM", "COPY"}, f"cross/Dockerfile has untranslated instructions: {set(lines)}"
    return settings


def _glibc(binary: Binary) -> Files:
    """The loader and the libraries that a dynamic binary names. Since 2.34, libc itself resolves names."""
    directory, package = binary.architecture.glibc, _glibc_package(binary)
    if directory is None:
        return {}
    if not (directory / "libc.so.6").exists():
        fail(f"the image needs the target's C library: apt install {package}")
    headers = run("readelf", "--dynamic", "--program-headers", binary.path, LC_ALL="C")
    names = re.findall(r"(?:Shared library: \[|interpreter: /lib/)(.*)\]", headers)
    licence = {"licenses/glibc": Path(f"/usr/share/doc/{package}/copyright").read_bytes()}
    return licence | {f"lib/{name}": (directory / name).read_bytes() for name in names}


def _glibc_package(binary: Binary) -> str:
    return f"libc6-{binary.architecture.debian}-cross"


def add_document(layout: Files, kind: str, fields: Json) -> Json:
    document = {"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}{kind}.v1+json", **fields}
    return add_blob(layout, f"{kind}.v1+json", json.dumps(document).encode())


def add_blob(layout: Files, kind: str, content: bytes) -> Json:
    """Stores a blob and returns its descriptor."""
    digest = sha256(content)
    layout[f"blobs/sha256/{digest}"] = content
    return {"mediaType": MEDIA_TYPE + kind, "digest": f"sha256:{digest}", "size": len(content)}
