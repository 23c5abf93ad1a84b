"""The wheel: the Python module, StateFun's SDK, and the binary as a script that pip puts on the PATH."""

import base64
import hashlib
import stat
import zipfile
from datetime import datetime
from pathlib import Path

from . import sbom, sdk
from .binary import Binary
from .files import Files, mode, python_module
from .project import CRATE, ROOT, VERSION, toml

PROJECT = toml("pyproject.toml")["project"]
INFO = f"fogfun-{VERSION}.dist-info"


def write(binary: Binary, directory: Path) -> Path:
    architecture = binary.architecture
    return pack(binary.content, architecture.triple, architecture.wheel, binary.time, directory)


def pack(binary: bytes, triple: str, platforms: str, time: datetime, directory: Path) -> Path:
    files = python_module("fogfun") | _sdk_and_command(binary) | sbom.licences(triple, f"{INFO}/licenses")
    return _archive(files, platforms, time, directory, zipfile.ZIP_DEFLATED)


def pack_editable(binary: bytes, modules: Path, platforms: str, time: datetime, directory: Path) -> Path:
    """Puts the folder `modules` on Python's path. pip unpacks this wheel at once, so it is not compressed."""
    files = {"fogfun.pth": bytes(modules) + b"\n"} | _sdk_and_command(binary)
    return _archive(files, platforms, time, directory, zipfile.ZIP_STORED)


def _sdk_and_command(binary: bytes) -> Files:
    """The command is always a copy, because it looks for its Python beside its own real path."""
    return sdk.files("statefun", f"{INFO}/licenses") | {f"fogfun-{VERSION}.data/scripts/fogfun": binary}


def _archive(files: Files, platforms: str, time: datetime, directory: Path, compression: int) -> Path:
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms.split("."))
    files[f"{INFO}/METADATA"] = metadata()
    files[f"{INFO}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: fogfun\nRoot-Is-Purelib: false\n{tags}".encode()
    files[f"{INFO}/RECORD"] = _record(files)

    path = directory / f"fogfun-{VERSION}-py3-none-{platforms}.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, time.timetuple()[:6])
            entry.external_attr = (stat.S_IFREG | mode(content)) << 16
            archive.writestr(entry, content, compression, compresslevel=9)
    return path


def metadata() -> bytes:
    lines = [
        "Metadata-Version: 2.2",
        "Name: fogfun",
        f"Version: {VERSION}",
        f"Summary: {CRATE['description']}",
        f"Keywords: {','.join(CRATE['keywords'])}",
        f"License: {CRATE['license']}",
        f"Requires-Python: {PROJECT['requires-python']}",
        *(f"Requires-Dist: {dependency}" for dependency in PROJECT["dependencies"]),
        "Description-Content-Type: text/markdown",
    ]
    return "\n".join(lines).encode() + b"\n\n" + (ROOT / "README.md").read_bytes()


def _record(files: Files) -> bytes:
    lines = []
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        lines.append(f"{name},sha256={digest},{len(content)}\n")
    return "".join([*lines, f"{INFO}/RECORD,,\n"]).encode()
