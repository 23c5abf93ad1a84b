"""Tests how a program starts and stops if it has devices to open and to release."""

import contextlib
import os
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.serving.test_server import PATIENCE_SECONDS, request, response
from tests.support import DOOR, SOURCES, load, python, run_in

PROGRAM = """
import atexit, fogfun, os, signal, socket, statefun, sys, threading

released = threading.Event()
functions = statefun.StatefulFunctions()

@atexit.register
def release():
    released.set()
    print("released", flush=True)
    print(sys.stdin.read(), end="")

@functions.bind("a/f")
def run(context, message):
    exec(message.as_string())
    fogfun.send_egress(context, "a/out", "done")

def accept(listener, plain=socket.socket.accept):
    socket.socket.accept = plain
    print("listening", flush=True)
    return plain(listener)

socket.socket.accept = accept
"""
SERVE = "fogfun.serve(functions, 'socket')"
FORK = """
for _ in range(10):
    child = os.fork()
    if not child:
        signal.alarm(30)
        released.wait()
    os.kill(child, signal.SIGTERM)
    assert os.waitpid(child, 0)[1] == signal.SIGTERM
assert signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [])
"""
# The worker of an idle pool holds the lock of its queue.
IDLE_POOL = """
import multiprocessing, time
os.setpgid(0, 0)
sys.pool = multiprocessing.get_context("fork").Pool(1)
while sys.pool._inqueue._rlock.acquire(False):
    sys.pool._inqueue._rlock.release()
    time.sleep(0.01)
"""
# Calls an output's function, which keeps a connection to SQLite.
OUTPUT = """
import contextlib, sqlite3
from tests.classes.test_deliveries import SALE, Message, serving

kept = threading.local()

def write(sales):
    kept.db = db = sqlite3.connect("shop.db")
    db.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; CREATE TABLE sales AS SELECT 7")
    ENDING

def deliver(handle=serving(write)):
    with contextlib.suppress(fogfun.Reject):
        handle(Message(SALE))
"""


class Stop(unittest.TestCase):
    def start(self, last_lines: str = SERVE) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.program = subprocess.Popen(
            [sys.executable, "-Bc", f"{PROGRAM}signal.alarm({PATIENCE_SECONDS})\n{last_lines}"],
            cwd=folder.name,
            env={**os.environ, "PYTHONPATH": str(SOURCES)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(self.program.kill)
        self.expect("listening")

        self.node = socket.socket(socket.AF_UNIX)
        self.addCleanup(self.node.close)
        self.node.connect(f"{folder.name}/socket")

    def expect(self, line: str) -> None:
        assert self.program.stdout
        self.assertEqual(self.program.stdout.readline(), f"{line}\n")

    def call(self, code: str) -> None:
        self.node.sendall(request(code))
        self.assertEqual(response(self.node), (200, "done"))

    def assert_stops(self, output: str, code: int = -signal.SIGTERM) -> None:
        self.program.terminate()
        self.assertEqual(self.program.communicate("finished")[0], output)
        self.assertEqual(self.program.returncode, code)

    def test_the_handlers_run_although_a_thread_never_ends(self) -> None:
        self.start()
        self.call("threading.Thread(target=threading.Event().wait, daemon=False).start()")
        self.assert_stops("released\nfinished")

    def test_the_node_does_not_learn_of_a_failure_that_a_handler_causes(self) -> None:
        self.start()
        self.node.sendall(request("print('called', flush=True); released.wait(); raise fogfun.Reject()"))
        self.expect("called")

        self.program.terminate()
        self.expect("released")
        self.assertEqual(self.node.recv(1), b"")
        # The second signal neither interrupts nor repeats the handler.
        self.assert_stops("finished")

    def test_a_child_ends_at_once_and_runs_no_handler(self) -> None:
        self.start()
        self.call(FORK)
        self.assert_stops("released\nfinished")

    def test_the_handlers_run_although_the_signal_has_killed_the_worker_of_a_pool(self) -> None:
        self.start()
        self.call(IDLE_POOL)
        assert self.program.stdin
        self.program.stdin.close()

        os.killpg(self.program.pid, signal.SIGTERM)
        code = self.program.wait()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.program.pid, signal.SIGKILL)

        with self.program:
            self.expect("released")
        self.assertEqual(code, -signal.SIGTERM)

    def test_the_connection_that_an_output_keeps_is_closed(self) -> None:
        for ending in ["pass", "raise ValueError()"]:
            with self.subTest(ending):
                self.start(OUTPUT.replace("ENDING", ending) + SERVE)
                self.call("deliver()")
                self.assertTrue((self.folder / "shop.db-wal").exists())

                self.assert_stops("released\nfinished")
                self.assertEqual([file.name for file in self.folder.glob("shop.*")], ["shop.db"])
                with contextlib.closing(sqlite3.connect(self.folder / "shop.db")) as db:
                    self.assertEqual(db.execute("SELECT * FROM sales").fetchall(), [(7,)])

    def test_the_program_stops_although_the_function_of_an_output_hangs(self) -> None:
        self.start(OUTPUT.replace("ENDING", "print('called', flush=True); threading.Event().wait()") + SERVE)
        self.node.sendall(request("deliver()"))
        self.expect("called")
        self.assert_stops("released\nfinished")

    def test_the_application_keeps_its_own_signal_handler(self) -> None:
        self.start(f"signal.signal(signal.SIGTERM, lambda *_: os._exit(7))\n{SERVE}")
        self.call("pass")
        self.assert_stops("", code=7)

    def test_another_thread_can_serve(self) -> None:
        self.start(f"thread = threading.Thread(target=lambda: {SERVE})\nthread.start()\nthread.join()")
        self.call("pass")
        self.assert_stops("")

    def test_the_import_for_the_wiring_runs_no_handler(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "app.py").write_text(f"{DOOR}import atexit\natexit.register(print, 'released')")
            result = python(folder, "-m", "fogfun", "--wiring", "app.py")
        self.assertEqual(result.returncode, 0)
        self.assertNotIn("released", result.stdout + result.stderr)


class Advice(unittest.TestCase):
    def test_only_a_device_at_the_top_level_leads_to_the_guide(self) -> None:
        library = "def claim(error=Exception): raise error('GPIO busy')"
        wiring = "import fogfun.__main__ as it; it.main(['--wiring', 'app.py'])"
        for code, is_device in [
            ("import errno; raise OSError(errno.EADDRINUSE, 'in use')", True),
            ("import lgpio; lgpio.claim()", True),
            ("import lgpio; lgpio.claim(ImportError)", True),
            ("import lgpio; lgpio.claim(ModuleNotFoundError)", False),
            ("import lgpio; open('missing')", False),
        ]:
            output = run_in({"app.py": code, "lgpio.py": library}, wiring)
            self.assertIn("Traceback", output)
            self.assertEqual("docs/guide/pins.md" in output, is_device, output)

    def test_a_message_from_a_callback_leads_to_the_guide(self) -> None:
        door = load(f"{DOOR}app = Door")
        with ThreadPoolExecutor() as pool:
            self.assertIn("docs/guide/pins.md", str(pool.submit(door.of, "front").exception()))
