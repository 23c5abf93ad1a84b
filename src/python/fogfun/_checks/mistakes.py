"""Finds statements in a class that Python accepts, but that cannot do what they seem to."""

from __future__ import annotations

import ast
from typing import Iterator

from .._application.app import App, classes_of
from .._values.sent import NO_RESULT
from .sources import class_trees, is_delay, timer_keys

# The expressions and statements that need the value of a call within them.
_USES = (ast.Compare, ast.UnaryOp, ast.BinOp, ast.AugAssign, ast.FormattedValue, ast.Subscript)
_BRANCHES = (ast.If, ast.IfExp, ast.While, ast.Assert)
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_DECORATORS = {"on", "on_forget", "on_kafka", "on_message", "on_request", "on_schedule", "on_window"}


def mistakes(app: App) -> Iterator[str]:
    """Each begins with file and line."""
    finder = _Finder(app)
    for place, tree in class_trees(app):
        for line, text in (*_in_body(tree), *finder.in_methods(tree)):
            yield f"{place.at_line(line)}: {text}"


def _in_body(tree: ast.ClassDef) -> Iterator[tuple[int, str]]:
    declared = set()
    for node in tree.body:
        if name := _declared_name(node):
            if name in declared:
                yield node.lineno, f"`{name}` is declared twice, so the first one is lost. Rename one"
            declared.add(name)
        if isinstance(node, ast.Expr) and _is_decorator(node.value):
            yield node.lineno, f"`{ast.unparse(node)}` does nothing. Write `@` before it"
        if isinstance(node, _FUNCTIONS):
            for inner in (it for statement in node.body for it in ast.walk(statement)):
                if isinstance(inner, _FUNCTIONS) and any(map(_is_decorator, inner.decorator_list)):
                    yield inner.lineno, f"`{inner.name}` is within `{node.name}`. Indent it less"


def _declared_name(node: ast.stmt) -> str | None:
    if isinstance(node, ast.AnnAssign) and node.value:
        return ast.unparse(node.target)
    if isinstance(node, ast.Assign) and ast.unparse(node.value).startswith("Output"):
        return ast.unparse(node.targets[0])
    return None


def _is_decorator(node: ast.expr) -> bool:
    return ast.unparse(node.func if isinstance(node, ast.Call) else node) in _DECORATORS


class _Finder:
    def __init__(self, app: App) -> None:
        self._classes = {members.cls.__name__: members for members in classes_of(app).values()}
        self._methods = {name for members in classes_of(app).values() for name in members.methods}
        self._timer_keys = timer_keys(app)

    def in_methods(self, tree: ast.ClassDef) -> Iterator[tuple[int, str]]:
        for node in ast.walk(tree):
            # A `Sent` refuses each use when it runs, except for `is None`.
            for used in _used_values(node):
                call = used.value if isinstance(used, ast.Await) else used
                if self._is_message(call):
                    yield call.lineno, f"`{ast.unparse(call)}` {NO_RESULT}"
            if isinstance(node, ast.Call) and (mistake := self._of_call(node)):
                yield node.lineno, f"`{ast.unparse(node)}` {mistake}"
            if isinstance(node, ast.Attribute) and self._assigns_to_class(node):
                yield node.lineno, f"`{ast.unparse(node)}` would replace the field for all ids. Write `self`"

    def _of_call(self, call: ast.Call) -> str | None:
        if not isinstance(call.func, ast.Attribute):
            return None
        if self._is_message(call) and call.func.attr not in self._methods:
            return f"would fail, because no class has a method `{call.func.attr}`"
        if ast.unparse(call.func) == "self.cancel" and call.args and isinstance(call.args[0], ast.Attribute):
            has_key = any(it.arg in ("key", None) for it in call.keywords)
            if self._timer_keys.get(call.args[0].attr) == {True} and not has_key:
                return "cancels nothing, because each timer of that method has a `key`. Pass that key"
        return None

    def _is_message(self, node: ast.expr) -> bool:
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute) or is_delay(node):
            return False
        target = node.func.value
        if not isinstance(target, ast.Call):
            return False
        name, _, method = ast.unparse(target.func).rpartition(".")
        if method == "of":
            return name.rpartition(".")[2] in self._classes
        return is_delay(target) and (name == "self" or name.partition(".of(")[0] in self._classes)

    def _assigns_to_class(self, node: ast.Attribute) -> bool:
        members = self._classes.get(ast.unparse(node.value)) if isinstance(node.ctx, ast.Store) else None
        return members is not None and node.attr in members.fields


def _used_values(node: ast.AST) -> list[ast.expr]:
    if isinstance(node, _USES):
        return [child for child in ast.iter_child_nodes(node) if isinstance(child, ast.expr)]
    if isinstance(node, _BRANCHES):
        return node.test.values if isinstance(node.test, ast.BoolOp) else [node.test]
    # The manual has `_ = …` for type checkers, and a variable may keep a message for a later `await`.
    if isinstance(node, ast.Assign) and isinstance(node.targets[0], (ast.Attribute, ast.Subscript)):
        return [node.value]
    return []
