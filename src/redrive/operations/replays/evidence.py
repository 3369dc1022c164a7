"""Pre-flight checks that search the ledger for evidence that the cause of a failure was fixed."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.ports import ISOLATED_SUFFIX
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.tables import destinations, foreign_letters
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

RESTARTED: Final = "restarted"
"""Name of the weakest check: a worker restarted, possibly with newer code."""
ORIGIN_DEPTH: Final = "origin_depth"
"""Name of the check for a backlog in the origin queue of imported messages. It is never evidence of a fix."""
CELERY_SENDER: Final = "celery_sender"
"""Name of the check that fails while no worker can send captured Celery tasks."""
_NO_CELERY_SENDER: Final = (
    "no running worker can send Celery tasks; "
    "run redrive worker --app MODULE:ATTR, with the module that calls capture()"
)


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


def collect_evidence(tx: Tx, now: int, died: Iterable[FailureBaseline]) -> Iterator[PreflightResult]:
    """Yield each destination's changes, tests and deployments since its newest dead letter."""
    # An isolated process starts on demand, so its start is no sign of a deployment.
    workers = [
        worker for worker in fleet.list_workers(tx, now) if not (worker.silent or worker.name.endswith(ISOLATED_SUFFIX))
    ]
    queues = foreign_letters.queues(tx)
    for destination, name, since, failed_in in died:
        if destination in queues and set(failed_in) == {QUEUE_PREFIX + destination}:
            if queues[destination].source != foreign_letters.CAPTURED:
                yield _origin_depth(queues[destination], name)  # our own deployments do not change the queue's consumer
            elif not any(QUEUE_PREFIX + destination in dict(worker.routes) for worker in workers):
                yield PreflightResult(CELERY_SENDER, False, _NO_CELERY_SENDER, name)
            continue
        is_registered = destinations.find(tx, destination) is not None
        # Use the audit log, not the update time, because disabling and re-enabling a destination fixes nothing.
        changes = tx.rows(sql("audit_newest"), (destination, "destination.change", since))
        last_test = destinations.last_test(tx, destination, since)
        if is_registered and changes:
            changed_at = changes[0][0]
            text = f"destination {name} was changed at {format_utc(changed_at)}"
            yield PreflightResult(
                "changed", last_test is None or last_test.works or changed_at > last_test.at, text, name
            )
        if last_test is not None:
            result_text = "succeeded" if last_test.works else "failed"
            yield PreflightResult(
                "tested", last_test.works, f"a test of {name} at {format_utc(last_test.at)} {result_text}", name
            )
        if not is_registered:
            checks = [
                _check_deployment(workers, handler, since, failed_versions)
                for handler, failed_versions in failed_in.items()
            ]
            ok = all(check is not None and check.ok for check in checks)
            yield from (replace(check, ok=ok, destination=name) for check in checks if check is not None)


def without_change(destinations: Iterable[str], found: Iterable[PreflightResult], *, restart_counts: bool) -> list[str]:
    """Return the destinations with no evidence of a change.

    A worker restart counts only if ``restart_counts`` is true, because routine restarts fix nothing.
    """
    checks = [check for check in found if check.name != ORIGIN_DEPTH]
    changed = {check.destination for check in checks if check.ok and (restart_counts or check.name != RESTARTED)}
    return sorted(set(destinations) - changed)


def unchanged_destinations(tx: Tx, now: int, view: ReplayView) -> list[str]:
    """Return a replay's destinations that have not changed since their newest dead letter.

    If the replay halted automatically, only changes after the halt count, since earlier ones evidently did not help.
    """
    halted_at = view.decided_at or 0 if view.decided_by == "redrive" else 0
    failures = [FailureBaseline(*row) for row in view.shown.get("died", ())]
    adjusted_failures = [failure._replace(newest_at=max(failure.newest_at, halted_at)) for failure in failures]
    return without_change(
        view.shown.get("destinations", ()), collect_evidence(tx, now, adjusted_failures), restart_counts=False
    )


def _origin_depth(queue: foreign_letters.ImportedQueue, name: str) -> PreflightResult:
    """Report an origin queue's backlog, behind which a replayed message must wait."""
    waiting = "an unknown number of" if queue.depth is None else f"{queue.depth:,}"
    text = (
        f"queue {name} had {waiting} waiting messages at {format_utc(queue.checked_at)}; "
        "the replay waits for the queue's consumer to reach its messages"
    )
    return PreflightResult(ORIGIN_DEPTH, queue.depth == 0, text, name)


def _check_deployment(
    workers: Iterable[ListedWorker], handler: str, since: int, failed_in: Collection[str | None]
) -> PreflightResult | None:
    """Check whether a handler now runs in a different application version from those in which it failed.

    If workers report no version, look for a worker started after ``since``. Return None if there is no evidence.
    """
    handler_workers = [worker for worker in workers if handler in dict(worker.routes)]
    running_versions, failed_versions = {worker.app_version for worker in handler_workers}, set(failed_in)
    if running_versions and failed_versions and None not in running_versions | failed_versions:
        failed_text = ", ".join(sorted(map(str, failed_versions)))
        if running_versions & failed_versions:
            return PreflightResult(
                "deployed", False, f"handler {handler} still runs in a version in which it failed: {failed_text}"
            )
        running_text = ", ".join(sorted(map(str, running_versions)))
        return PreflightResult(
            "deployed", True, f"handler {handler} now runs in version {running_text}; it failed in {failed_text}"
        )
    started = max((worker.started_at for worker in handler_workers), default=0)
    if started <= since:
        return None
    text = f"a worker that executes {handler} started at {format_utc(started)}, possibly with newer code"
    return PreflightResult(RESTARTED, True, text)
