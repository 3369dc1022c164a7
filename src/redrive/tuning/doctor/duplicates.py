"""Detects work that two producers or two schedules enqueue at the same time.

The ledger does not store the producer of a delivery. It does store the producer of each duplicate enqueue, and the key
and payload hash of each delivery. That is enough, because ordinary work does not regularly arrive twice within seconds.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.tuning.doctor.diagnosis import ProblemGroup
from redrive.tuning.doctor.rules import MIN_DELIVERIES, TWINS_US, DoctorFinding, Rule, find_twins, join_truncated

_MIN_PAIRS: Final = 3


class AcceptedDelivery(NamedTuple):
    """One delivery as it was accepted."""

    seq: int
    at: int
    to: str
    key: str
    payload: str
    """Payload hash, or '' for an empty payload."""


def find_duplicates(
    accepted: Iterable[AcceptedDelivery], repeats: Mapping[int, tuple[int, str]], schedules: Collection[str]
) -> Iterator[ProblemGroup]:
    """Find work enqueued twice. ``repeats`` maps a delivery to the time and producer of its first duplicate."""
    by_destination: dict[str, list[AcceptedDelivery]] = defaultdict(list)
    for job in accepted:
        by_destination[job.to].append(job)
    for destination, jobs in by_destination.items():
        second_producers = [
            repeats[job.seq][1] for job in jobs if job.seq in repeats and repeats[job.seq][0] - job.at <= TWINS_US
        ]
        if len(second_producers) >= MIN_DELIVERIES and _is_large_majority(len(second_producers), jobs):
            names = [name for name, _ in Counter(map(_strip_pid, second_producers)).most_common()]
            evidence = (
                f"{len(second_producers):,} of {len(jobs):,} were enqueued twice at once, "
                f"the second time by {join_truncated(names)}"
            )
            yield ProblemGroup.of(destination, len(second_producers), DoctorFinding(Rule.TWO_PRODUCERS, evidence))
        pairs = sorted(_duplicate_pairs(jobs))
        if len(pairs) >= _MIN_PAIRS and _is_large_majority(2 * len(pairs), jobs):
            yield ProblemGroup.of(destination, 2 * len(pairs), _duplicate_finding(pairs, schedules))


def _is_large_majority(count: int, jobs: Sequence[AcceptedDelivery]) -> bool:
    return 10 * count >= 8 * len(jobs)


def _duplicate_pairs(jobs: Iterable[AcceptedDelivery]) -> Iterator[tuple[AcceptedDelivery, AcceptedDelivery]]:
    """Yield pairs of deliveries with equal payloads, accepted seconds apart with no third one nearby."""
    by_payload: dict[str, list[AcceptedDelivery]] = defaultdict(list)
    for job in jobs:
        if job.payload:
            by_payload[job.payload].append(job)
    for runs in by_payload.values():
        yield from find_twins(sorted(runs, key=lambda job: (job.at, job.seq)))


def _duplicate_finding(
    pairs: Sequence[tuple[AcceptedDelivery, AcceptedDelivery]], schedules: Collection[str]
) -> DoctorFinding:
    """Describe pairs of jobs enqueued twice at once, naming the schedules if the keys identify several."""
    keys = [job.key for job in pairs[-1]]
    names = sorted({name for name in schedules for key in keys if key.startswith(f"{name}:")})
    if len(names) > 1:
        evidence = f"{len(pairs):,} of its runs were started twice at once, by schedules {' and '.join(names)}"
        return DoctorFinding(Rule.TWO_PRODUCERS, evidence, f"redrive schedule pause {names[-1]} --reason ...")
    evidence = (
        f"{len(pairs):,} times the same payload was enqueued twice at once, under two keys: {join_truncated(keys)}"
    )
    return DoctorFinding(Rule.TWO_PRODUCERS, evidence)


def _strip_pid(producer: str) -> str:
    """Strip the process ID from a producer name, because it changes on restart."""
    host, _, pid = producer.rpartition(":")
    return host if host and pid.isdigit() else producer
