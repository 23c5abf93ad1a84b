"""The Debian package. It includes StateFun's SDK, which Debian lacks, so Python functions need no pip."""

import hashlib
import os
import tempfile
from pathlib import Path

from . import sbom, sdk
from .binary import Binary
from .files import Files, mode, python_module, read
from .project import ROOT, run

DOC = "usr/share/doc/fogfun"
PYTHON = "usr/lib/python3/dist-packages"


def write(binary: Binary, directory: Path) -> Path:
    files = _data(binary)
    files |= _control(binary, files)
    path = directory / f"fogfun_{binary.version}_{binary.architecture.debian}.deb"
    seconds = int(binary.time.timestamp())
    with tempfile.TemporaryDirectory() as tree:
        _unpack(files, Path(tree), seconds)
        options = ("--root-owner-group", "-Zxz", "--threads-max=1")
        run("dpkg-deb", *options, "--build", tree, path, SOURCE_DATE_EPOCH=str(seconds))
    return path


def _data(binary: Binary) -> Files:
    """Nothing goes under /etc, so dpkg never asks about a changed file. postinst creates the settings."""
    return {
        "usr/bin/fogfun": binary.content,
        **read("cross/systemd/fogfun.service", "lib/systemd/system"),
        **read("cross/debian/default", "usr/share/fogfun"),
        # Not under DOC, which slim systems leave out: the Home Assistant add-on starts from it.
        **read("cross/debian/example/*", "usr/share/fogfun/example"),
        **python_module(f"{PYTHON}/fogfun"),
        **sdk.files(f"{PYTHON}/statefun", DOC),
        f"{DOC}/README.Debian": (ROOT / "cross/debian/README").read_bytes(),
        **read("README.md", DOC),
        **read("cross/debian/copyright", DOC),
        **sbom.licences(binary.architecture.triple, DOC),
        **read("cross/mosquitto/*", f"{DOC}/examples/mosquitto"),
        **read("boards/*.toml", f"{DOC}/examples/boards"),
    }


def _control(binary: Binary, data: Files) -> Files:
    control = (ROOT / "cross/debian/control").read_text("utf-8").format(
        version=binary.version,
        architecture=binary.architecture.debian,
        installed_kib=sum(len(content) // 1024 + 1 for content in data.values()),
    )
    sums = "".join(f"{hashlib.md5(data[name]).hexdigest()}  {name}\n" for name in sorted(data))
    scripts = read("cross/debian/pre*", "DEBIAN") | read("cross/debian/post*", "DEBIAN")
    return scripts | {"DEBIAN/control": control.encode(), "DEBIAN/md5sums": sums.encode()}


def _unpack(files: Files, tree: Path, seconds: int) -> None:
    for name, content in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_bytes(content)
    for path in [tree, *tree.rglob("*")]:
        path.chmod(0o755 if path.is_dir() else mode(path.read_bytes()))
        os.utime(path, (seconds, seconds))
