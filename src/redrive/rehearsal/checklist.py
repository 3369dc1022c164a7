"""The rehearsal's checklist, and the loop that runs it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from redrive.app import Redrive
from redrive.queues.url import redacted
from redrive.rehearsal import deliveries, mechanism, observability
from redrive.rehearsal.guards import deferred_signals, locked
from redrive.rehearsal.leftovers import clean_up
from redrive.rehearsal.outage import Outage
from redrive.rehearsal.report import Report, Result, Status, evaluate
from redrive.rehearsal.rig import Rig


class Check(NamedTuple):
    """A line of the checklist. It is skipped unless the check named by ``needs`` has passed."""

    name: str
    title: str
    run: Callable[[], Iterable[str]]
    needs: str | None = "delivery"


def _checks(rig: Rig) -> list[Check]:
    outage = Outage(rig)
    return [
        Check("ledger", "No earlier rehearsal is left open", partial(clean_up, rig.app, rig.reason), None),
        Check("mechanism", "The worker mechanism is available", partial(mechanism.check, rig), None),
        Check("delivery", "A signed webhook is delivered", partial(deliveries.delivery, rig), "ledger"),
        Check("retry", "A retryable failure is retried after a delay, with the same ID", outage.retry),
        Check("dead_letter", "An exhausted retry budget creates a dead letter", outage.dead_letter, "retry"),
        Check("correction", "The replay preview finds the corrected destination", outage.correction, "dead_letter"),
        Check("approval", "The replay follows your approval rules", outage.approval, "correction"),
        Check("halt", "The replay halts and resumes while another tenant continues", outage.halt, "approval"),
        Check("replay", "The replay is rate limited and takes effect exactly once", outage.replay, "halt"),
        Check("rejection", "A permanent rejection is never sent again", partial(deliveries.rejection, rig)),
        Check("lost_response", "A lost response causes no second effect", partial(deliveries.lost_response, rig)),
        Check("competition", "Two competing workers send a delivery once", partial(deliveries.competition, rig)),
        Check("metrics", "Metrics are labelled by destination", partial(observability.metrics, rig)),
        Check("killed_worker", "A worker killed mid-attempt loses nothing", partial(deliveries.killed_worker, rig)),
        Check("logs", "No planted secret appears in the logs", partial(observability.logs, rig)),
    ]


def rehearse(app: Redrive, user: str, show: Callable[[Result], None], note: Callable[[str], None]) -> Report:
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
    subject = {"mechanism": redacted(app.mechanism), "ledger": app.ledger.where, "environment": app.environment}
    reason = f"rehearsal run by {user}"
    results: dict[str, Result] = {}

    def run(check: Check) -> None:
        if check.needs is None or results[check.needs].status is Status.PASSED:
            result = evaluate(check.name, check.title, check.run)
        else:
            result = Result(check.name, check.title, Status.SKIPPED, problem=f"the {check.needs} check did not pass")
        results[check.name] = result
        show(result)

    with deferred_signals() as sleep, locked(app.ledger, sleep, note):
        try:
            with contextlib.closing(Rig(app, reason, sleep)) as rig:
                for check in _checks(rig):
                    sleep(0)
                    rig.receiver.may_respond.set()  # a failed check may have left a request unanswered
                    run(check)
        finally:
            run(Check("cleanup", "The rehearsal leaves nothing open", partial(clean_up, app, reason), None))
    return Report(subject, list(results.values()))
