"""What an application tells the node about its dataclasses."""

import unittest

from fogfun._application.wiring import _method_keys
from fogfun._checks.schema import declarations

from tests.support import load

SHOP = """from dataclasses import dataclass, field
from datetime import datetime
from fogfun import *
app = App("shop")
@dataclass
class Sale:
    cents: int
    items: list[str] = field(default_factory=list)
    time: datetime = field(default_factory=datetime.now)
class Till(Function, app=app):
    sales: dict[str, Sale] = {}
    @on("till/{id}", message_id="n")
    def sell(self, sale: Sale): ...
"""


class Declarations(unittest.TestCase):
    def test_the_keys_of_a_method_include_the_attributes_of_its_dataclass(self) -> None:
        self.assertEqual(_method_keys(load(SHOP)), {"shop/till/sell": ["cents", "items", "time"]})

    def test_only_a_built_in_factory_declares_a_default(self) -> None:
        sale = declarations(load(SHOP))["dataclasses"]["Sale#0"]
        defaults = {key: attribute["default"] for key, attribute in sale.items()}
        self.assertEqual(defaults, {"cents": None, "items": "[]", "time": None})
