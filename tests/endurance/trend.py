"""Decides whether a noisy figure keeps rising."""

from collections.abc import Sequence
from itertools import combinations
from statistics import median


def slope(values: Sequence[float]) -> float:
    """The median slope between any two values (Theil-Sen), which an outlier hardly moves."""
    return median((b - a) / (j - i) for (i, a), (j, b) in combinations(enumerate(values), 2))


def growth(values: Sequence[float]) -> float:
    """How much the trend rises from the first value to the last, as a share of the median."""
    return slope(values) * (len(values) - 1) / (median(values) or 1)


def keeps_rising(values: Sequence[float], tolerance: float) -> bool:
    """True if the growth exceeds the tolerance, and has not levelled off.

    It has levelled off if the later half of the values rises at less than half the tolerated rate.
    """
    return growth(values) > tolerance and growth(values[len(values) // 2:]) > tolerance / 4
