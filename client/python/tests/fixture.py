"""Gives each test a namespace on the node that tests/python.sh has started."""

import secrets
import time
import unittest
from collections.abc import Callable

import flotilla

PATIENCE = 60


class Case(unittest.TestCase):
    mode = "txn"

    def setUp(self) -> None:
        self.name = "test-" + secrets.token_hex(8)
        self.db = flotilla.connect(timeout=PATIENCE).create_namespace(self.name, self.mode)
        self.addCleanup(self.db.close)

    def until(self, condition: Callable[[], object]) -> None:
        end = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), end)
            time.sleep(0.02)
