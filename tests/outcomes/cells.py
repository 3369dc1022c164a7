"""The cells of the crossed test: each harm, with each state that was there first, for each source of work."""

import itertools
import random
from typing import NamedTuple

STATES = (
    "nothing",
    "open alert",
    "small surge",
    "expected mark",
    "old dead letter",
    "pause",
    "ceiling",
    "receiver down",
)
FAILURES = ("new cause", "outage", "partial surge", "tenant outage", "beside a surge", "returning cause")
"""The harms in which jobs fail. In the others, work stops without failing."""
HOLDS = ("forgotten pause", "rate limit")
HARMS = (*FAILURES, "full ceiling", *HOLDS, "stalled replay", "dropped run")
SOURCES = ("task", "service", "schedule", "broker")
INAPPLICABLE = {
    ("full ceiling", "broker"): "a broker's due messages wait in the broker, where redrive's limits do not apply",
    ("rate limit", "broker"): "a broker's due messages wait in the broker, where redrive's limits do not apply",
    ("forgotten pause", "broker"): "a broker's due messages wait in the broker, where redrive's pauses do not apply",
    ("stalled replay", "broker"): "a broker's consumer cannot ask redrive to wait",
    ("dropped run", "task"): "only a schedule has runs",
    ("dropped run", "service"): "only a schedule has runs",
    ("dropped run", "broker"): "only a schedule has runs",
}
"""The reason that a harm cannot happen to a source, in any state."""
_SEEDS_PER_STATE = 12
_EXCLUSIVE_HARMS = ("full ceiling", "dropped run")
"""The deploys that drop a run would stop the jobs that fill a ceiling, so a seed has at most one of these."""


class Cell(NamedTuple):
    harm: str
    state: str
    source: str

    def __str__(self):
        return f"{self.harm} of a {self.source}, after: {self.state}"


def cells_of(seed):
    """Return three or four cells with the same state. Seeds 0 to 95 have every cell, as has each later block of 96."""
    turn, state_number = divmod(seed, len(STATES))
    block, turn = divmod(turn, _SEEDS_PER_STATE)
    state = STATES[state_number]
    pairs = [pair for pair in itertools.product(HARMS, SOURCES) if pair not in INAPPLICABLE]
    random.Random(f"cells {block} {state}").shuffle(pairs)
    pairs.sort(key=lambda pair: pair[0] in _EXCLUSIVE_HARMS)  # neighbours go to different seeds
    return [Cell(harm, state, source) for harm, source in pairs[turn::_SEEDS_PER_STATE]]
