"""Finds each `@on` and the like that an application does not serve, and says why."""

from __future__ import annotations

import ast
import inspect
import os
import sys
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Iterator

from .._application.app import App, classes_of, settings_of
from .._calls.context import SERVED
from .._calls.errors import PACKAGE_FOLDERS
from .._classes.declarations import CLASS_PLACES, Place
from .._classes.inputs import DECORATED, Mark, WindowMethod, marks_of
from .sources import file_tree

# An application may lie in a home directory, which must not be searched whole.
_FOLDERS_MAX = 200
_FILES_MAX = 200


def lost_inputs(app: App, *, among_others: bool = False) -> Iterator[str]:
    """An installed package may have bases that the application does not need, so its files do not count."""
    classes = [members.cls for members in classes_of(app).values()]
    decorated = DECORATED
    if among_others:
        classes = [members.cls for members in SERVED.values()]
        own = settings_of(app).place.globals
        decorated = [it for it in DECORATED if _is_imported(it[0].place) or it[0].place.globals is own]
    served = {id(mark) for cls in classes for mark in _marks_in(cls)}
    lost = {function: mark for mark, function in reversed(decorated) if id(mark) not in served}
    for function, mark in reversed(lost.items()):
        if PACKAGE_FOLDERS.isdisjoint(Path(mark.place.file).parts):
            title = function.__qualname__.rpartition("<locals>.")[2]
            yield f"{mark.place}: {title} would never run: {_cause(function, mark, app)}"
    yield from _files_not_imported(app)


def _is_imported(place: Place) -> bool:
    return getattr(sys.modules.get(place.globals.get("__name__", "")), "__dict__", None) is place.globals


def _marks_in(cls: type) -> Iterator[Mark]:
    """Includes the methods that are overridden, since that is how a subclass replaces their inputs."""
    for base in cls.__mro__:
        for member in vars(base).values():
            if isinstance(member, WindowMethod):
                yield member.mark
            elif inspect.isfunction(member):
                yield from marks_of(member)


def _cause(function: Any, mark: Mark, app: App) -> str:
    owner = _class_of(function, mark.place)
    if owner is None:
        return "it is not a method of a `Function`. Indent it into such a class"
    if not any(issubclass(members.cls, owner) for members in classes_of(app).values()):
        other = next((it for it in SERVED.values() if issubclass(it.cls, owner)), None)
        if other is None:
            return "its class is not in an application. Add `app=app` after its base class"
        own = settings_of(app).place
        return f"its class is in the `App` of {other.app_place}. Use only the one of {own}, and import it"
    member = vars(owner).get(function.__name__)
    method = member.method if isinstance(member, WindowMethod) else member
    if not inspect.isfunction(method):
        return "a decorator above it, or a later line with its name, replaces the method. Remove it"
    later = inspect.unwrap(method)
    if later.__qualname__ == function.__qualname__ and later is not inspect.unwrap(function):
        return f"the method in line {later.__code__.co_firstlineno} has the same name. Rename one"
    return "a decorator above it hides it. In that decorator, add `@functools.wraps(method)`"


def _class_of(function: Any, place: Place) -> Any:
    """Returns the class whose body has the function. Of two with one name, that is the nearer one."""
    name = function.__qualname__.rpartition(".")[0]
    named = {cls: it for cls, it in CLASS_PLACES.items() if cls.__qualname__ == name}
    above = [cls for cls, it in named.items() if it.globals is place.globals and it.line <= place.line]
    return max(above, key=lambda cls: named[cls].line, default=None)


def _files_not_imported(app: App) -> Iterator[str]:
    """Looks in the application's folder for one that imports its `App`, but that nothing has imported."""
    modules = [vars(module) for module in list(sys.modules.values()) if inspect.ismodule(module)]
    own = [names for names in modules if names.get("__file__") and any(it is app for it in names.values())]
    own_names = {Path(names["__file__"]).stem for names in own}
    loaded = {os.path.abspath(names["__file__"]) for names in modules if names.get("__file__")}
    folders = {Path(names["__file__"]).absolute().parent for names in own}
    for folder in sorted(folder for folder in folders if folders.isdisjoint(folder.parents)):
        for file in islice(_python_files(folder), _FILES_MAX):
            if str(file) not in loaded and "test" not in file.stem.split("_"):
                with suppress(SyntaxError, ValueError):
                    yield from _classes_not_imported(
                        file.relative_to(folder), file_tree(str(file)), own_names, app
                    )


def _python_files(top: Path) -> Iterator[Path]:
    """Yields those that `import` can name, but none of a virtual environment or of another application."""
    for folder, subfolders, names in islice(os.walk(top), _FOLDERS_MAX):
        if folder != str(top) and not {"pyvenv.cfg", "app.py"}.isdisjoint(names):
            subfolders.clear()
            continue
        subfolders[:] = sorted(name for name in subfolders if name.isidentifier() and name != "tests")
        files = (Path(folder, name) for name in sorted(names))
        yield from (file for file in files if file.suffix == ".py" and file.stem.isidentifier())


def _classes_not_imported(file: Path, tree: ast.AST, own_names: set[str], app: App) -> Iterator[str]:
    nodes = list(ast.walk(tree))
    imports = [node for node in nodes if isinstance(node, ast.ImportFrom) and node.module]
    from_own = [node for node in imports if str(node.module).rpartition(".")[2] in own_names]
    imported = {alias.asname or alias.name for node in from_own for alias in node.names}
    # A copy of a file that is in use, such as `doors_old.py`, has the classes that are served.
    served = {members.cls.__name__ for members in classes_of(app).values()}
    for node in nodes:
        if not isinstance(node, ast.ClassDef) or node.name in served:
            continue
        if any(it.arg == "app" and ast.unparse(it.value) in imported for it in node.keywords):
            module = ".".join(file.with_suffix("").parts)
            cause = f"nothing imports this file. Add `import {module}` to app.py"
            if module in sys.modules:
                cause = f"`import {module}` finds another module of that name. Rename this file"
            yield f"{file}:{node.lineno}: {node.name} would never run: {cause}"
