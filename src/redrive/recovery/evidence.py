"""Pre-flight checks that search the ledger for evidence that the cause of a failure was fixed."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from redrive.domain.handlers import QUEUE_PREFIX
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import span, utc
from redrive.ledger.tx import Tx

RESTARTED: Final = "restarted"
"""Name of the weakest check: a worker restarted, possibly with newer code."""
ORIGIN_DEPTH: Final = "origin_depth"
"""Name of the check for a backlog in the origin queue of imported messages. It is never evidence of a fix."""


@dataclass(frozen=True, slots=True)
class PreflightResult(Record):
    """The result of one pre-flight check for a replay."""

    name: str
    ok: bool
    text: str
    destination: str = ""
    """Destination checked, named as in ``PlanPreview.destinations``."""


class FailureBaseline(NamedTuple):
    """The baseline for detecting changes since a destination's deliveries failed. Plans store it as JSON."""

    destination: str
    name: str
    """Display name, as in ``PlanPreview.destinations``."""
    newest_at: int
    """Creation time of the newest dead letter."""
    failed_in: Mapping[str, Sequence[str | None]]
    """For each handler, the application versions in which its deliveries last failed."""


def evidence(tx: Tx, now: int, died: Iterable[FailureBaseline]) -> Iterator[PreflightResult]:
    """Yield each destination's changes, tests and deployments since its newest dead letter."""
    workers = [worker for worker in fleet.workers(tx, now) if not worker.silent]
    queues = foreign_letters.queues(tx)
    for destination, name, since, failed_in in died:
        if destination in queues and set(failed_in) == {QUEUE_PREFIX + destination}:
            yield _origin_depth(queues[destination], name)  # our own deployments do not change the queue's consumer
            continue
        registered = registry.find(tx, destination) is not None
        # Use the audit log, not the update time, because disabling and re-enabling a destination fixes nothing.
        changes = tx.rows(sql("audit_newest"), (destination, "destination.change", since))
        tested = registry.last_test(tx, destination, since)
        if registered and changes:
            changed_at = changes[0][0]
            text = f"destination {name} was changed at {utc(changed_at)}"
            yield PreflightResult("changed", tested is None or tested.works or changed_at > tested.at, text, name)
        if tested is not None:
            ended = "succeeded" if tested.works else "failed"
            yield PreflightResult("tested", tested.works, f"a test of {name} at {utc(tested.at)} {ended}", name)
        if not registered:
            found = [_newer_code(workers, handler, since, then) for handler, then in failed_in.items()]
            ok = all(one is not None and one.ok for one in found)
            yield from (replace(one, ok=ok, destination=name) for one in found if one is not None)


def without_change(destinations: Iterable[str], found: Iterable[PreflightResult], *, restart_counts: bool) -> list[str]:
    """Return the destinations with no evidence of a change.

    A worker restart counts only if ``restart_counts`` is true, because routine restarts fix nothing.
    """
    found = [one for one in found if one.name != ORIGIN_DEPTH]
    shown = {one.destination for one in found if one.ok and (restart_counts or one.name != RESTARTED)}
    return sorted(set(destinations) - shown)


def unmended(tx: Tx, now: int, view: RedriveView) -> list[str]:
    """Return a replay's destinations that have not changed since their newest dead letter.

    If the replay halted automatically, only changes after the halt count, since earlier ones evidently did not help.
    """
    halted_at = view.decided_at or 0 if view.decided_by == "redrive" else 0
    died = [FailureBaseline(*one) for one in view.shown.get("died", ())]
    since = [one._replace(newest_at=max(one.newest_at, halted_at)) for one in died]
    return without_change(view.shown.get("destinations", ()), evidence(tx, now, since), restart_counts=False)


def _origin_depth(queue: foreign_letters.ImportedQueue, name: str) -> PreflightResult:
    """Report an origin queue's backlog, behind which a replayed message could outwait its watch."""
    waiting = "an unknown number of" if queue.depth is None else f"{queue.depth:,}"
    text = (
        f"queue {name} had {waiting} waiting messages at {utc(queue.checked_at)}; "
        f"a failure is detected only within {span(queue.watch_us)} of publishing"
    )
    return PreflightResult(ORIGIN_DEPTH, queue.depth == 0, text, name)


def _newer_code(
    workers: Iterable[ListedWorker], handler: str, since: int, failed_in: Collection[str | None]
) -> PreflightResult | None:
    """Check whether a handler now runs in a different application version from those in which it failed.

    If workers report no version, look for a worker started after ``since``. Return None if there is no evidence.
    """
    knowing = [worker for worker in workers if handler in dict(worker.routes)]
    now, then = {worker.app_version for worker in knowing}, set(failed_in)
    if now and then and None not in now | then:
        failed = ", ".join(sorted(map(str, then)))
        if now & then:
            return PreflightResult("deployed", False, f"{handler} still runs in a version in which it failed: {failed}")
        runs = ", ".join(sorted(map(str, now)))
        return PreflightResult("deployed", True, f"{handler} now runs in version {runs}; it failed in {failed}")
    started = max((worker.started_at for worker in knowing), default=0)
    if started <= since:
        return None
    text = f"a worker that executes {handler} started at {utc(started)}, possibly with newer code"
    return PreflightResult(RESTARTED, True, text)
