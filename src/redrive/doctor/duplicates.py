"""Work that comes twice at once on a ledger, as where two producers or two schedulers each take it for theirs.

A ledger keeps no producer with what it accepts. It keeps who enqueued the same work once more, and under which keys
equal payloads came; that is enough, since ordinary work does neither again and again within seconds.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.doctor.rules import APART_US, MANY, TWINS_US, Finding, Rule, some

_PAIRS: Final = 3


class Accepted(NamedTuple):
    """One delivery as it was accepted."""

    seq: int
    at: int
    to: str
    key: str
    payload: str
    """Equal for equal payloads; '' for one that says nothing."""


class Doubled(NamedTuple):
    """What goes to one destination and comes twice."""

    to: str
    deliveries: int
    finding: Finding


def doubled(
    accepted: Iterable[Accepted], repeats: Mapping[int, tuple[int, str]], schedules: Collection[str]
) -> Iterator[Doubled]:
    """What comes twice. ``repeats`` say when, and by whom, a delivery was first enqueued again."""
    by_destination: dict[str, list[Accepted]] = defaultdict(list)
    for one in accepted:
        by_destination[one.to].append(one)
    for to, own in by_destination.items():
        again = [repeats[one.seq][1] for one in own if one.seq in repeats and repeats[one.seq][0] - one.at <= TWINS_US]
        if len(again) >= MANY and _much(len(again), own):
            names = [name for name, _ in Counter(map(_program, again)).most_common()]
            evidence = f"{len(again):,} of {len(own):,} were enqueued twice at once, the second time by {some(names)}"
            yield Doubled(to, len(again), Finding(Rule.TWO_PRODUCERS, evidence))
        pairs = sorted(_pairs(own))
        if len(pairs) >= _PAIRS and _much(2 * len(pairs), own):
            yield Doubled(to, 2 * len(pairs), _twins(pairs, schedules))


def _much(count: int, own: Sequence[Accepted]) -> bool:
    return 10 * count >= 8 * len(own)


def _pairs(own: Iterable[Accepted]) -> Iterator[tuple[Accepted, Accepted]]:
    """Two with equal payloads within seconds, and no third near them."""
    by_payload: dict[str, list[Accepted]] = defaultdict(list)
    for one in own:
        if one.payload:
            by_payload[one.payload].append(one)
    for runs in by_payload.values():
        runs.sort(key=lambda one: (one.at, one.seq))
        for number, (one, two) in enumerate(itertools.pairwise(runs)):
            alone = number == 0 or one.at - runs[number - 1].at >= APART_US
            last = number + 2 == len(runs) or runs[number + 2].at - two.at >= APART_US
            if two.at - one.at <= TWINS_US and alone and last:
                yield one, two


def _twins(pairs: Sequence[tuple[Accepted, Accepted]], schedules: Collection[str]) -> Finding:
    keys = [one.key for one in pairs[-1]]
    names = sorted({name for name in schedules for key in keys if key.startswith(f"{name}:")})
    if len(names) > 1:
        evidence = f"{len(pairs):,} of its runs were started twice at once, by schedules {' and '.join(names)}"
        return Finding(Rule.TWO_PRODUCERS, evidence, f"redrive schedule pause {names[-1]} --reason ...")
    evidence = f"{len(pairs):,} times the same payload came twice at once, under two keys: {some(keys)}"
    return Finding(Rule.TWO_PRODUCERS, evidence)


def _program(producer: str) -> str:
    """A process by its host, since its number changes."""
    host, _, number = producer.rpartition(":")
    return host if host and number.isdigit() else producer
