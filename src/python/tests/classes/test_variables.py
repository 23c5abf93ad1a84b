"""An output is a URL or a topic according to the values of its variables."""

import os
import unittest
from unittest.mock import patch

from fogfun._application.wiring import wiring
from fogfun.testing import Harness

from tests.support import load

APP = """from fogfun import *
app = App("home")
class Leak(Function, app=app):
    phone = OUTPUT
    @on("leak/{id}")
    def wet(self, report: str):
        self.phone(report KEYWORDS)
"""


def application(output, keywords=""):
    return load(APP, ("OUTPUT", output), ("KEYWORDS", keywords))


class Variables(unittest.TestCase):
    def test_the_value_of_the_variable_decides_and_stays_out_of_the_wiring(self):
        for to, value, kind in [
            ("${TARGET}", "https://hooks.example/hush", "http"),
            ("${TARGET}/{id}", "http://hush", "http"),
            ("${TARGET:-alerts}", "https://hush", "http"),
            ("${TARGET:-http://a}", "", "http"),
            ("${TARGET}/{id}", "hush", "mqtt"),
            ("${TARGET:-http://a}", "hush", "mqtt"),
        ]:
            with self.subTest(to=to, value=value), patch.dict(os.environ, TARGET=value):
                documents = wiring(application(f"Output({to!r}, str)"), "app.py")
                self.assertIn(f"kind: fogfun.{kind}.v1/egress", documents)
                self.assertNotIn("hush", documents)

    def test_a_url_in_a_variable_takes_no_argument_of_a_topic(self):
        with patch.dict(os.environ, TARGET="http://a"), self.assertRaisesRegex(TypeError, "has no `retain`"):
            application('Output("${TARGET}", str, retain=True)')

    def test_a_url_without_its_scheme_is_refused_and_not_quoted(self):
        for rest in ["", "/message", "/{room}"]:
            with patch.dict(os.environ, NOTIFY_URL="ntfy.sh/hush"), self.assertRaises(Exception) as refusal:
                application(f'Output("${{NOTIFY_URL}}{rest}", str)')
            self.assertIn("`NOTIFY_URL` does not begin with", str(refusal.exception))
            self.assertNotIn("hush", str(refusal.exception))

    def test_an_output_that_is_one_variable_must_show_that_it_is_a_topic(self):
        with patch.dict(os.environ, WEBHOOK="ntfy.sh/hush"):
            for output in ['"${WEBHOOK}"', '"${WEBHOOK:-https://ntfy.sh/test}"']:
                with self.subTest(output), self.assertRaises(Exception) as refusal:
                    Harness(application(f"Output({output}, str)"))
                self.assertRegex(str(refusal.exception), "(?s)`WEBHOOK` does not begin with.*`qos=2`")
                self.assertNotIn("hush", str(refusal.exception))

            for output in [
                'Output("${WEBHOOK}", str, qos=2)',
                'Output("${WEBHOOK}", str, retain=False)',
                'Output("${WEBHOOK:-alerts}", str)',
            ]:
                effects = Harness(application(output)).publish("leak/a", "wet")
                self.assertEqual(effects.published, [("ntfy.sh/hush", "wet")], output)

    def test_a_test_runs_without_the_variable(self):
        for output, keywords, topic in [
            ('Output("${UNSET_TARGET}", str)', "", "UNSET_TARGET"),
            ('Output("${UNSET_TARGET}/{id}/{room}", str)', ", room='b'", "UNSET_TARGET/a/b"),
            ('Output("${UNSET_URL}", str, name="phone")', "", "home/phone"),
            ('Output("${UNSET_TARGET}", str, method="PUT", name="phone")', "", "home/phone"),
        ]:
            with self.subTest(output):
                effects = Harness(application(output, keywords)).publish("leak/a", "wet")
                self.assertEqual(effects.published, [(topic, "wet")])

    def test_a_topic_with_keywords_gets_the_value_of_its_variable(self):
        with patch.dict(os.environ, TARGET="house"):
            harness = Harness(application('Output("${TARGET}/{id}/{room}", str)', ", room='b'"))
            self.assertEqual(harness.publish("leak/a", "wet").published, [("house/a/b", "wet")])

    def test_a_url_that_fills_a_placeholder_is_no_topic(self):
        harness = Harness(application('Output("{target}", str)', ", target='https://a/hush'"))
        with self.assertRaisesRegex(ValueError, "must not be the URL"):
            harness.publish("leak/a", "wet")
