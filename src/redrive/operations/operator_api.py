"""What an operator asks of the ledger, and the decisions an operator takes on single deliveries."""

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
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.limits import admission
from redrive.ledger.queries import legacy_cursors as old_cursors
from redrive.ledger.queries import timeline as timelines
from redrive.ledger.records import AttemptView, DeadCount, DeadLetterView, DeliveryView, StatusView, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.policies import policy_of
from redrive.ledger.tx import Tx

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
"""Identities that one name may stand for: a job's key is looked for with each handler, of each tenant."""


class Operations:
    """Reads never block work, and work never blocks reads. Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeliveryView]:
        """Deliveries, newest first; ``Page.next`` is the cursor of the page after."""
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeliveryFilter

        chosen, begins = filters or DeliveryFilter(), old_cursors.read(old_cursors.DELIVERIES, after)
        return self._ledger.read_sync(lambda tx: search.search_deliveries(tx, chosen, begins, _bounded(limit)))

    def show(self, delivery_id: str, *, actor: str = "library") -> DeliveryView:
        """One delivery as it stands. Raises :class:`NotFound`, in the same words for one of others' work."""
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
        """``Page.next`` as the API and the console give it: with a mark that nobody can tell who was not given it.

        So who may see some of the work only goes on where a list was, though retention has taken what that ended with,
        and nothing says any more whose it was.
        """
        return None if following is None else f"{following}.{self._mark(following)}"

    def begins(self, after: str | None) -> str | None:
        """The ``Page.next`` that a :meth:`cursor` was made of. Raises :class:`InvalidInput` for anything else."""
        if after is None:
            return None
        place, _, mark = after.rpartition(".")
        with suppress(InvalidInput):
            if mark and mark == self._mark(place):
                return place
        raise InvalidInput("not a cursor of this search", param="after", hint="pass what the last page gave as next")

    def _mark(self, place: str) -> str:
        """Empty for a delivery that was never there."""
        raw = from_text("dlv", place.partition(".")[0])
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("identity_seen"), (raw,)))
        return hashlib.sha256(raw + bytes(rows[0][0]) + str(rows[0][1]).encode()).hexdigest()[:16] if rows else ""

    def named(self, text: str, tenants: Collection[str] | None = None) -> Sequence[DeliveryView]:
        """Deliveries of these tenants, or of all, by what their producer calls them: an event's ID, as printed too, or
        a job's key.

        They are found by their identities, at any size of the ledger: jobs of the first 1,000 tenants at least, and of
        the handlers that the newest workers and deliveries have.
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
        """The policy that a delivery was accepted, or brought back, under."""

        def query(tx: Tx) -> Policy:
            view = timelines.show(tx, timelines.find(tx, delivery_id))
            return policy_of(tx, int(view.policy_version))

        return self._ledger.read_sync(query)

    def attempts(self, delivery_id: str) -> Sequence[AttemptView]:
        """Every attempt of a delivery, in order."""
        return self._ledger.read_sync(lambda tx: timelines.attempts(tx, timelines.find(tx, delivery_id)))

    def timeline(self, delivery_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Everything the ledger knows about one delivery, in order of time.

        Numbers that count up over everybody's work are only for an actor who may see all of it.
        """
        counted = sees_all(actor)
        return self._ledger.read_sync(
            lambda tx: timelines.timeline(tx, timelines.find(tx, delivery_id), counted=counted)
        )

    def flagged(self, delivery_ids: Iterable[str]) -> list[str]:
        """The ceilings that these deliveries were accepted over, by their gates: ``tenant acme``."""

        ids = list(delivery_ids)  # a lost connection makes the query run again

        def query(tx: Tx) -> list[str]:
            rows = (row for one in ids for row in tx.rows(sql("transitions"), (timelines.find(tx, one),)))
            return sorted({admission.flagged_by(row[7]) for row in rows if row[2] == admission.OVER_CEILING})

        return self._ledger.read_sync(query)

    def payload(self, delivery_id: str) -> tuple[str, bytes]:
        """Content type and bytes of a delivery's payload: only where a person asks for exactly this."""

        def query(tx: Tx) -> tuple[str, bytes]:
            seq = timelines.find(tx, delivery_id)
            timelines.show(tx, seq)  # raises where only the identity is kept
            content_type, body = tx.rows(sql("payload"), (seq,))[0]
            return content_type, body

        return self._ledger.read_sync(query)

    def payload_size(self, delivery_id: str) -> int | None:
        """How many bytes a delivery's payload has; None: it is no longer on the ledger."""

        def query(tx: Tx) -> int | None:
            rows = tx.rows(sql("payload_size"), (timelines.find(tx, delivery_id),))
            return rows[0][0] if rows else None

        return self._ledger.read_sync(query)

    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None:
        """A key that is on the ledger and looks like this one, which is not: 666 where this is the text "666".

        ``identities`` derives the ID of the delivery, or of the ``event``, that a key names.
        """
        statement = sql("event_find" if event else "identity_find")

        def query(tx: Tx) -> Key | None:
            if tx.rows(statement, (identities(key),)):
                return None
            return next((one for one in look_alikes(key) if tx.rows(statement, (identities(one),))), None)

        return self._ledger.read_sync(query)

    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Content type and bytes of the event that a tenant published under ``key``; None where there is none."""
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("event_payload"), (event_id(tenant, key),)))
        return (rows[0][0], bytes(rows[0][1])) if rows else None

    def cancel(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool:
        """Cancel a delivery. True: it is cancelled. False: it is being attempted; the request is recorded.

        A requested cancellation takes effect when the attempt ends, unless that attempt succeeds: ``delivered`` wins.
        Raises :class:`Conflict` for a delivery that has already ended, and :class:`NotFound`.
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
                return False  # asked for before
            raise Conflict(
                f"delivery {delivery_id} has already ended as {Disposition(disposition).label}",
                param="id",
                hint="terminal is final; nothing was changed",
            )

        return self._ledger.transact_sync(operation, "operator")

    @property
    def pausing(self) -> Pausing:
        """Pauses, and holds of single deliveries."""
        from redrive.operations.pausing import Pausing

        return Pausing(self._ledger)

    @property
    def naming(self) -> Naming:
        """What operators call gates."""
        from redrive.operations.naming import Naming

        return Naming(self._ledger)

    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeadLetterView]:
        """Open dead letters, newest first."""
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeadFilter

        chosen, begins = filters or DeadFilter(), old_cursors.read(old_cursors.DEAD_LETTERS, after)
        return self._ledger.read_sync(lambda tx: search.search_dead(tx, chosen, begins, _bounded(limit)))

    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]:
        """Open dead letters counted by destination x cause x category, by the same predicate as the list."""
        from redrive.ledger.queries import search
        from redrive.ledger.queries.filters import DeadFilter

        chosen = filters or DeadFilter()
        return self._ledger.read_sync(lambda tx: search.count_dead(tx, chosen))

    def destination_names(self) -> dict[str, str]:
        """``dst_`` IDs to names, for people."""
        rows = self._ledger.read_sync(lambda tx: registry.listed(tx, None))
        return {row.destination_id: row.name for row in rows}

    def status(self) -> StatusView:
        """What the ledger holds, what is due, and what is in the way."""
        from redrive.ledger.stats.status import status

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: status(tx, now))

    def due(self) -> DueView:
        """What is due now and when there is more to do: cheap, for whoever scales workers."""
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.due(tx, now))

    def workers(self) -> Sequence[ListedWorker]:
        """The workers that have not said that they stopped, newest first; those not seen lately are marked."""
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.workers(tx, now))

    def envelopes(self) -> Envelopes:
        """Live deliveries by handler, envelope version and policy version, and who decodes them.

        An old decoder may go once nothing live is listed for it, and no dead letter that it reads is to be redriven.
        """
        from redrive.ledger.stats import fleet

        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.envelopes(tx, now))

    def retention(self) -> RetentionView:
        """How far retention has come."""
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
        """Take what is past its time by ``rules``, ``limit`` deliveries at most; with ``dry_run`` only count them."""
        from redrive.ledger.maintenance.purge import purge

        return purge(self._ledger, rules, actor=actor, limit=limit, dry_run=dry_run, reason=reason)

    def verify(self, progress: Callable[[int, int], None] | None = None) -> Report:
        """Fold the whole ledger and compare it with every delivery's state; safe on a live ledger."""
        from redrive.ledger.integrity.verify import verify

        return verify(self._ledger, progress)

    def repair_clock(self, *, actor: str, reason: str | None = None) -> ClockRepair:
        """Set ledger time back to this host's clock, after a wrong clock had pushed it ahead; says what was done.

        Raises :class:`Conflict` while a worker runs on this host: it would bring the old time back.
        """
        from redrive.ledger.integrity.verify import repair_clock

        return repair_clock(self._ledger, actor, reason)


def _bounded(limit: int) -> int:
    if not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"a page holds 1 to {MAX_PAGE} items", param="limit")
    return limit
