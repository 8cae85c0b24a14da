"""Gives each test a namespace on the node that tests/clients/python.sh has started."""

import os
import secrets
import signal
import time
import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import flotilla

PATIENCE = 60


@contextmanager
def paused_node() -> Iterator[None]:
    pid = int(os.environ["NODE_PID"])
    os.kill(pid, signal.SIGSTOP)
    try:
        while "(stopped)" not in Path(f"/proc/{pid}/status").read_text():
            time.sleep(0.01)
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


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
