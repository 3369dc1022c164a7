"""The operations that list current failures."""

from collections.abc import Sequence

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, get, operation
from redrive.domain.actor import Role, event_types_of
from redrive.domain.values import check_label
from redrive.errors import InvalidInput, NotFound
from redrive.health.failures.records import FailureGroup, FailureReport
from redrive.health.failures.snapshot import CurrentFailures
from redrive.health.failures.survey import MAX_GROUPS
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.tx import Tx


def current_failures(tx: Tx, now: int, actor: str, tenant: str | None = None) -> CurrentFailures:
    """Return the failures within an actor's tenants and event types."""

    def visible(tx: Tx, seqs: Sequence[int]) -> list[int]:
        return sorted(lookup.visible_seqs_in_scope(tx, actor, tenant, seqs))

    is_limited = event_types_of(actor) is not None
    return CurrentFailures(tx, now, lookup.only_tenant(actor, tenant), visible if is_limited else None)


class Failures:
    """Current failures of waiting and dead work. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view failures", BY_EVENT_TYPE, get("/failures", "list_failures"))
    def list(self, *, tenant: str | None = None, limit: int = 100, actor: str = "library") -> FailureReport:
        """List current failures by destination, handler or tenant and by cause, most urgent first.

        A group is listed until none of its deliveries is waiting or an open dead letter.

        Args:
            tenant: Count only this tenant's deliveries.
            limit: Maximum number of groups, from 1 to 1,000.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The limit is out of range, or the actor has several tenants and names none.
        """
        if not 1 <= limit <= MAX_GROUPS:
            raise InvalidInput(f"limit must be 1 to {MAX_GROUPS:,}", param="limit")
        if tenant is not None:
            check_label(tenant, "tenant")
        estimate = self._ledger.estimate()
        return self._ledger.read_sync(
            lambda tx: current_failures(with_cached_reads(tx), ledger_now(tx, estimate), actor, tenant).report(limit)
        )

    @operation(Role.VIEWER, "view failures", BY_EVENT_TYPE, get("/failures/{failure}", "show_failure"))
    def get(self, failure_id: str, *, tenant: str | None = None, actor: str = "library") -> FailureGroup:
        """Return one current failure group.

        Args:
            failure_id: Failure group ID (``flr_...``).
            tenant: Count only this tenant's deliveries.
            actor: User whose permissions apply.

        Raises:
            NotFound: The group's backlog is gone, or the group is not among the 1,000 most urgent ones.
        """
        report = self.list(tenant=tenant, limit=MAX_GROUPS, actor=actor)
        for group in report.groups:
            if group.id == failure_id:
                return group
        hint = "its backlog may be gone; to see current failures, run: redrive failures"
        if tenant is None and (not report.complete or report.total > MAX_GROUPS):
            hint = "not all failures could be searched; add --tenant"
        raise NotFound(f"there is no current failure {failure_id!r}", param="id", hint=hint)
