"""Automatic disabling and re-enabling of destinations.

A destination is disabled when it returns 410 Gone, or when it has failed for the configured time without a success. Its
pending deliveries are held until they reach their maximum age, and a :data:`DISABLED` event is published once to its
tenant's destinations, except customers' endpoints. Periodically one held delivery is sent as a probe. If it succeeds,
the destination is re-enabled. An endpoint is not probed while that would skip a failed event of a sequence: only
resuming it keeps the order.
"""

import logging
import threading
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.delivery import HoldReason
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import Gate, GateKind
from redrive.domain.values import duration_us
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.holds import set_hold
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.destination_state import FIRST_PROBE_US
from redrive.ledger.records import format_iso, format_span
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as destinations_table
from redrive.ledger.tables.failure_streaks import MIN_FAILURES
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Row, Tx
from redrive.webhooks.endpoint_template import DEFAULT_TEMPLATE, stored_template
from redrive.webhooks.model import read_records
from redrive.webhooks.switching import SYSTEM_ACTOR, disable_automatically

DISABLED: Final = "redrive.destination.disabled"
"""Type of the event published when a destination is disabled automatically."""
LAST_PROBE_US: Final = 86_400_000_000
BATCH_SIZE: Final = 100
_PROBE_SAMPLE: Final = 1000
_log = logging.getLogger("redrive.webhooks")
Publish = Callable[..., object]
"""Durably publishes an event, once per event ID. Arguments: event type, payload, event ID, tenant, and optionally the
only destination.
"""


class _DisabledRow(NamedTuple):
    """An automatically disabled destination, as returned by the ``destinations_to_tell`` query."""

    destination_id: str
    tenant: str
    name: str
    disabled_at: int
    why: str | None
    announced: bool
    probe_at: int


class AutoDisabler:
    """Periodic worker task that disables and probes destinations. It blocks, and several workers can run it at once."""

    def __init__(
        self, ledger: Ledger, publish: Publish, *, after_us: int | None, probe_us: int = FIRST_PROBE_US
    ) -> None:
        self._ledger = ledger
        self._publish = publish
        self._disable_after_us = after_us
        """How long a destination that is not an endpoint may fail before it is disabled. None means forever."""
        self._probe_us = probe_us
        """The shortest wait before a trial delivery (probe) to a disabled destination."""

    def run_once(self, stop: threading.Event | None = None) -> bool:
        """Disable persistently failing destinations, publish notifications and start the probes that are due.

        Return whether anything was published or probed. Once ``stop`` is set, return before the next destination.
        """
        stop = threading.Event() if stop is None else stop
        now = self._ledger.estimate()
        for destination_id, first_at, last_at in self._ledger.peek_sync(self._overdue_destinations):
            if stop.is_set():
                return False
            reason = f"failed for {format_span(last_at - first_at)} without a success, since {format_iso(first_at)}"
            is_still_overdue = partial(self._overdue_destinations, destination_id=destination_id)
            disable_automatically(self._ledger, destination_id, reason, self._probe_us, is_still_overdue, stop)
        rows = self._ledger.peek_sync(lambda tx: tx.rows(sql("destinations_to_tell"), (now, BATCH_SIZE)))
        has_worked = False
        for row in map(_DisabledRow._make, rows):
            if stop.is_set():
                break
            if not row.announced:
                has_worked |= self._run_step(self._publish_disabled_event, row, "announced")
            if row.probe_at <= now:
                has_worked |= self._run_step(self._probe, row, "probed")
        return has_worked

    def _overdue_destinations(self, tx: Tx, destination_id: str | None = None) -> list[Row]:
        """Return (destination ID, time of first failure, time of last failure) for the destinations to disable.

        Only the time between failures counts, because a destination without a recent attempt may have recovered.
        """
        endpoint_after = (stored_template(tx) or DEFAULT_TEMPLATE).disable_after
        periods = (None if endpoint_after is None else duration_us(endpoint_after), self._disable_after_us)
        return tx.rows(sql("failure_streaks_overdue"), (*periods, MIN_FAILURES, BATCH_SIZE, destination_id))

    def _run_step(self, step: Callable[[_DisabledRow], None], row: _DisabledRow, verb: str) -> bool:
        """Run a step and return whether it succeeded. Log a failure, which the next pass retries."""
        try:
            step(row)
        except RedriveError as exc:
            _log.warning("destination %s is disabled and cannot be %s yet: %s", row.destination_id, verb, exc)
            return False
        return True

    def _publish_disabled_event(self, row: _DisabledRow) -> None:
        payload = {
            "destination_id": row.destination_id,
            "destination": row.name,
            "tenant": row.tenant,
            "disabled_at": format_iso(row.disabled_at),
            "reason": row.why,
        }
        # The event ID identifies this disabling, so publishing it again is idempotent.
        event_id = [DISABLED, row.destination_id, row.disabled_at]
        recipients = self._ledger.read_sync(partial(_staff_recipients, tenant=row.tenant))
        if recipients is None:
            self._publish(DISABLED, payload, event_id, row.tenant)
        for recipient in recipients or ():
            self._publish(DISABLED, payload, [*event_id, recipient], row.tenant, recipient)
        params = (row.destination_id, row.disabled_at)
        self._ledger.transact_sync(lambda tx, now: tx.run(sql("destination_announced"), params))

    def _probe(self, row: _DisabledRow) -> None:
        """Release one held delivery to test whether the disabled destination has recovered, with backoff."""

        def operation(tx: Tx, now: int) -> int | None:
            destination = destinations_table.find(tx, row.destination_id)
            if destination is None or destination.enabled or destination.probe_at is None or destination.probe_at > now:
                return None
            would_reorder = tx.rows(sql("endpoint_would_reorder"), (row.destination_id,))
            probe_rows = [] if would_reorder else _pick_probe(tx, now, row.destination_id)
            if not probe_rows:
                # Having no delivery to probe with is not a failure, so do not back off.
                tx.run(sql("destination_probe"), (row.destination_id, now + self._probe_us, None))
                return None
            wait_us = min(max(self._probe_us, now - row.disabled_at), LAST_PROBE_US)
            seq, generation, fence = probe_rows[0]
            tx.run(sql("destination_probe"), (row.destination_id, now + wait_us, seq))
            destinations_table.bump_revision(tx)
            reason = "trial of a disabled destination"
            set_hold(tx, now, (seq, generation, fence), HoldReason.NONE, None, SYSTEM_ACTOR, reason)
            limit_scopes.record_event(
                tx,
                now,
                Gate(GateKind.DESTINATION, row.destination_id),
                "probed",
                "sending one held delivery as a trial",
                now + wait_us,
            )
            return int(seq)

        if self._ledger.transact_sync(operation) is not None:
            _log.info("destination %s is disabled: sending one held delivery as a probe", row.destination_id)


def _pick_probe(tx: Tx, now: int, destination_id: str) -> list[Row]:
    """Lock at most one held delivery. Event types take turns, so that a broken one cannot keep the others held."""
    oldest = tx.rows(sql("probe_pick"), (destination_id, now, 0))
    if not oldest:
        return []
    ((seq,),) = tx.rows(sql("probe_next_type"), (destination_id, now, oldest[0][0], _PROBE_SAMPLE))
    return tx.rows(sql("probe_pick"), (destination_id, now, seq)) or oldest


def _staff_recipients(tx: Tx, tenant: str) -> list[str] | None:
    """Return the destinations that may get redrive's own events, or None if all may. Endpoints may not."""
    rows = [row for row in destinations_table.list_destinations(tx, tenant) if not row.removed]
    records = read_records(tx, [row.destination_id for row in rows])
    if not (endpoint_ids := {key for key, record in records.items() if record.is_endpoint}):
        return None
    subscriptions = Subscriptions(tx)
    return [
        row.destination_id
        for row in (*rows, *destinations_table.list_destinations(tx, NO_OWNER))
        if row.destination_id not in endpoint_ids and subscriptions.accepts(row, DISABLED, is_addressed=False)
    ]
