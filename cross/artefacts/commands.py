"""The commands cross/release and cross/package."""

import argparse
import shutil
from pathlib import Path

from . import debian, image, sbom, sdk, wheel
from .binary import ARCHITECTURES, Binary
from .files import gzipped, read, sha256, tar
from .project import ROOT, TARGET, VERSION, fail, run


def release() -> None:
    parser = _parser("Builds all files of a release into target/dist/.")
    parser.add_argument("version", metavar="VERSION", help="the version in Cargo.toml")
    parser.add_argument("--only", action="append", choices=ARCHITECTURES, help="omit other architectures")
    parser.add_argument("--key", help="also make a Debian repository, signed with this GnuPG key")
    arguments = parser.parse_args()
    _check_sources(arguments.version)
    names = sorted(set(arguments.only or ARCHITECTURES))
    binaries = [Binary(ARCHITECTURES[name], arguments.build_options) for name in names]
    if len(versions := {binary.version for binary in binaries}) > 1:
        fail(f"the binaries are of different builds, {' and '.join(sorted(versions))}: leave out --no-build")

    directory = TARGET / "dist"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    _write_artefacts(binaries, directory)
    _write_checksums(directory)
    if arguments.key:
        command = (ROOT / "cross/repository", "--key", arguments.key, directory / "debian")
        run(*command, *directory.glob("*.deb"), SOURCE_DATE_EPOCH=str(int(binaries[0].time.timestamp())))
    print(f"fogfun {binaries[0].version} is in {directory}")


def package() -> None:
    parser = _parser("Builds one Debian package into target/debian/, also from uncommitted sources.")
    parser.add_argument("architecture", choices=ARCHITECTURES)
    arguments = parser.parse_args()
    binary = Binary(ARCHITECTURES[arguments.architecture], arguments.build_options)
    directory = TARGET / "debian"
    directory.mkdir(exist_ok=True)
    for earlier in directory.glob(f"fogfun_*_{arguments.architecture}.deb"):
        earlier.unlink()
    print(debian.write(binary, directory))


def _parser(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.set_defaults(build_options=[])
    for option, passed, text in (
        ("--install", "--install", "fetch the Rust targets and zig if they are missing"),
        ("--no-build", "--check-only", "use the binaries of an earlier cross/build"),
    ):
        parser.add_argument(option, dest="build_options", action="append_const", const=passed, help=text)
    return parser


def _check_sources(version: str) -> None:
    if version != VERSION:
        fail(f"Cargo.toml has version {VERSION}, not {version}: change it and commit")
    if changes := run("git", "status", "--porcelain"):
        fail(f"a release is built from a commit; commit or remove these changes:\n{changes}")


def _write_artefacts(binaries: list[Binary], directory: Path) -> None:
    for binary in binaries:
        sbom.write(_write_archive(binary, directory), [binary], [])
        sbom.write(wheel.write(binary, directory), [binary], [sdk.COMPONENT])
        sbom.write(debian.write(binary, directory), [binary], [sdk.COMPONENT])
    sbom.write(image.write(binaries, directory), binaries, image.bundled(binaries))
    sbom.write(image.write_with_python(binaries, directory), binaries, image.bundled_with_python(binaries))
    sbom.write(_write_addon(binaries[0], directory), binaries, [sdk.COMPONENT])
    # The crate's Cargo.lock is its bill of materials. tests/trials/builds/crate compiles it.
    run("cargo", "package", "--workspace", "--quiet", "--locked", "--no-verify")
    for crate in TARGET.glob(f"package/fogfun*-{VERSION}.crate"):
        shutil.copy(crate, directory)


def _write_archive(binary: Binary, directory: Path) -> Path:
    name = f"fogfun-{VERSION}-{binary.architecture.triple}"
    files = {f"{name}/fogfun": binary.content} | read("README.md", name)
    files |= sbom.licences(binary.architecture.triple, name)
    path = directory / f"{name}.tar.gz"
    path.write_bytes(gzipped(tar(files, binary.time)))
    return path


def _write_addon(binary: Binary, directory: Path) -> Path:
    """The folder of the Home Assistant add-on, with the Debian packages that its Dockerfile installs."""
    files = read("cross/addon/*", "fogfun")
    files["fogfun/config.yaml"] += f'version: "{VERSION}"\n'.encode()
    files["fogfun/mosquitto.conf"] = (ROOT / "cross/mosquitto/fogfun.conf").read_bytes()
    files |= {f"fogfun/{path.name}": path.read_bytes() for path in directory.glob("*.deb")}
    path = directory / f"fogfun-{VERSION}-addon.tar"
    path.write_bytes(tar(files, binary.time))
    return path


def _write_checksums(directory: Path) -> None:
    paths = sorted(path for path in directory.rglob("*") if path.is_file())
    lines = [f"{sha256(path.read_bytes())}  {path.relative_to(directory)}\n" for path in paths]
    (directory / "SHA256SUMS").write_text("".join(lines))
