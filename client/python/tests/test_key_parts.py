"""Compares flotilla.keys with the vectors that the tests in Lua and C use too."""

import ast
import itertools
import math
import random
import struct
import unittest
from pathlib import Path

from flotilla import keys

LINES = (Path(__file__).parents[3] / "spec/keys_vectors.txt").read_text("utf-8").splitlines()
VECTORS = [line.split(maxsplit=2) for line in LINES if not line.startswith("#")]


def part_of(kind: str, text: str) -> keys.Part:
    if kind == "string":
        latin: str = ast.literal_eval(text.encode().decode("latin-1"))
        return latin.encode("latin-1")
    if kind == "boolean":
        return text == "true"
    return int(text) if text.lstrip("-").isdigit() else float(text)


PARTS = [(bytes.fromhex(key), part_of(kind, text[1:-1]))
         for key, kind, text in VECTORS if kind != "invalid"]


class KeyParts(unittest.TestCase):
    def test_vectors(self) -> None:
        self.assertGreater(len(PARTS), 80)
        for (key, part), (other_key, other) in itertools.product(PARTS, PARTS):
            self.assertEqual(keys.encode(part, other), key + other_key)
            self.assertEqual(keys.decode(key + other_key), (part, other))
        for key_hex, kind, text in VECTORS:
            if kind == "invalid":
                self.assertRaises(ValueError, keys.decode, bytes.fromhex(key_hex))
            elif kind == "number":
                x = float(text[1:-1])
                self.assertEqual(keys.encode(x).hex(), key_hex)
                if x.is_integer():
                    self.assertEqual(keys.encode(int(x)).hex(), key_hex)

    def test_types(self) -> None:
        self.assertEqual(repr(keys.decode(keys.encode(1.0, -0.0, True, "é"), text=True)),
                         "(1, 0, True, 'é')")
        self.assertEqual(keys.encode(-0.0), keys.encode(0))
        self.assertEqual(keys.bounds("a", 1), (b"\xb0a\0\1\xa1\1\0", b"\xb0a\0\1\xa1\1\0\xff"))
        for wrong in math.nan, 2**64 + 1, -2**63 - 1, 2**1024:
            self.assertRaisesRegex(ValueError, "part 2", keys.encode, "a", wrong)
        for other in None, ("a", 1):
            self.assertRaisesRegex(TypeError, "part 1", keys.encode, other)

    def test_integers_sort_among_fractions(self) -> None:
        draw = random.Random(1)
        numbers: list[float] = []
        for _ in range(3000):
            whole = draw.randrange(-2**63, 2**64) >> draw.randrange(64)
            numbers += [whole, float(whole), math.nextafter(whole, 0), whole + draw.random(),
                        struct.unpack("d", draw.randbytes(8))[0]]
        numbers = sorted(x for x in numbers if not math.isnan(x))
        in_order = sorted(map(keys.encode, numbers))
        self.assertEqual([keys.decode(key)[0] for key in in_order], numbers)

    def test_damaged_keys(self) -> None:
        draw = random.Random(1)
        for _ in range(10000):
            key = bytearray(draw.choice(PARTS)[0] + draw.choice(PARTS)[0])
            key[draw.randrange(len(key))] = draw.choice([0, 1, 255, draw.randrange(256)])
            try:
                parts = keys.decode(key)
            except ValueError as error:
                self.assertIn("no key that encode() makes", str(error))
            else:
                self.assertEqual(keys.encode(*parts), key)
