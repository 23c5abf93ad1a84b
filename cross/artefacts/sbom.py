"""What an artefact contains of other projects: a CycloneDX bill of materials, and the licence texts."""

import json
from collections import defaultdict
from functools import cache
from pathlib import Path
from typing import Any

from .binary import Binary
from .files import Files, gzipped, read, sha256
from .project import CRATE, STOCK_FEATURES, run, toml

Component = dict[str, Any]


def write(artefact: Path, binaries: list[Binary], bundled: list[Component]) -> None:
    """Writes sbom/NAME.cdx.json beside an artefact that contains `binaries` and `bundled`."""
    parts = bundled + [part for binary in binaries for part in _linked(binary)]
    subject = component("generic", "fogfun", binaries[0].version, CRATE["license"])
    subject |= {"type": "application", "hashes": _hashes(sha256(artefact.read_bytes()))}
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": binaries[0].time.isoformat(), "component": subject},
        "components": list({part["purl"]: part for part in parts}.values()),
    }
    path = artefact.parent / "sbom" / f"{artefact.name}.cdx.json"
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps(document, indent=1) + "\n")


def component(kind: str, name: str, version: str, licence: str) -> Component:
    return {
        "type": "library",
        "name": name,
        "version": version,
        "purl": f"pkg:{kind}/{name}@{version.replace('+', '%2B')}",
        "licenses": [{"expression": licence}],
    }


def licences(triple: str, into: str) -> Files:
    """FogFun's licences, and one file with each distinct licence text of the linked crates."""
    users = defaultdict(list)
    for crate in _crates(triple):
        for path in sorted(Path(crate["manifest_path"]).parent.rglob("*")):
            if path.name.upper().startswith(("LICENSE", "COPYING", "COPYRIGHT", "NOTICE")) and path.is_file():
                users[path.read_bytes().strip()].append(crate["name"])
    texts = b"".join(f"=== {', '.join(names)}\n\n".encode() + text + b"\n\n" for text, names in users.items())
    return read("LICENSE-*", into) | {f"{into}/LICENSE-THIRD-PARTY.gz": gzipped(texts)}


def _linked(binary: Binary) -> list[Component]:
    locked = toml("Cargo.lock")["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    triple = binary.architecture.triple
    parts = [component("generic", f"rust-std-{triple}", run("rustc", "-V").split()[1], "MIT OR Apache-2.0")]
    for crate in _crates(triple):
        # Old crates write "MIT/Apache-2.0", which is no SPDX expression.
        licence = " OR ".join(name.strip() for name in crate["license"].split("/"))
        part = component("cargo", crate["name"], crate["version"], licence)
        parts.append(part | {"hashes": _hashes(checksums[crate["name"], crate["version"]])})
    return parts


@cache
def _crates(triple: str) -> list[dict[str, Any]]:
    """The metadata of the linked crates. Only `cargo tree` leaves out what tests and macros need."""
    edges = "--edges=normal,no-proc-macro"
    tree = run("cargo", "tree", "--locked", *STOCK_FEATURES, "--prefix=none", edges, "--target", triple)
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()[1:]}
    metadata = run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", triple)
    crates = [crate for crate in json.loads(metadata)["packages"] if crate["source"]]
    return [crate for crate in crates if (crate["name"], f"v{crate['version']}") in linked]


def _hashes(checksum: str) -> list[dict[str, str]]:
    return [{"alg": "SHA-256", "content": checksum}]
