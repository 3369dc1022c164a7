"""Detects work that two producers or two schedules enqueue at the same time.

The ledger does not store the producer of a delivery. It does store the producer of each duplicate enqueue, and the key
and payload hash of each delivery. That is enough, because ordinary work does not regularly arrive twice within seconds.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.doctor.rules import APART_US, MANY, TWINS_US, DoctorFinding, Rule, some

_PAIRS: Final = 3


class AcceptedDelivery(NamedTuple):
    """One delivery as it was accepted."""

    seq: int
    at: int
    to: str
    key: str
    payload: str
    """Payload hash, or '' for an empty payload."""


class DuplicateEnqueue(NamedTuple):
    """A destination whose work is enqueued twice."""

    to: str
    deliveries: int
    finding: DoctorFinding


def doubled(
    accepted: Iterable[AcceptedDelivery], repeats: Mapping[int, tuple[int, str]], schedules: Collection[str]
) -> Iterator[DuplicateEnqueue]:
    """Find work enqueued twice. ``repeats`` maps a delivery to the time and producer of its first duplicate."""
    by_destination: dict[str, list[AcceptedDelivery]] = defaultdict(list)
    for one in accepted:
        by_destination[one.to].append(one)
    for to, own in by_destination.items():
        again = [repeats[one.seq][1] for one in own if one.seq in repeats and repeats[one.seq][0] - one.at <= TWINS_US]
        if len(again) >= MANY and _much(len(again), own):
            names = [name for name, _ in Counter(map(_program, again)).most_common()]
            evidence = f"{len(again):,} of {len(own):,} were enqueued twice at once, the second time by {some(names)}"
            yield DuplicateEnqueue(to, len(again), DoctorFinding(Rule.TWO_PRODUCERS, evidence))
        pairs = sorted(_pairs(own))
        if len(pairs) >= _PAIRS and _much(2 * len(pairs), own):
            yield DuplicateEnqueue(to, 2 * len(pairs), _twins(pairs, schedules))


def _much(count: int, own: Sequence[AcceptedDelivery]) -> bool:
    return 10 * count >= 8 * len(own)


def _pairs(own: Iterable[AcceptedDelivery]) -> Iterator[tuple[AcceptedDelivery, AcceptedDelivery]]:
    """Yield pairs of deliveries with equal payloads, accepted seconds apart with no third one nearby."""
    by_payload: dict[str, list[AcceptedDelivery]] = defaultdict(list)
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


def _twins(pairs: Sequence[tuple[AcceptedDelivery, AcceptedDelivery]], schedules: Collection[str]) -> DoctorFinding:
    keys = [one.key for one in pairs[-1]]
    names = sorted({name for name in schedules for key in keys if key.startswith(f"{name}:")})
    if len(names) > 1:
        evidence = f"{len(pairs):,} of its runs were started twice at once, by schedules {' and '.join(names)}"
        return DoctorFinding(Rule.TWO_PRODUCERS, evidence, f"redrive schedule pause {names[-1]} --reason ...")
    evidence = f"{len(pairs):,} times the same payload was enqueued twice at once, under two keys: {some(keys)}"
    return DoctorFinding(Rule.TWO_PRODUCERS, evidence)


def _program(producer: str) -> str:
    """Strip the process ID from a producer name, because it changes on restart."""
    host, _, number = producer.rpartition(":")
    return host if host and number.isdigit() else producer
