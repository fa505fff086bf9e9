"""Judges the rates of a campaign, such as its share of inconclusive runs."""

import math
from collections.abc import Iterable

from ledger import Counts

# A rate that is exactly at its limit fails one look in a hundred, and a lower one far fewer.
CONFIDENCE = 0.99


def add_up(runs: Iterable[Counts]) -> Counts:
    total: Counts = {}
    for counts in runs:
        for name, (events, tries) in counts.items():
            earlier_events, earlier_tries = total.get(name, [0, 0])
            total[name] = [earlier_events + events, earlier_tries + tries]
    return total


def is_over(events: int, tries: int, limit: float) -> bool:
    """Whether the one-sided Clopper-Pearson bound of the rate is above the limit."""
    if limit == 0:
        return events > 0
    chance_of_fewer = 0.0
    for count in range(events):
        ways = math.lgamma(tries + 1) - math.lgamma(count + 1) - math.lgamma(tries - count + 1)
        chance_of_fewer += math.exp(ways + count * math.log(limit) + (tries - count) * math.log1p(-limit))
    return chance_of_fewer > CONFIDENCE


def find_excess(total: Counts, limits: dict[str, float]) -> str | None:
    for name, limit in limits.items():
        events, tries = total[name]
        if is_over(events, tries, limit):
            return f"{name}: {events} of {tries} is over {limit:.0%}, with {CONFIDENCE:.0%} confidence"
    return None
