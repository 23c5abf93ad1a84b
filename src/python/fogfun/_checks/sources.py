"""The syntax trees of an application's classes, for the checks that run before its first call."""

from __future__ import annotations

import ast
import linecache
from typing import Iterator

from .._application.app import App, classes_of
from .._classes.declarations import CLASS_PLACES, Place


def class_trees(app: App) -> Iterator[tuple[Place, ast.ClassDef]]:
    """Yields each served class and each of its bases once."""
    bases = (base for members in classes_of(app).values() for base in members.cls.__mro__)
    places = dict.fromkeys(CLASS_PLACES[base] for base in bases if base in CLASS_PLACES)
    trees = {file: _classes_by_line(_text_of(file)) for file in {place.file for place in places}}
    for place in places:
        if tree := trees[place.file].get(place.line):
            yield place, tree


def timer_keys(app: App) -> dict[str, set[bool]]:
    """Returns for each method's name whether its timers have a `key`. Some may, and others not.

    The result of `after` may also be kept in a variable, so any other call at an object counts as unknown.
    """
    found: dict[str, set[bool]] = {}
    for node in _nodes(app):
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
            continue
        target = node.func.value
        if isinstance(target, ast.Call) and is_delay(target):
            found.setdefault(node.func.attr, set()).add(any(it.arg == "key" for it in target.keywords))
        elif isinstance(target, ast.Name) and target.id != "self":
            found.setdefault(node.func.attr, set()).update((False, True))
    return found


def stored_calls(app: App) -> dict[str, set[str]]:
    """Returns the keywords of each method's messages, timers and questions. `self.method()` is none."""
    found: dict[str, set[str]] = {}
    for node in _nodes(app):
        if isinstance(node, ast.Attribute) and _is_of_proxy(node):
            found.setdefault(node.attr, set())
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
            continue
        keywords = {it.arg or "" for it in node.keywords}
        if ast.unparse(node.func.value) not in ("self", "super()"):
            found.setdefault(node.func.attr, set()).update(keywords)
        if _is_ask(node):
            keywords.discard("timeout")
        if node.args and (_is_ask(node) or (node.func.attr == "then" and _is_ask(node.func.value))):
            for named in ast.walk(node.args[0]):
                if isinstance(named, ast.Attribute) and (
                    ast.unparse(named.value) == "self" or _is_of_proxy(named)
                ):
                    found.setdefault(named.attr, set()).update(keywords)
    return found


def file_tree(file: str) -> ast.AST:
    return ast.parse(_text_of(file))


def is_delay(node: ast.expr) -> bool:
    """Whether this calls `after` or `at`, on `self` or on the result of `of`."""
    if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
        return False
    if node.func.attr not in ("after", "at"):
        return False
    target = ast.unparse(node.func.value)
    return target == "self" or ".of(" in target


def _text_of(file: str) -> str:
    return "".join(linecache.getlines(file))


def _classes_by_line(text: str) -> dict[int, ast.ClassDef]:
    return {node.lineno: node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.ClassDef)}


def _nodes(app: App) -> Iterator[ast.AST]:
    return (node for _, tree in class_trees(app) for node in ast.walk(tree))


def _is_ask(node: ast.expr) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func) in ("self.ask", "self.ask_all")


def _is_of_proxy(node: ast.Attribute) -> bool:
    return isinstance(node.value, ast.Call) and ast.unparse(node.value.func).endswith(".of")
