"""Tests the rule by which an endurance run fails."""

import unittest

from trend import growth, keeps_rising

RISING = {
    "a leak": [100, 103, 106, 109, 112],
    "a leak with noise": [100, 108, 105, 116, 114],
    "a leak behind a high first value": [150, 105, 110, 115, 120],
    "a leak in steps": [100, 100, 120, 120, 140],
    "a leak that begins late": [100, 100, 100, 120, 140],
    "a leak from nothing": [0, 0, 0, 1, 2],
}
FLAT = {
    "a constant": [100, 100, 100, 100, 100],
    "nothing": [0, 0, 0, 0, 0],
    "a fall": [140, 130, 120, 110, 100],
    "growth within the tolerance": [100, 102, 104, 106, 108],
    "a high last value": [100, 101, 99, 100, 300],
    "a low first value": [30, 100, 99, 101, 100],
    "a sawtooth": [100, 140, 100, 140, 100],
    "a cache that has filled": [60, 80, 100, 101, 101],
}


class TrendTest(unittest.TestCase):
    def test_growth_is_relative_to_the_median(self) -> None:
        self.assertAlmostEqual(growth([80, 90, 100, 110, 120]), 0.4)

    def test_only_lasting_growth_fails(self) -> None:
        for name, values in (RISING | FLAT).items():
            with self.subTest(name):
                self.assertEqual(keeps_rising(values, 0.1), name in RISING)


if __name__ == "__main__":
    unittest.main()
