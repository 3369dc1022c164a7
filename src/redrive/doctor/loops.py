"""Detects jobs that keep enqueuing themselves, directly or through other handlers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.doctor.rules import DoctorFinding, Rule
from redrive.domain.identity import to_text

SAME_PAYLOAD: Final = 5
"""Number of jobs with one handler and payload that make a chain a loop."""
ANY_PAYLOAD: Final = 50
"""The same for changing payloads, which may hold a retry counter but may also be pages of a finite task."""


class JobLink(NamedTuple):
    """A job and the job that enqueued it."""

    job: bytes
    parent: bytes | None
    handler: str
    payload_hash: bytes


def loops(links: Sequence[JobLink]) -> Iterator[tuple[str, int, DoctorFinding]]:
    """Yield each looping handler with the number of its jobs in its longest chain, and the finding."""
    longest: dict[str, tuple[int, int, bytes]] = {}
    for link, jobs, same in _repetitions(links):
        if same >= SAME_PAYLOAD or jobs >= ANY_PAYLOAD:
            found = (jobs, same, link.job)
            longest[link.handler] = max(found, longest.get(link.handler, found))
    for handler, (jobs, same, last) in sorted(longest.items()):
        payloads = f"{same:,} with the same payload" if same > 1 else "with changing payloads"
        evidence = f"re-enqueues itself: a chain of {jobs:,} jobs, {payloads}, each with a new retry budget"
        yield handler, jobs, DoctorFinding(Rule.ENQUEUE_LOOP, evidence, f"redrive timeline {to_text('dlv', last)}")


def _repetitions(links: Sequence[JobLink]) -> Iterator[tuple[JobLink, int, int]]:
    """Yield each job with the numbers of jobs in its chain that share its handler, and also its payload."""
    known = {link.job for link in links}
    children: dict[bytes | None, list[JobLink]] = defaultdict(list)
    for link in links:
        children[link.parent if link.parent in known else None].append(link)
    handlers, payloads = Counter[str](), Counter[tuple[str, bytes]]()
    stack = [(link, 1) for link in children[None]]  # depth first: 1 enters a job and -1 leaves it
    while stack:
        link, step = stack.pop()
        handlers[link.handler] += step
        payloads[link.handler, link.payload_hash] += step
        if step > 0:
            yield link, handlers[link.handler], payloads[link.handler, link.payload_hash]
            stack += [(link, -1), *((child, 1) for child in children[link.job])]
