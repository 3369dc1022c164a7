"""Detects jobs that keep enqueuing themselves, directly or through other handlers."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain.identity import to_text
from redrive.tuning.doctor.diagnosis import ProblemGroup
from redrive.tuning.doctor.rules import DoctorFinding, Rule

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


def find_loops(links: Sequence[JobLink]) -> Iterator[ProblemGroup]:
    """Yield each looping handler with the number of its jobs in its longest chain, and the finding."""
    longest_chains: dict[str, tuple[int, int, bytes]] = {}
    for link, job_count, same_count in _repetitions(links):
        if same_count >= SAME_PAYLOAD or job_count >= ANY_PAYLOAD:
            chain = (job_count, same_count, link.job)
            longest_chains[link.handler] = max(chain, longest_chains.get(link.handler, chain))
    for handler, (job_count, same_count, last_job) in sorted(longest_chains.items()):
        payload_text = f"{same_count:,} with the same payload" if same_count > 1 else "with changing payloads"
        evidence = f"re-enqueues itself: a chain of {job_count:,} jobs, {payload_text}, each with a new retry budget"
        finding = DoctorFinding(Rule.ENQUEUE_LOOP, evidence, f"redrive show {to_text('dlv', last_job)}")
        yield ProblemGroup.of(f"handler {handler}", job_count, finding)


def _repetitions(links: Sequence[JobLink]) -> Iterator[tuple[JobLink, int, int]]:
    """Yield each job with the numbers of jobs in its chain that share its handler, and also its payload."""
    job_ids = {link.job for link in links}
    children: dict[bytes | None, list[JobLink]] = defaultdict(list)
    for link in links:
        children[link.parent if link.parent in job_ids else None].append(link)
    handlers, payloads = Counter[str](), Counter[tuple[str, bytes]]()
    stack = [(link, 1) for link in children[None]]  # depth first: 1 enters a job and -1 leaves it
    while stack:
        link, step = stack.pop()
        handlers[link.handler] += step
        payloads[link.handler, link.payload_hash] += step
        if step > 0:
            yield link, handlers[link.handler], payloads[link.handler, link.payload_hash]
            stack += [(link, -1), *((child, 1) for child in children[link.job])]
