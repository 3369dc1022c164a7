"""Operator queries on the ledger and actions on individual deliveries."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING

from redrive.domain.actor import Role, permit, sees, sees_all
from redrive.domain.delivery import Disposition
from redrive.domain.gates import GateKind
from redrive.domain.identity import Key, delivery_id, event_id, from_text, look_alikes, to_text
from redrive.domain.policy import Policy
from redrive.domain.results import JobProgress
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.limits import admission
from redrive.ledger.queries import legacy_cursors as old_cursors
from redrive.ledger.queries import timeline as timelines
from redrive.ledger.records import (
    AttemptView,
    DeadCount,
    DeadLetterView,
    DeliveryView,
    ErrorGroup,
    StatusView,
    TimelineEntry,
)
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.policies import policy_of
from redrive.ledger.tx import Tx
from redrive.operations.results import JobResult, read_result

if TYPE_CHECKING:
    from redrive.ledger.integrity.verify import ClockRepair, Report
    from redrive.ledger.queries.filters import DeadFilter, DeliveryFilter
    from redrive.ledger.queries.search import Page
    from redrive.ledger.stats.fleet import DueView, Envelopes, ListedWorker
    from redrive.ledger.tables.retention import Purged, RetentionRules, RetentionView
    from redrive.operations.naming import Naming
    from redrive.operations.pausing import Pausing

PAGE = 50
MAX_PAGE = 1000
_HANDLERS = 20
_NAMED = 20_000
"""Maximum number of candidate IDs per key lookup. A job key has one candidate per handler and tenant."""


class Operations:
    """Inspect and manage deliveries and the ledger. Queries and workers never block each other.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeliveryView]:
        """Return a page of deliveries, newest first.

        Args:
            filters: Conditions to match. None matches all deliveries.
            after: ``Page.next`` of the previous page.
            limit: Page size, from 1 to 1,000.
        """
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeliveryFilter

        chosen, begins = filters or DeliveryFilter(), old_cursors.read(old_cursors.DELIVERIES, after)
        return self._ledger.read_sync(lambda tx: search.search_deliveries(tx, chosen, begins, _bounded(limit)))

    def show(self, delivery_id: str, *, actor: str = "library") -> DeliveryView:
        """Return a delivery's current state.

        Args:
            delivery_id: Delivery ID (``dlv_...``).
            actor: User whose permissions apply.

        Raises:
            NotFound: The delivery does not exist, or the actor may not access it. The error is the same for both.
        """
        try:
            view = self._ledger.read_sync(lambda tx: timelines.show(tx, timelines.find(tx, delivery_id)))
        except NotFound:
            if sees_all(actor):
                raise
            raise timelines.missing(delivery_id) from None
        if not sees(actor, view.tenant, view.event_type):
            raise timelines.missing(delivery_id)
        return view

    def cursor(self, following: str | None) -> str | None:
        """Append an unguessable tag to ``Page.next`` for use in the API and the console.

        The tag proves that the server issued the cursor. A restricted user can therefore keep paging even after ledger
        retention has deleted the page's last delivery and the record of its tenant.
        """
        return None if following is None else f"{following}.{self._mark(following)}"

    def begins(self, after: str | None) -> str | None:
        """Return the ``Page.next`` inside a :meth:`cursor`. Raises :class:`InvalidInput` if the tag is invalid."""
        if after is None:
            return None
        place, _, mark = after.rpartition(".")
        with suppress(InvalidInput):
            if mark and mark == self._mark(place):
                return place
        raise InvalidInput("invalid cursor for this search", param="after", hint="pass the previous page's next value")

    def _mark(self, place: str) -> str:
        """Return the tag for a cursor, or an empty string if its delivery never existed."""
        raw = from_text("dlv", place.partition(".")[0])
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("identity_seen"), (raw,)))
        return hashlib.sha256(raw + bytes(rows[0][0]) + str(rows[0][1]).encode()).hexdigest()[:16] if rows else ""

    def named(self, text: str, tenants: Collection[str] | None = None) -> Sequence[DeliveryView]:
        """Find deliveries by idempotency key or event ID.

        The lookup derives candidate IDs, so it is fast on a ledger of any size. For jobs, it covers at least the first
        1,000 tenants and the handlers of the newest workers and deliveries.

        Args:
            text: A job's key, the ID that an event was published with, or an ``evt_`` ID.
            tenants: Tenants to search. None searches all tenants.
        """
        keys = [text, *look_alikes(text)]

        def query(tx: Tx) -> list[DeliveryView]:
            handlers = sorted({row[0] for row in tx.rows(sql("why_handlers"), (_HANDLERS, PAGE))})[:_HANDLERS]
            whose = tenants
            if whose is None:
                whose = [row[0] for row in tx.rows(sql("gate_names"), (int(GateKind.TENANT),))]
            own = [(tenant, key) for tenant in whose for key in keys]
            events = [event_id(*one) for one in own]
            if text.lower().startswith("evt_"):
                events = [from_text("evt", text)]
            jobs = islice((delivery_id(handler, *one) for one in own for handler in handlers), _NAMED)
            known = [row[0] for row in tx.rows(sql("events_among"), (b"".join(events),))]
            found = [row[0] for one in known for row in tx.rows(sql("event_whole"), (bytes(one), PAGE))]
            found += [row[0] for row in tx.rows(sql("identities_among"), (b"".join(jobs),))]
            there = [seq for seq in found[:PAGE] if tx.rows(sql("stands"), (seq,))]
            return [view for view in (timelines.show(tx, seq) for seq in there) if view.tenant in whose]

        return self._ledger.read_sync(query)

    def policy(self, delivery_id: str) -> Policy:
        """Return the retry policy with which a delivery was enqueued or replayed."""

        def query(tx: Tx) -> Policy:
            view = timelines.show(tx, timelines.find(tx, delivery_id))
            return policy_of(tx, int(view.policy_version))

        return self._ledger.read_sync(query)

    def attempts(self, delivery_id: str) -> Sequence[AttemptView]:
        """Return all attempts of a delivery, oldest first."""
        return self._ledger.read_sync(lambda tx: timelines.attempts(tx, timelines.find(tx, delivery_id)))

    def timeline(self, delivery_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a delivery's full history, oldest first.

        Args:
            delivery_id: Delivery ID.
            actor: Requesting user. Ledger-wide sequence numbers are hidden from restricted users.
        """
        counted = sees_all(actor)
        return self._ledger.read_sync(
            lambda tx: timelines.timeline(tx, timelines.find(tx, delivery_id), counted=counted)
        )

    def flagged(self, delivery_ids: Iterable[str]) -> list[str]:
        """Return the scopes, such as ``tenant acme``, whose queue depth limit these deliveries exceeded on enqueue."""

        ids = list(delivery_ids)  # a lost connection makes the query run again

        def query(tx: Tx) -> list[str]:
            rows = (row for one in ids for row in tx.rows(sql("transitions"), (timelines.find(tx, one),)))
            return sorted({admission.flagged_by(row[7]) for row in rows if row[2] == admission.OVER_CEILING})

        return self._ledger.read_sync(query)

    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]:
        """Return a delivery's payload as (content type, bytes).

        Args:
            delivery_id: Delivery ID.
            actor: User who will see the payload. The user needs the operator role, and the read is recorded in the
                audit log first. Omit it only when the application reads the payload for its own use.

        Raises:
            NotFound: The delivery does not exist, or the actor may not access it.
            Forbidden: The actor lacks the operator role.
        """
        if actor is not None:
            self._audit_view(delivery_id, actor, "view payloads", "delivery.payload_viewed")

        def query(tx: Tx) -> tuple[str, bytes]:
            seq = timelines.find(tx, delivery_id)
            timelines.show(tx, seq)  # raises if ledger retention has deleted the delivery
            content_type, body = tx.rows(sql("payload"), (seq,))[0]
            return content_type, body

        return self._ledger.read_sync(query)

    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult:
        """Return a job's state and stored return value, without waiting. See :meth:`payload` for ``actor``."""
        if actor is not None:
            self._audit_view(delivery_id, actor, "view results", "delivery.result_viewed")
        return self._ledger.read_sync(lambda tx: read_result(tx, delivery_id))

    def _audit_view(self, delivery_id: str, actor: str, purpose: str, action: str) -> None:
        """Check that the actor may read a delivery's data, and record the read."""
        check_label(actor, "actor")
        view = self.show(delivery_id, actor=actor)
        permit(actor, Role.OPERATOR, purpose, view.tenant, event_type=view.event_type)
        self._ledger.transact_sync(lambda tx, now: append_audit(tx, now, actor, action, view.id, None, None, None))

    def has_result(self, delivery_id: str) -> bool:
        """Return whether a job stored a return value, or the reason for omitting one."""
        return bool(
            self._ledger.read_sync(lambda tx: tx.rows(sql("result_exists"), (timelines.find(tx, delivery_id),)))
        )

    def progress(self, delivery_id: str) -> JobProgress | None:
        """Return the progress of a job's latest attempt, or None if that attempt has reported none."""
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("progress_find"), (timelines.find(tx, delivery_id),)))
        return JobProgress(*rows[0]) if rows else None

    def payload_size(self, delivery_id: str) -> int | None:
        """Return the size of a delivery's payload in bytes, or None if it has been deleted."""

        def query(tx: Tx) -> int | None:
            rows = tx.rows(sql("payload_size"), (timelines.find(tx, delivery_id),))
            return rows[0][0] if rows else None

        return self._ledger.read_sync(query)

    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None:
        """Find an existing key that differs from an unknown ``key`` only in type, such as 666 for ``"666"``.

        Args:
            key: Key to look up.
            identities: Function that derives the delivery or event ID from a key.
            event: Search events instead of jobs.
        """
        statement = sql("event_find" if event else "identity_find")

        def query(tx: Tx) -> Key | None:
            if tx.rows(statement, (identities(key),)):
                return None
            return next((one for one in look_alikes(key) if tx.rows(statement, (identities(one),))), None)

        return self._ledger.read_sync(query)

    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Return (content type, bytes) of the event that ``tenant`` published with ``key``, or None if not found."""
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("event_payload"), (event_id(tenant, key),)))
        return (rows[0][0], bytes(rows[0][1])) if rows else None

    def cancel(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool:
        """Cancel a delivery.

        If an attempt is running, the delivery is cancelled when the attempt ends, unless the attempt succeeds.

        Args:
            delivery_id: Delivery ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Returns:
            True if the delivery is cancelled, or False if cancellation is pending on a running attempt.

        Raises:
            Conflict: The delivery has already ended.
            NotFound: The delivery does not exist.
        """
        check_reason(reason)
        check_label(actor, "actor")
        raw = from_text("dlv", delivery_id)
        target = to_text("dlv", raw)

        def operation(tx: Tx, now: int) -> bool:
            found = tx.rows(sql("identity_find"), (raw,))
            if not found:
                raise NotFound(f"no delivery {delivery_id}", param="id", hint="see: redrive delivery list")
            seq = found[0][0]
            standing = tx.rows(sql("standing"), (seq,))
            if not standing:
                raise NotFound(
                    f"delivery {delivery_id} is no longer on the ledger", param="id", hint=timelines.TOMBSTONE
                )
            view = timelines.show(tx, seq)
            permit(actor, Role.OPERATOR, "cancel deliveries", view.tenant, event_type=view.event_type)
            disposition, generation, fence = standing[0]
            if tx.run(sql("cancel_waiting"), (seq,)):
                entry = (seq, now, "cancelled", generation, fence, None, actor, reason)
                tx.run(sql("transition_insert"), entry)
                append_audit(tx, now, actor, "delivery.cancelled", target, reason, "waiting", "cancelled")
                return True
            if tx.run(sql("cancel_request"), (seq,)):
                entry = (seq, now, "cancel_requested", generation, fence, None, actor, reason)
                tx.run(sql("transition_insert"), entry)
                append_audit(tx, now, actor, "delivery.cancel_requested", target, reason, "leased", None)
                return False
            if disposition == Disposition.LEASED:
                return False  # cancellation was already requested
            raise Conflict(
                f"delivery {delivery_id} has already ended as {Disposition(disposition).label}",
                param="id",
                hint="only a waiting or running delivery can be cancelled; nothing was changed",
            )

        return self._ledger.transact_sync(operation, "operator")

    @property
    def pausing(self) -> Pausing:
        """The interface for pausing scopes and holding individual deliveries."""
        from redrive.operations.pausing import Pausing

        return Pausing(self._ledger)

    @property
    def naming(self) -> Naming:
        """The interface for resolving scope names."""
        from redrive.operations.naming import Naming

        return Naming(self._ledger)

    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeadLetterView]:
        """Return a page of dead letters, newest first.

        Args:
            filters: Conditions to match. None matches all open dead letters.
            after: ``Page.next`` of the previous page.
            limit: Page size, from 1 to 1,000.
        """
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeadFilter

        chosen, begins = filters or DeadFilter(), old_cursors.read(old_cursors.DEAD_LETTERS, after)
        return self._ledger.read_sync(lambda tx: search.search_dead(tx, chosen, begins, _bounded(limit)))

    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]:
        """Count the dead letters that :meth:`dead` would list, grouped by destination, cause and category."""
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeadFilter

        chosen = filters or DeadFilter()
        return self._ledger.read_sync(lambda tx: search.count_dead(tx, chosen))

    def dead_errors(self, filters: DeadFilter | None = None) -> Sequence[ErrorGroup]:
        """Group the dead letters that :meth:`dead` would list by handler, exception class and location."""
        from redrive.ledger.queries.error_groups import error_groups
        from redrive.ledger.queries.filters import DeadFilter

        chosen = filters or DeadFilter()
        return self._ledger.read_sync(lambda tx: error_groups(tx, chosen))

    def destination_names(self) -> dict[str, str]:
        """Map destination IDs to names."""
        rows = self._ledger.read_sync(lambda tx: registry.listed(tx, None))
        return {row.destination_id: row.name for row in rows}

    def status(self) -> StatusView:
        """Return a summary of the ledger: delivery counts, due work and anything that blocks it."""
        from redrive.ledger.stats.status import status

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: status(tx, now))

    def due(self) -> DueView:
        """Return the amount of due work and the next due time. Cheap enough for an autoscaler to poll."""
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.due(tx, now))

    def workers(self) -> Sequence[ListedWorker]:
        """List workers that have not shut down, newest first. Those without a recent heartbeat are marked silent."""
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.workers(tx, now))

    def envelopes(self) -> Envelopes:
        """Count unfinished deliveries by handler, payload version and policy version, with their worker support.

        An old decoder can be removed once no unfinished delivery, and no dead letter that you plan to replay, needs it.
        """
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.envelopes(tx, now))

    def retention(self) -> RetentionView:
        """Return the progress of ledger retention."""
        from redrive.ledger.tables.retention import view

        return self._ledger.read_sync(view)

    def purge(
        self,
        rules: RetentionRules,
        *,
        actor: str,
        limit: int | None = None,
        dry_run: bool = False,
        reason: str | None = None,
    ) -> Purged:
        """Delete records that are past their retention period, and return the counts.

        Args:
            rules: Retention periods.
            actor: User to record in the audit log.
            limit: Maximum number of deliveries to delete. None means no limit.
            dry_run: Count the deliveries without deleting them.
            reason: Explanation for the audit log.
        """
        from redrive.ledger.maintenance.purge import purge

        return purge(self._ledger, rules, actor=actor, limit=limit, dry_run=dry_run, reason=reason)

    def verify(self, progress: Callable[[int, int], None] | None = None) -> Report:
        """Recompute every delivery's state from its history and report mismatches. Safe while workers run."""
        from redrive.ledger.integrity.verify import verify

        return verify(self._ledger, progress)

    def repair_clock(self, *, actor: str, reason: str | None = None) -> ClockRepair:
        """Reset ledger time to this host's clock after an incorrect clock moved it into the future.

        Args:
            actor: User to record in the audit log.
            reason: Explanation for the audit log.

        Raises:
            Conflict: A worker is running on this host and would restore the incorrect time.
        """
        from redrive.ledger.integrity.verify import repair_clock

        return repair_clock(self._ledger, actor, reason)


def _bounded(limit: int) -> int:
    if not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"the page size must be 1 to {MAX_PAGE}", param="limit")
    return limit
