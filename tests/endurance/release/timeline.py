"""What a writer has done when, to judge the restore of any point in time."""

import bisect
import math
import time
from typing import Generic, TypeVar

from waiting import require

ACCURACY_SECONDS = 0.5  # hlc.max_offset_ms: docs/reference/moments.md
Change = TypeVar("Change")


class Timeline(Generic[Change]):
    """The changes of one writer, which begins each after the last was acknowledged."""

    def __init__(self) -> None:
        self.changes: list[Change] = []
        self.began: list[float] = []
        self.acknowledged: list[float] = []

    def add(self, change: Change, began: float) -> None:
        self.changes.append(change)
        self.began.append(began)
        self.acknowledged.append(time.time())

    def first(self, count: int, moment: float = math.inf) -> list[Change]:
        """Fails unless a restore of the moment may have exactly `count` changes."""
        least = bisect.bisect(self.acknowledged, moment - ACCURACY_SECONDS)
        most = bisect.bisect(self.began, moment + ACCURACY_SECONDS)
        require(least <= count <= most, f"{count} changes are there, not {least} to {most}")
        return self.changes[:count]
