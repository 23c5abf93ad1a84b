"""Tests functions without a node: the harness keeps their states and returns what they send.

from fogfun.testing import Harness

harness = Harness(app)
effects = harness.publish("door/front", "open")
assert effects.published == [("report/front", 1)]
"""

from ._effects import Effects
from ._harness import Harness
from ._routing import Published

__all__ = ["Effects", "Harness", "Published"]
