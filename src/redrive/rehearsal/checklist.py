"""The rehearsal's checklist, and the loop that runs it."""

import contextlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from redrive.app import Redrive
from redrive.ledger.tables.location import require_original
from redrive.rehearsal import deliveries, mechanism, observability
from redrive.rehearsal.guards import deferred_signals, locked
from redrive.rehearsal.leftovers import clean_up
from redrive.rehearsal.outage import OutageDrill
from redrive.rehearsal.report import RehearsalReport, RehearsalResult, RehearsalStatus, evaluate
from redrive.rehearsal.rig import RehearsalHarness
from redrive.worker.queues.url import redacted


class ChecklistItem(NamedTuple):
    """A line of the checklist. It is skipped unless the check named by ``needs`` has passed."""

    name: str
    title: str
    run: Callable[[], Iterable[str]]
    needs: str | None = "delivery"


def _checks(rig: RehearsalHarness) -> list[ChecklistItem]:
    outage = OutageDrill(rig)
    return [
        ChecklistItem("ledger", "No earlier rehearsal is left open", partial(clean_up, rig.app, rig.reason), None),
        ChecklistItem("mechanism", "The worker mechanism is available", partial(mechanism.check, rig), None),
        ChecklistItem("delivery", "A signed webhook is delivered", partial(deliveries.delivery, rig), "ledger"),
        ChecklistItem("retry", "A retryable failure is retried after a delay, with the same ID", outage.retry),
        ChecklistItem("dead_letter", "An exhausted retry budget creates a dead letter", outage.dead_letter, "retry"),
        ChecklistItem(
            "correction", "The replay preview finds the corrected destination", outage.correction, "dead_letter"
        ),
        ChecklistItem("approval", "The replay follows your approval rules", outage.approval, "correction"),
        ChecklistItem("halt", "The replay halts and resumes while another tenant continues", outage.halt, "approval"),
        ChecklistItem("replay", "The replay is rate limited and takes effect exactly once", outage.replay, "halt"),
        ChecklistItem("rejection", "A permanent rejection is never sent again", partial(deliveries.rejection, rig)),
        ChecklistItem(
            "lost_response", "A lost response causes no second effect", partial(deliveries.lost_response, rig)
        ),
        ChecklistItem(
            "competition", "Two competing workers send a delivery once", partial(deliveries.competition, rig)
        ),
        ChecklistItem("metrics", "Metrics are labelled by destination", partial(observability.metrics, rig)),
        ChecklistItem(
            "killed_worker", "A worker killed mid-attempt loses nothing", partial(deliveries.killed_worker, rig)
        ),
        ChecklistItem("logs", "No planted secret appears in the logs", partial(observability.logs, rig)),
    ]


def rehearse(
    app: Redrive, user: str, show: Callable[[RehearsalResult], None], note: Callable[[str], None]
) -> RehearsalReport:
    """Run every check and clean up. Call this in the main thread.

    Args:
        app: Supplies the ledger, mechanism and replay rules. Its handlers, schedules and queues are not used.
        user: Name to include in the reason of each audit entry.
        show: Called with each result as soon as it is known.
        note: Called with progress messages.

    Raises:
        Conflict: Another rehearsal is running on the ledger.
        KeyboardInterrupt: A signal stopped the rehearsal. The cleanup has run.
    """
    require_original(app.ledger)
    subject = {"mechanism": redacted(app.mechanism), "ledger": app.ledger.where, "environment": app.environment}
    reason = f"rehearsal run by {user}"
    results: dict[str, RehearsalResult] = {}

    def run(check: ChecklistItem) -> None:
        if check.needs is None or results[check.needs].status is RehearsalStatus.PASSED:
            result = evaluate(check.name, check.title, check.run)
        else:
            result = RehearsalResult(
                check.name, check.title, RehearsalStatus.SKIPPED, problem=f"the {check.needs} check did not pass"
            )
        results[check.name] = result
        show(result)

    with deferred_signals() as sleep, locked(app.ledger, sleep, note):
        try:
            with contextlib.closing(RehearsalHarness(app, reason, sleep)) as rig:
                for check in _checks(rig):
                    sleep(0)
                    rig.receiver.may_respond.set()  # a failed check may have left a request unanswered
                    run(check)
        finally:
            run(ChecklistItem("cleanup", "The rehearsal leaves nothing open", partial(clean_up, app, reason), None))
    return RehearsalReport(subject, list(results.values()))
