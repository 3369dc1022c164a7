"""Listing, inspecting and cancelling batches."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from redrive.access.declaration import BY_TENANT, get, operation, post
from redrive.domain.actor import Role, can_access
from redrive.domain.delivery import Disposition
from redrive.domain.identity import from_text, to_text
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.batches import Awaits, advance, watch
from redrive.ledger.record_base import Record
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import batches
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.batches import BatchMember, BatchRow, BatchView, MemberResult
from redrive.ledger.tx import Tx
lazy from redrive.access import lookup

MEMBER_STATES: Final = {state.label: state for state in Disposition}
_MAX_PAGE: Final = 1000
_MAX_RESULTS_PAGE: Final = 100
_MAX_LINKS: Final = 20
_MAX_BIGINT: Final = 2**63 - 1


@dataclass(frozen=True, slots=True)
class BatchPage(Record):
    """A page of batches. Pass ``next`` as ``after`` for the next page; it is None on the last page."""

    items: tuple[BatchView, ...]
    next: str | None


@dataclass(frozen=True, slots=True)
class BatchMemberPage(Record):
    """A page of members. Pass ``next`` as ``after`` for the next page; it is None on the last page."""

    items: tuple[BatchMember, ...]
    next: str | None


@dataclass(frozen=True, slots=True)
class BatchResultPage(Record):
    """A page of results. Pass ``next`` as ``after`` for the next page; it is None on the last page."""

    items: tuple[MemberResult, ...]
    next: str | None


@dataclass(frozen=True, slots=True)
class BatchLink(Record):
    """A job's part in a batch."""

    batch: str
    role: str
    """``member``, ``on_success`` or ``on_complete``."""


class Batches:
    """Lists, inspects and cancels batches. To create one, use :meth:`Redrive.batch`."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view batches", BY_TENANT, get("/batches", "list_batches"))
    def list(
        self,
        *,
        tenant: str | None = None,
        state: str | None = None,
        handler: str | None = None,
        key: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> BatchPage:
        """List batches, newest first.

        Args:
            tenant: Only this tenant's batches. Required if you have access to several tenants, but not to all.
            state: Only batches in this state: ``running``, ``succeeded``, ``failed`` or ``cancelled``.
            handler: Only batches whose first member has this handler.
            key: Only batches with this idempotency key, as it is displayed.
            after: Pagination cursor: the ``next`` value of the previous page.
            limit: Maximum number of batches to return, up to 1,000.
            actor: User to authorize.
        """
        _check_limit(limit, _MAX_PAGE)
        if state is not None and state not in batches.STATES:
            raise InvalidInput(f"state must be one of: {', '.join(batches.STATES)}", param="state")
        for name, text in (("tenant", tenant), ("handler", handler), ("key", key)):
            if text is not None:
                check_label(text, name, max_length=4096)
        owner = lookup.only_tenant(actor, tenant)

        def query(tx: Tx) -> BatchPage:
            prefer_index_scans(tx)
            below = _MAX_BIGINT if after is None else _resolve(tx, actor, after).number
            params = (below, state, handler, key, limit + 1)
            if owner is None:
                ids = tx.rows(sql("batch_list"), params)
            else:
                ids = tx.rows(sql("batch_list_of_tenant"), (*params, owner))
            rows = [batches.find_batch(tx, bytes(raw_id)) for (raw_id,) in ids[:limit]]
            views = tuple(batches.load_view(tx, row) for row in rows if row is not None)
            return BatchPage(views, views[-1].id if len(ids) > limit else None)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view batches", BY_TENANT, get("/batches/{batch}", "show_batch"))
    def show(self, batch_id: str, *, actor: str = "library") -> BatchView:
        """Return a batch's state, its callbacks and the number of members in each state."""
        return self._ledger.read_sync(lambda tx: batches.load_view(tx, _resolve(tx, actor, batch_id)))

    @operation(Role.VIEWER, "view batches", BY_TENANT, get("/batches/{batch}/members", "list_batch_members"))
    def members(
        self,
        batch_id: str,
        *,
        state: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> BatchMemberPage:
        """List a batch's members in the order in which they were added.

        Args:
            batch_id: Batch ID.
            state: Only members in this state: ``waiting``, ``leased``, ``delivered``, ``no_op``, ``dead`` or
                ``cancelled``.
            after: Pagination cursor: the ``next`` value of the previous page.
            limit: Maximum number of members to return, up to 1,000.
            actor: User to authorize.
        """
        _check_limit(limit, _MAX_PAGE)
        if state is not None and state not in MEMBER_STATES:
            raise InvalidInput(f"state must be one of: {', '.join(MEMBER_STATES)}", param="state")

        def query(tx: Tx) -> BatchMemberPage:
            row = _resolve(tx, actor, batch_id)
            position = _position(tx, row, after)
            members = batches.load_members(tx, row.number, position, MEMBER_STATES.get(state or ""), limit + 1)
            return BatchMemberPage(tuple(members[:limit]), members[limit - 1].delivery if members[limit:] else None)

        return self._ledger.read_sync(query)

    @operation(Role.OPERATOR, "view results", BY_TENANT, get("/batches/{batch}/results", "list_batch_results"))
    def results(
        self, batch_id: str, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> BatchResultPage:
        """List the states and return values of a batch's members, in order. Each read is recorded in the audit log.

        Args:
            batch_id: Batch ID.
            after: Pagination cursor: the ``next`` value of the previous page.
            limit: Maximum number of results to return, up to 100.
            actor: User to authorize and record in the audit log.
        """
        _check_limit(limit, _MAX_RESULTS_PAGE)
        check_label(actor, "actor")

        def query(tx: Tx) -> tuple[str, BatchResultPage]:
            row = _resolve(tx, actor, batch_id)
            results, _ = batches.load_results(tx, row, _position(tx, row, after), limit + 1)
            cursor = results[limit - 1].delivery if results[limit:] else None
            return row.id, BatchResultPage(tuple(results[:limit]), cursor)

        target, page = self._ledger.read_sync(query)
        self._ledger.transact_sync(lambda tx, now: append_audit(tx, now, actor, "batch.results_viewed", target))
        return page

    @operation(Role.VIEWER, "view batches", BY_TENANT, get("/deliveries/{delivery}/batches", "list_delivery_batches"))
    def of_delivery(self, delivery_id: str, *, actor: str = "library") -> Sequence[BatchLink]:
        """List up to 20 batches of which a job is a member or a callback."""

        def query(tx: Tx) -> Sequence[BatchLink]:
            lookup.resolve_delivery(tx, actor, delivery_id)
            rows = tx.rows(sql("batch_of_delivery"), (from_text("dlv", delivery_id.strip()), _MAX_LINKS))
            return [BatchLink(to_text(batches.PREFIX, bytes(raw_id)), role) for raw_id, _, role in rows]

        return self._ledger.read_sync(query)

    @operation(Role.OPERATOR, "cancel batches", BY_TENANT, post("/batches/{batch}/cancel", "cancel_batch"))
    def cancel(self, batch_id: str, *, reason: str, actor: str = "library") -> BatchView:
        """Cancel a batch and its unfinished members.

        ``on_success`` is never enqueued, and ``on_complete`` is enqueued once the running members have ended. A member
        that another open batch or an enqueue outside any batch also requested is not cancelled. Cancelling a batch
        again changes nothing.

        Args:
            batch_id: Batch ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The batch has succeeded, or has failed permanently.
        """
        check_reason(reason)
        check_label(actor, "actor")

        def mark(tx: Tx, now: int) -> int:
            tx.rows(sql("batch_lock"), (_resolve(tx, actor, batch_id).number,))
            row = batches.get_batch(tx, batch_id.strip())
            if row.cancelled_at is None:
                if row.closed_at is not None:
                    raise Conflict(f"batch {row.id} has already {row.state}", param="id", hint="nothing was cancelled")
                tx.run(sql("batch_cancel"), (row.number, now, str(actor), reason))
                watch(tx, row.number, Awaits.CANCELLATION)  # a worker continues if this process stops
                append_audit(tx, now, actor, "batch.cancelled", row.id, reason, row.state, "cancelled")
            return row.number

        advance(self._ledger, self._ledger.transact_sync(mark), Awaits.CANCELLATION)
        return self.show(batch_id, actor=actor)


def _resolve(tx: Tx, actor: str, batch_id: str) -> BatchRow:
    """Return a batch in the actor's scope. Another tenant's batch raises the same error as a missing one."""
    prefer_index_scans(tx)
    row = batches.get_batch(tx, batch_id.strip())
    if not can_access(actor, row.tenant, None):
        raise batches.not_found_error(batch_id.strip())
    return row


def _position(tx: Tx, row: BatchRow, after: str | None) -> int:
    """Convert a pagination cursor, which is a member's delivery ID, to its position in the batch."""
    position, visited = (0 if after is None else None), set[str]()
    while after is not None and after not in visited:
        visited.add(after)
        delivery_id = from_text("dlv", after)
        position = tx.rows(sql("batch_member_find"), (row.number, delivery_id))[0][0]
        if position is None:  # a successor may have taken the member's place since the previous page
            after = next((successor for (successor,) in tx.rows(sql("successor_id"), (delivery_id, row.tenant))), None)
    if position is None:
        raise InvalidInput("invalid cursor for this batch", param="after", hint="pass the previous page's next value")
    return int(position)


def _check_limit(limit: int, maximum: int) -> None:
    if not 1 <= limit <= maximum:
        raise InvalidInput(f"the page size must be 1 to {maximum}", param="limit")
