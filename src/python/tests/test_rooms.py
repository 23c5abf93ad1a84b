"""The package has the rooms that docs/internals/ARCHITECTURE.md draws, and they keep to their direction."""

from __future__ import annotations

import ast
import re
import unittest

from tests.support import DOOR, ROOT, SOURCES, run_in

PACKAGE = SOURCES / "fogfun"
PAGE = (ROOT / "docs/internals/ARCHITECTURE.md").read_text(encoding="utf-8")
ROOMS = re.findall(r"^\| `(\w+)/` \|", PAGE, re.MULTILINE)
# A room imports only from those before it.
ORDER = ["_sdk", "_opened", "_debugger", *ROOMS, "__main__", "__init__"]
TREES = {
    ".".join(path.relative_to(PACKAGE).with_suffix("").parts): ast.parse(path.read_text(encoding="utf-8"))
    for path in PACKAGE.rglob("*.py")
}
OF_NAMED_TUPLE = {"_asdict", "_replace", "_fields", "_field_defaults"}
OF_PYTHON = OF_NAMED_TUPLE | {"_getframe", "_current_frames", "_exit", "_run_exitfuncs"}
OF_SDK = {("_serving.batch", "_functions")}


def imports(module: str) -> list[tuple[str, str | None]]:
    """Returns the modules of the package that a module imports, each with a name that it takes from there."""
    found: list[tuple[str, str | None]] = []
    for node in ast.walk(TREES[module]):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            assert not re.match(r"\w+ fogfun\b", ast.unparse(node)), f"{module} has an absolute import"
        if isinstance(node, ast.ImportFrom) and node.level:
            source = module.split(".")[: -node.level] + (node.module.split(".") if node.module else [])
            for name in (alias.name for alias in node.names):
                options = [([*source, name], None), (source, name), ([*source, "__init__"], name)]
                found.append(next((".".join(it), taken) for it, taken in options if ".".join(it) in TREES))
    return found


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.startswith("__")


def is_of_self(node: ast.Attribute) -> bool:
    return ast.unparse(node.value) in ("self", "cls", "super()")


class Rooms(unittest.TestCase):
    def test_the_page_has_each_room(self) -> None:
        self.assertEqual({module.split(".")[0] for module in TREES}, set(ORDER))

    def test_each_room_has_a_folder_of_tests(self) -> None:
        folders = {path.parent.name for path in SOURCES.glob("tests/*/__init__.py")}
        self.assertEqual(folders, {room.lstrip("_") for room in ROOMS})

    def test_imports_point_in_one_direction(self) -> None:
        def rank(module: str) -> int:
            return ORDER.index(module.split(".")[0])

        upwards = [(own, other) for own in TREES for other, _ in imports(own) if rank(other) > rank(own)]
        self.assertEqual(upwards, [])

    def test_no_modules_import_each_other_in_a_circle(self) -> None:
        left = {module: {other for other, _ in imports(module)} for module in TREES}
        while free := [module for module, others in left.items() if others.isdisjoint(left)]:
            left = {module: others for module, others in left.items() if module not in free}
        self.assertEqual(sorted(left), [])

    def test_no_module_uses_a_private_name_of_another(self) -> None:
        for module, tree in TREES.items():
            attributes = [node for node in ast.walk(tree) if isinstance(node, ast.Attribute)]
            own = {node.attr for node in attributes if is_of_self(node)} | OF_PYTHON
            own |= {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)}
            used = {node.attr for node in attributes if node.attr not in own}
            used |= {name for _, name in imports(module) if name}
            self.assertEqual({(module, name) for name in used if is_private(name)} - OF_SDK, set())

    def test_a_served_program_imports_only_what_it_needs(self) -> None:
        def imported(code: str) -> set[str]:
            return set(run_in({"app.py": DOOR}, f"import sys, {code}; print(*sys.modules)").split())

        rooms = {f"fogfun.{room}" for room in ROOMS}
        self.assertEqual(imported("fogfun") & rooms, {"fogfun._values", "fogfun._calls", "fogfun._serving"})
        unneeded = {"fogfun.testing", "fogfun._checks.mistakes", "fogfun._checks.schema", "asyncio"}
        self.assertEqual(imported("fogfun.__main__, app") & {"app", *unneeded}, {"app"})
