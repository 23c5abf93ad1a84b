"""The container image: an OCI archive with one index for all architectures. Needs no container engine."""

import json
import re
from pathlib import Path
from typing import Any

from . import sbom
from .binary import Binary
from .files import Files, gzipped, sha256, tar
from .project import CRATE, ROOT, VERSION, check_size, fail, run

# What a board downloads: a compressed binary as in the wheel, and 1.2 MB for glibc.
LAYER_BYTES_MAX = 4_800_000
MEDIA_TYPE = "application/vnd.oci.image."

Json = dict[str, Any]


def write(binaries: list[Binary], directory: Path) -> Path:
    layout = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}
    index = _add_document(layout, "index", {"manifests": [_add_image(layout, binary) for binary in binaries]})
    index["annotations"] = {"org.opencontainers.image.ref.name": VERSION}
    layout["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [index]}).encode()
    path = directory / f"fogfun-{VERSION}.oci.tar"
    path.write_bytes(tar(layout, binaries[0].time))
    return path


def bundled(binaries: list[Binary]) -> list[sbom.Component]:
    """The C libraries in the image."""
    packages = [_glibc_package(binary) for binary in binaries if binary.architecture.glibc]
    return [
        sbom.component("deb/debian", name, run("dpkg-query", "-Wf${Version}", name), "LGPL-2.1-or-later")
        for name in packages
    ]


def _add_image(layout: Files, binary: Binary) -> Json:
    settings = _settings()
    settings["Labels"] = {
        "org.opencontainers.image.version": binary.version,
        "org.opencontainers.image.description": CRATE["description"],
    }
    files = {"fogfun": binary.content} | _glibc(binary)
    files |= sbom.licences(binary.architecture.triple, "licenses")
    user = int(settings["User"].split(":")[0])
    content = tar(files, binary.time, {volume.lstrip("/"): user for volume in settings["Volumes"]})
    layer = _add_blob(layout, "layer.v1.tar+gzip", gzipped(content))
    check_size(f"the image's layer for {binary.architecture.debian}", layer["size"], LAYER_BYTES_MAX)
    platform = {"os": "linux", **binary.architecture.oci}
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{sha256(content)}"]}
    config = {**platform, "created": binary.time.isoformat(), "config": settings, "rootfs": rootfs}
    descriptor = _add_blob(layout, "config.v1+json", json.dumps(config).encode())
    manifest = _add_document(layout, "manifest", {"config": descriptor, "layers": [layer]})
    return manifest | {"platform": platform}


def _settings() -> Json:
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


def _add_document(layout: Files, kind: str, fields: Json) -> Json:
    document = {"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}{kind}.v1+json", **fields}
    return _add_blob(layout, f"{kind}.v1+json", json.dumps(document).encode())


def _add_blob(layout: Files, kind: str, content: bytes) -> Json:
    """Stores a blob and returns its descriptor."""
    digest = sha256(content)
    layout[f"blobs/sha256/{digest}"] = content
    return {"mediaType": MEDIA_TYPE + kind, "digest": f"sha256:{digest}", "size": len(content)}
