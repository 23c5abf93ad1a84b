"""Reads the annotations of classes and functions, in each version of Python."""

from __future__ import annotations

import ast
import importlib
import inspect
import sys
from types import CellType, FunctionType
from typing import Any, ForwardRef, Union


def own_annotations(cls: type) -> dict[str, Any]:
    """Leaves out the annotations of base classes."""
    if sys.version_info >= (3, 14) and getattr(cls, "__annotate__", None):
        return _deferred(cls)
    return inspect.get_annotations(cls)


def signature(function: Any) -> inspect.Signature:
    """An annotation that Python cannot evaluate yet is a `ForwardRef`."""
    if sys.version_info < (3, 14):
        return inspect.signature(function)
    as_text: Any = {"annotation_format": importlib.import_module("annotationlib").Format.STRING}
    found = inspect.signature(function, **as_text)
    inner = inspect.unwrap(function)
    if not inspect.isfunction(inner):
        return found
    hints = _deferred(inner) if inner.__annotate__ else inner.__annotations__
    parameters = [it.replace(annotation=hints.get(it.name, it.empty)) for it in found.parameters.values()]
    return found.replace(parameters=parameters)


def _deferred(owner: Any) -> dict[str, Any]:
    """Evaluates the annotations that Python defers since 3.14.

    By then the body of the class is complete, so its method `set` or its field `date` would hide the type of
    that name. The annotations therefore see only its members in capitals, which are types and constants.
    """
    annotationlib: Any = importlib.import_module("annotationlib")
    annotate = owner.__annotate__
    if inspect.isfunction(annotate) and annotate.__closure__:
        cells = dict(zip(annotate.__code__.co_freevars, annotate.__closure__))
        if "__classdict__" in cells:
            members = cells["__classdict__"].cell_contents.items()
            cells["__classdict__"] = CellType({name: it for name, it in members if not name[:1].islower()})
        annotate = FunctionType(annotate.__code__, annotate.__globals__, closure=tuple(cells.values()))
    return dict(annotationlib.call_annotate_function(annotate, annotationlib.Format.FORWARDREF))


def evaluate(annotation: Any, names: dict[str, Any]) -> Any:
    """Returns the type that an annotation stands for, if it is quoted or postponed."""
    if isinstance(annotation, ForwardRef):
        annotation = annotation.__forward_arg__
    if not isinstance(annotation, str):
        return annotation
    tree = ast.fix_missing_locations(_Unions().visit(ast.parse(annotation, mode="eval")))
    try:
        found = eval(compile(tree, "<annotation>", "eval"), names, {"_union": lambda *of: Union[of]})
    except NameError as error:
        raise TypeError(f"{error}: define it at the top level of the file, before the class") from None
    return evaluate(found, names)


class _Unions(ast.NodeTransformer):
    """Rewrites `"Room" | None`, because Python cannot evaluate a union with a quoted name."""

    def visit_BinOp(self, node: ast.BinOp) -> ast.AST:
        self.generic_visit(node)
        if not isinstance(node.op, ast.BitOr):
            return node
        return ast.Call(ast.Name("_union", ast.Load()), [node.left, node.right], [])
