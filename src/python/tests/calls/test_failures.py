"""An exception reaches the node as a cause, a place, a site and a traceback."""

from __future__ import annotations

import contextlib
import io
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from fogfun._calls.errors import OF_ASKED_FUNCTION, Failure, failure_of, report

PRICES = """
def price(key):
    return {}[key]

def login(key):
    try:
        price(key + "-token")
    except KeyError as error:
        raise ValueError("no login") from error

def descend(key, depth=200):
    return price(key) if depth == 0 else ascend(key, depth - 1)

def ascend(key, depth):
    return descend(key, depth)
"""


def failure(code: str, function: str, key: str) -> Failure:
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "app.py")
        file.write_text(code)
        names: dict[str, Any] = {}
        exec(compile(code, file, "exec"), names)
        try:
            names[function](key)
        except (KeyError, ValueError) as error:
            found = failure_of(error)
    assert found is not None
    return found


class Failures(unittest.TestCase):
    def test_a_site_stays_for_other_values_and_a_moved_line(self) -> None:
        first = failure(PRICES, "price", "tea")
        moved = failure("\n\n" + PRICES, "price", "milk")
        self.assertEqual(first[:2], ("KeyError: 'tea'", "app.py, line 3, in price: return {}[key]"))
        self.assertEqual(first.site, moved.site)

    def test_an_edited_line_is_another_site(self) -> None:
        edited = failure(PRICES.replace("{}[key]", "{1: 2}[key]"), "price", "tea")
        self.assertNotEqual(edited.site, failure(PRICES, "price", "tea").site)

    def test_a_traceback_has_the_frames_of_a_cause_but_neither_its_message_nor_its_code(self) -> None:
        traceback = failure(PRICES, "login", "secret").traceback.decode()
        self.assertRegex(
            traceback, r"(?s)in price\nKeyError\n.*in login\n    raise ValueError.*\nValueError$"
        )
        self.assertNotRegex(traceback, r"secret|-token|\[key\]")

    def test_a_long_traceback_is_cut_in_the_middle(self) -> None:
        traceback = failure(PRICES, "descend", "tea").traceback
        self.assertLessEqual(len(traceback), 4096)
        self.assertRegex(traceback, rb"(?s)^Traceback.*\n  \.\.\.\n.*\nKeyError$")

    def test_an_asked_function_has_neither_line_nor_traceback(self) -> None:
        try:
            raise ValueError("no database")
        except ValueError as error:
            vars(error)[OF_ASKED_FUNCTION] = True
            self.assertIsNone(failure_of(error))

    def test_a_missing_module_searches_for_similar_names_only_once(self) -> None:
        finder = mock.Mock(**{"find_spec.return_value": None, "discover.return_value": []})
        finders = [*sys.meta_path, finder]
        with mock.patch.object(sys, "meta_path", finders), contextlib.redirect_stderr(io.StringIO()):
            for _ in range(20):
                try:
                    __import__("not_on_this_board")
                except ImportError as error:
                    self.assertIn(b"ModuleNotFoundError: No module named 'not_on_this_board'", report(error))
                    self.assertIsNotNone(failure_of(error))
        self.assertLessEqual(finder.discover.call_count, 1)
