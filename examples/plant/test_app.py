"""Tests the plant without a broker: `python3 -m unittest`."""

from __future__ import annotations

import shutil
import tempfile
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import app
from fogfun.testing import Harness


class PlantTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.models = Path(folder.name, "models")
        patch = mock.patch.object(app, "MODELS", self.models)
        patch.start()
        self.addCleanup(patch.stop)
        self.harness = Harness(app.app)
        self.questions: list[Any] = []

    def send(self, topic: str, readings: list[tuple[float, float]], machine: str = "press") -> list[Any]:
        """Returns what the readings have published to a topic."""
        published = []
        for celsius, vibration in readings:
            reading = {"celsius": celsius, "vibration": vibration}
            effects = self.harness.publish(f"machine/{machine}", reading)
            published += [value for name, value in effects.published if name == topic]
            self.questions += effects.asked
        return published

    def train(self) -> None:
        [question] = self.questions
        self.questions = []
        self.harness.answer("train", app.train(question.delivery))

    def test_the_alarm_ends_only_below_a_lower_limit(self) -> None:
        readings = [(celsius, 1.0) for celsius in (80, 91, 89, 91, 86, 84, 89)]
        self.assertEqual(self.send("plant/press/hot", readings), [False, True, False])

    def test_each_minute_has_its_deviations_and_ranks_the_machines(self) -> None:
        for number in range(7):
            self.send("", [(60, number), (64, number)], machine=f"m{number}")
        published = dict(self.harness.advance(120).published)

        self.assertEqual(published["plant/m3/minute"]["celsius"], {"mean": 62, "deviation": 2})
        self.assertEqual(published["plant/roughest"], ["m6", "m5", "m4", "m3", "m2"])

    def test_a_model_finds_a_knock_and_is_trained_again_when_its_file_is_missing(self) -> None:
        usual = [(60 + number % 3, 2 + number % 2 / 10) for number in range(app.BATCH)]
        with_knock = [*usual[1:], (61, 9)]
        self.send("", usual * (app.HISTORY // app.BATCH + 1))
        self.train()
        self.assertEqual(self.send("plant/press/unusual", with_knock), [[[61, 9]]])

        shutil.rmtree(self.models)
        self.assertEqual(self.send("plant/press/unusual", usual), [])
        self.train()
        self.assertEqual(self.send("plant/press/unusual", with_knock), [[[61, 9]]])
        self.assertEqual(len(self.harness.state(app.Machine, "press", "recent")), app.HISTORY)
