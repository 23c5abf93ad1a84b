"""The line of a field, an attribute or a parameter, as it would be with a stored name.

The node puts the old name in the place of `…` when it advises on a rename, so that its advice can be pasted.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from typing import NamedTuple

from .sources import file_tree


class _Declared(NamedTuple):
    name: str
    annotation: ast.expr
    default: ast.expr | None


class RenamedLines:
    """Parses each file once. A line is `None` if its source is not there."""

    def __init__(self) -> None:
        self._files: dict[str, dict[tuple[str, str], _Declared]] = {}

    def of_field(self, cls: type, name: str) -> str | None:
        declared = self._find(cls, name)
        if declared is None:
            return None

        default = declared.default
        if isinstance(default, ast.Call) and ast.unparse(default.func).rpartition(".")[2] == "Field":
            function = ast.unparse(default.func)
            arguments = [*default.args, *(it for it in default.keywords if it.arg != "name")]
        else:
            function = "Field"
            arguments = [default] if default else []
        listed = ", ".join([*map(ast.unparse, arguments), "name=…"])
        return f"{name}: {ast.unparse(declared.annotation)} = {function}({listed})"

    def with_key(self, cls: type, name: str) -> str | None:
        """`name` is that of an attribute, or `method.parameter`."""
        declared = self._find(cls, name)
        if declared is None or "Key(" in (annotation := ast.unparse(declared.annotation)):
            return None

        default = f" = {ast.unparse(declared.default)}" if declared.default else ""
        return f"{declared.name}: Annotated[{annotation}, Key(…)]{default}"

    def _find(self, cls: type, name: str) -> _Declared | None:
        for base in cls.__mro__:
            file = getattr(sys.modules.get(base.__module__), "__file__", None)
            if file is None or base.__module__.partition(".")[0] == "fogfun":
                continue
            if file not in self._files:
                self._files[file] = _declarations_in(file_tree(file))
            if declared := self._files[file].get((base.__name__, name)):
                return declared
        return None


def _declarations_in(tree: ast.AST) -> dict[tuple[str, str], _Declared]:
    classes = (node for node in ast.walk(tree) if isinstance(node, ast.ClassDef))
    return {(cls.name, name): declared for cls in classes for name, declared in _members(cls)}


def _members(cls: ast.ClassDef) -> Iterator[tuple[str, _Declared]]:
    for node in cls.body:
        if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
            yield node.target.id, _Declared(node.target.id, node.annotation, node.value)
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            for declared in _parameters(node.args):
                yield f"{node.name}.{declared.name}", declared


def _parameters(arguments: ast.arguments) -> Iterator[_Declared]:
    positional = [*arguments.posonlyargs, *arguments.args]
    missing: list[ast.expr | None] = [None] * (len(positional) - len(arguments.defaults))
    defaults = [*missing, *arguments.defaults, *arguments.kw_defaults]
    for parameter, default in zip([*positional, *arguments.kwonlyargs], defaults, strict=True):
        if parameter.annotation:
            yield _Declared(parameter.arg, parameter.annotation, default)
