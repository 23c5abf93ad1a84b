"""`python3 -m fogfun app.py` serves the application in a file.

A node runs this command with a socket, and with `--wiring` to learn the wiring. Without a socket, the command
becomes `fogfun replica`, which listens on a port and starts the processes as a node does.
"""

from __future__ import annotations

import errno
import importlib.util
import json
import linecache
import os
import sys
import traceback
from typing import Any, NoReturn

from ._application.app import App
from ._calls.errors import explain
from ._checks.idle_code import refuse_idle_code
from ._classes.declarations import DeclarationError
from ._serving import logs
from ._serving.server import serve

_BUSY_ERRORS = (errno.EBUSY, errno.EAGAIN, errno.EADDRINUSE)
# The errors of these packages often have no number.
_DEVICE_PACKAGES = {"gpiozero", "lgpio", "gpiod", "RPi", "serial"}


def main(arguments: list[str]) -> None:
    try:
        if len(arguments) == 2 and arguments[0] == "--wiring":
            _print_wiring(arguments[1])
        elif len(arguments) == 1 and "FOGFUN_SOCKET" in os.environ:
            logs.before_loading()
            declarations_file = os.environ.pop("FOGFUN_DECLARATIONS", None)
            app = _load(arguments[0])
            if declarations_file:
                _write_declarations(app, declarations_file)
            serve(app)
        elif arguments:
            _become_replica(arguments)
        else:
            _fail("To try an application, run `fogfun dev`. To serve it at a URL, name its file: app.py")
    except DeclarationError as error:
        _fail(str(error))
    except Exception as error:
        _fail(explain(error)[1] + _remedy(error))


def _become_replica(arguments: list[str]) -> NoReturn:
    from ._serving.command import find_command, search_path

    try:
        # With this path, the replica's `python3` is this one.
        environment = {**os.environ, "PATH": search_path()}
        os.execvpe(find_command(), ["fogfun", "replica", *arguments], environment)
    except OSError as error:
        _fail(f"a replica cannot start: {error}")


def _print_wiring(file: str) -> NoReturn:
    from ._application.wiring import wiring
    from ._checks.review import REVIEW_VARIABLE, review

    question = os.environ.pop(REVIEW_VARIABLE, None)
    with os.fdopen(os.dup(1), "w", encoding="utf-8") as documents:
        # What the application prints must not become a part of the documents.
        os.dup2(2, 1)
        app = _load(file)
        documents.write(wiring(app, file))
        if question is not None:
            documents.write(review(app))
    _exit(0)


def _write_declarations(app: App, file: str) -> None:
    """The node compares them with those that last ran, because the files may have changed meanwhile."""
    from ._checks.schema import declarations

    try:
        text = json.dumps(declarations(app)) + "\n"
        with open(file, "w", encoding="utf-8") as output:
            output.write(text)
    except Exception as error:
        # Code that defies the comparison must not keep the application from starting.
        print(f"cannot compare the code with the code that last ran: {error!r}", file=sys.stderr)


def _load(file: str) -> App:
    path = os.path.abspath(file)
    name = os.path.splitext(os.path.basename(path))[0]
    spec: Any = importlib.util.spec_from_file_location(name, path)
    module = importlib.util.module_from_spec(spec)
    sys.modules.setdefault(name, module)
    sys.path.insert(0, os.path.dirname(path))
    # Python's cache would miss an edit that keeps the file's size, within the same second.
    with open(path, "rb") as source:
        code = compile(source.read(), path, "exec", dont_inherit=True)
    exec(code, vars(module))
    apps = {value for value in vars(module).values() if isinstance(value, App)}
    if len(apps) != 1:
        raise DeclarationError(f'{file}:1: the file needs one `app = App("NAME")`, but has {len(apps)}')
    app = apps.pop()
    refuse_idle_code(app)
    return app


def _remedy(error: Exception) -> str:
    """Explains two errors that Python raises within the body of a class, and those of devices."""
    *_, (frame, number) = traceback.walk_tb(error.__traceback__)
    if "on" in frame.f_locals and "@on(" in linecache.getline(frame.f_code.co_filename, number):
        return "\nThe class's own `on` hides the decorator `on`: rename it, for example to `is_on`."
    if _is_of_device(error):
        return (
            "\nOpen a pin or a port in a method, not at the top level: FogFun also imports this file while"
            " the running version holds the device, and on your PC. See docs/guide/pins.md."
        )
    return ""


def _is_of_device(error: Exception) -> bool:
    if isinstance(error, OSError) and error.errno in _BUSY_ERRORS:
        return True

    modules = [frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)]
    packages = {str(module).partition(".")[0] for module in modules}
    return not isinstance(error, ModuleNotFoundError) and not packages.isdisjoint(_DEVICE_PACKAGES)


def _fail(text: str) -> NoReturn:
    print(text, file=sys.stderr)
    _exit(1)


def _exit(code: int) -> NoReturn:
    """Does not wait for the application's threads."""
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


if __name__ == "__main__":
    main(sys.argv[1:])
