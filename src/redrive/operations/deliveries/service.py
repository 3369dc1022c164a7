"""Operator queries on the ledger."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from redrive.access import lookup
from redrive.access.cursors import issue_cursor, read_cursor
from redrive.access.declaration import BY_EVENT_TYPE, get, operation, post
from redrive.domain.actor import Role, can_access, is_unrestricted_actor, tenants_of
from redrive.domain.identity import Key, possible_event_ids
from redrive.domain.job_options import metadata_of
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.results import JobProgress
from redrive.domain.sensitive import is_encrypted
from redrive.domain.values import check_label
from redrive.errors import Conflict, InvalidInput
from redrive.jobs.results import JobResult, read_result
from redrive.ledger.base import Ledger
from redrive.ledger.limits import admission
from redrive.ledger.queries import timeline as timelines
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import (
    AttemptView,
    DeadLetterCount,
    DeadLetterView,
    DeliveryView,
    ErrorGroup,
    SearchPage,
    TimelineEntry,
)
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.stats.fleet import DueView, Envelopes, ListedWorker
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.celery_states import find_jobs
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tables.pools import stored_options
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx
from redrive.operations.deliveries.arguments import read_arguments
lazy from redrive.ledger.integrity.clock_repair import ClockRepair, repair_clock
lazy from redrive.ledger.integrity.verify import IntegrityReport, verify
lazy from redrive.ledger.maintenance.purge import purge
lazy from redrive.ledger.queries import search
lazy from redrive.ledger.queries.error_groups import error_groups
lazy from redrive.ledger.queries.search import Page
lazy from redrive.ledger.stats.status import StatusView, status
lazy from redrive.ledger.tables.retention import PurgeCounts, RetentionRules, RetentionView, read_progress
lazy from redrive.operations.deliveries.hangs import Hangs
lazy from redrive.operations.deliveries.key_lookup import find_seqs
lazy from redrive.operations.deliveries.records import PayloadView, RetentionResponse
lazy from redrive.operations.deliveries.text_search import find_deliveries
lazy from redrive.operations.limits.naming import Naming

PAGE_SIZE = 50
MAX_PAGE = 1000
_MAX_TIMESTAMP = 2**63 - 1


class Operations:
    """Inspect and manage deliveries and the ledger. Queries and workers never block each other.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(
        self,
        ledger: Ledger,
        *,
        retention: Callable[[], RetentionRules | None] = lambda: None,
    ) -> None:
        self._ledger = ledger
        self._read_retention = retention

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/deliveries", "list_deliveries"))
    def search(
        self,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        actor: str = "library",
    ) -> Page[DeliveryView]:
        """Return a page of deliveries, newest first.

        Args:
            filters: Conditions to match. None matches all deliveries.
            after: ``next`` of the previous page.
            limit: Page size, from 1 to 1,000.
            actor: User whose permissions apply.
        """

        def query(tx: Tx) -> Page[DeliveryView]:
            start = read_cursor(tx, actor, after)
            scope = lookup.resolve_filters(tx, actor, filters or DeliveryFilter())
            page = search.search_deliveries(tx, scope, start, _check_page_size(limit))
            return Page(page.items, issue_cursor(tx, page.next))

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, post("/deliveries/search", "search_deliveries"))
    def find(
        self,
        text: str,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        keys_only: bool = False,
        actor: str | None = None,
    ) -> SearchPage:
        """Search keys, arguments and payloads, newest first, for up to about half a second.

        Continue until there is no ``next`` cursor, even after an empty page. A viewer searches only keys. Each search
        of payloads by an ``actor`` is recorded in the audit log.

        Args:
            text: Words that must all match, ignoring case. ``4711`` matches part of a key or value, and
                ``order_id=4711`` matches a whole value.
            filters: The deliveries to search. A tenant or a time range shortens the search.
            after: ``next`` of the previous page.
            limit: Page size, from 1 to 1,000.
            keys_only: Do not search payloads.
            actor: User who will see the result.
        """
        limit = _check_page_size(limit)
        return find_deliveries(self._ledger, text, filters or DeliveryFilter(), after, limit, keys_only, actor)

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/deliveries/{delivery}", "show_delivery"))
    def show(self, delivery_id: str, *, actor: str = "library") -> DeliveryView:
        """Return a delivery's current state.

        Args:
            delivery_id: Delivery ID (``dlv_...``).
            actor: User whose permissions apply.

        Raises:
            NotFound: The delivery does not exist, or the actor may not access it. The error is the same for both.
        """
        return self._ledger.read_sync(
            lambda tx: timelines.load_delivery(tx, lookup.resolve_delivery(tx, actor, delivery_id))
        )

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/jobs/celery", "list_celery_jobs"))
    def celery_jobs(self, task_id: str, *, actor: str = "library") -> Sequence[DeliveryView]:
        """Return up to 50 jobs of a Celery task, newest first. It has several if it was replaced or sent again.

        Args:
            task_id: The task's ID in Celery.
            actor: User whose permissions apply.
        """

        def query(tx: Tx) -> list[DeliveryView]:
            seqs = [seq for seq, tenant, _ in find_jobs(tx, task_id) if can_access(actor, tenant, None)]
            return [timelines.load_delivery(tx, seq) for seq in seqs[:PAGE_SIZE]]

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE)
    def find_by_key(
        self, text: str, tenants: Collection[str] | None = None, *, actor: str = "library"
    ) -> Sequence[DeliveryView]:
        """Find deliveries by idempotency key or event ID.

        A match is usually found through an index. An unknown key, or a search of thousands of tenants, scans those
        tenants' deliveries, so name the tenant on a large ledger.

        Args:
            text: A job's key, the ID that an event was published with, an ``evt_`` ID, or the task, job or message ID
                of an imported message. Write a key with several parts as ``receipt/1001`` or ``["receipt", 1001]``.
            tenants: Tenants to search. None searches all of the actor's tenants.
            actor: User whose permissions apply.
        """
        return self._find_by_key(text, tenants, actor, scans_if_missing=True)

    def _find_by_key(
        self, text: str, tenants: Collection[str] | None, actor: str, *, scans_if_missing: bool
    ) -> Sequence[DeliveryView]:
        allowed_tenants = (
            tenants_of(actor) if tenants is None else [lookup.resolve_owner(actor, tenant) for tenant in tenants]
        )

        def query(tx: Tx) -> list[DeliveryView]:
            seqs = find_seqs(tx, text, allowed_tenants, scans_if_missing=scans_if_missing)
            views = (timelines.load_delivery(tx, seq) for seq in seqs)
            return [
                view
                for view in views
                if (allowed_tenants is None or view.tenant in allowed_tenants)
                and can_access(actor, view.tenant, view.event_type)
            ]

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE)
    def policy(self, delivery_id: str, *, actor: str = "library") -> ResolvedPolicy:
        """Return the retry policy with which a delivery was enqueued or replayed."""

        def query(tx: Tx) -> ResolvedPolicy:
            view = timelines.load_delivery(tx, lookup.resolve_delivery(tx, actor, delivery_id))
            return load_policy(tx, int(view.policy_version))

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/deliveries/{delivery}/attempts", "list_attempts"))
    def attempts(self, delivery_id: str, *, actor: str = "library") -> Sequence[AttemptView]:
        """Return all attempts of a delivery, oldest first."""
        return self._ledger.read_sync(
            lambda tx: timelines.load_attempts(tx, lookup.resolve_delivery(tx, actor, delivery_id))
        )

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/deliveries/{delivery}/timeline", "show_timeline"))
    def timeline(self, delivery_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a delivery's full history, oldest first.

        Args:
            delivery_id: Delivery ID.
            actor: Requesting user. Restricted users see neither ledger-wide numbers nor reasons for shared actions.
        """
        sees_all = is_unrestricted_actor(actor)
        return self._ledger.read_sync(
            lambda tx: timelines.timeline(tx, lookup.resolve_delivery(tx, actor, delivery_id), sees_all=sees_all)
        )

    def _exceeded_limits(self, delivery_ids: Iterable[str]) -> list[str]:
        """Return the scopes, such as ``tenant acme``, whose queue depth limit these deliveries exceeded on enqueue."""

        ids = list(delivery_ids)  # a lost connection makes the query run again

        def query(tx: Tx) -> list[str]:
            rows = (
                row
                for delivery_id in ids
                for row in tx.rows(sql("transitions"), (timelines.resolve_seq(tx, delivery_id),))
            )
            # In a history row, column 2 is the kind of entry, and column 7 is the reason, which names the scope.
            return sorted({admission.scope_from_flag(row[7]) for row in rows if row[2] == admission.OVER_CEILING})

        return self._ledger.read_sync(query)

    @operation(Role.OPERATOR, "view payloads", BY_EVENT_TYPE, get("/deliveries/{delivery}/payload", "show_payload"))
    def payload(self, delivery_id: str, *, actor: str | None = None) -> PayloadView:
        """Return the content type and exact bytes of a delivery's payload. Each read by an ``actor`` is audited.

        Args:
            delivery_id: Delivery ID.
            actor: User who will see the payload. The user needs the operator role, and the read is recorded in the
                audit log first. Omit it only when the application reads the payload for its own use.

        Raises:
            NotFound: The delivery does not exist, or the actor may not access it.
            Forbidden: The actor lacks the operator role.
            Conflict: The payload is sensitive, or was erased.
        """
        if actor is not None:
            self._audit_view(delivery_id, actor, "delivery.payload_viewed")

        def query(tx: Tx) -> PayloadView:
            seq = timelines.resolve_seq(tx, delivery_id)
            timelines.load_delivery(tx, seq)  # raises if ledger retention has deleted the delivery
            content_type, body = tx.rows(sql("payload"), (seq,))[0]
            if not body and (erasures := tx.rows(sql("payload_erased_at"), (seq,))):
                raise Conflict(
                    f"the payload was erased at {format_utc(erasures[0][0])}",
                    param="payload",
                    hint=f"to see who erased it, run: redrive show {delivery_id.strip()}",
                )
            if is_encrypted(content_type):
                state = "is encrypted" if body else "was erased"
                raise Conflict(f"the payload {state}, because it is sensitive", param="payload")
            return PayloadView(content_type, body)

        return self._ledger.read_sync(query)

    @operation(
        Role.OPERATOR,
        "view payloads",
        BY_EVENT_TYPE,
        post("/jobs/arguments", "list_arguments", wrapper="JobArguments.arguments"),
        changes=False,
    )
    def arguments(self, deliveries: Sequence[str], *, actor: str | None = None) -> dict[str, str]:
        """Return a one-line summary of each job's arguments, by delivery ID, with credentials masked.

        A sensitive job's summary is ``encrypted`` or ``erased``. Events, broker messages and jobs without arguments are
        omitted. Each read by an ``actor`` is recorded in the audit log.

        Args:
            deliveries: Up to 1,000 delivery IDs.
            actor: User who will see the arguments, and who needs the operator role.

        Raises:
            NotFound: A delivery does not exist, or the actor may not access it.
        """
        return read_arguments(self._ledger, deliveries, actor)

    @operation(Role.OPERATOR, "view results", BY_EVENT_TYPE, get("/deliveries/{delivery}/result", "show_result"))
    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult:
        """Return a job's state and stored return value. Each read by an ``actor`` is recorded in the audit log."""
        if actor is not None:
            self._audit_view(delivery_id, actor, "delivery.result_viewed")
        return self._ledger.read_sync(lambda tx: read_result(tx, delivery_id))

    @operation(
        Role.OPERATOR,
        "view metadata",
        BY_EVENT_TYPE,
        get("/deliveries/{delivery}/metadata", "show_metadata", wrapper="JobMetadata.metadata"),
    )
    def metadata(self, delivery_id: str, *, actor: str | None = None) -> dict[str, Any]:
        """Return a job's metadata, which may be empty. Each read by an ``actor`` is recorded in the audit log."""
        if actor is not None:
            self._audit_view(delivery_id, actor, "delivery.metadata_viewed")

        def query(tx: Tx) -> dict[str, Any]:
            seq = timelines.resolve_seq(tx, delivery_id)
            timelines.load_delivery(tx, seq)  # raises if ledger retention has deleted the delivery
            return metadata_of(stored_options(tx, seq))

        return self._ledger.read_sync(query)

    def _audit_view(self, delivery_id: str, actor: str, action: str) -> None:
        """Check that the actor may read a delivery's data, and record the read."""
        check_label(actor, "actor")
        view = self.show(delivery_id, actor=actor)
        self._ledger.transact_sync(lambda tx, now: append_audit(tx, now, actor, action, view.id, None, None, None))

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE)
    def has_result(self, delivery_id: str, *, actor: str = "library") -> bool:
        """Return whether a job stored a return value, or the reason for omitting one."""
        return bool(
            self._ledger.read_sync(
                lambda tx: tx.rows(sql("result_exists"), (lookup.resolve_delivery(tx, actor, delivery_id),))
            )
        )

    @operation(
        Role.VIEWER,
        "view deliveries",
        BY_EVENT_TYPE,
        get("/deliveries/{delivery}/progress", "show_progress", wrapper="LatestProgress.progress"),
    )
    def progress(self, delivery_id: str, *, actor: str = "library") -> JobProgress | None:
        """Return the progress of a job's latest attempt, or None if that attempt has reported none."""
        rows = self._ledger.read_sync(
            lambda tx: tx.rows(sql("progress_find"), (lookup.resolve_delivery(tx, actor, delivery_id),))
        )
        return JobProgress(*rows[0]) if rows else None

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE)
    def payload_size(self, delivery_id: str, *, actor: str = "library") -> int | None:
        """Return the size of a delivery's payload in bytes, or None if it has been deleted or erased."""

        def query(tx: Tx) -> int | None:
            seq = lookup.resolve_delivery(tx, actor, delivery_id)
            rows = tx.rows(sql("payload_size"), (seq,))
            return rows[0][0] if rows and (rows[0][0] or not tx.rows(sql("payload_erased_at"), (seq,))) else None

        return self._ledger.read_sync(query)

    def _event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Return (content type, bytes) of the event that ``tenant`` published with ``key``, or None if not found."""
        rows = self._ledger.read_sync(
            lambda tx: [
                row for raw_id in possible_event_ids(tenant, key) for row in tx.rows(sql("event_payload"), (raw_id,))
            ]
        )
        return (rows[0][0], bytes(rows[0][1])) if rows else None

    @property
    def hangs(self) -> Hangs:
        """The interface for inspecting and interrupting hung attempts."""
        return Hangs(self._ledger)

    @property
    def naming(self) -> Naming:
        """The interface for resolving scope names."""
        return Naming(self._ledger)

    @operation(Role.VIEWER, "view dead letters", BY_EVENT_TYPE, get("/dead-letters", "list_dead_letters"))
    def dead_letters(
        self,
        filters: DeadLetterFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        actor: str = "library",
    ) -> Page[DeadLetterView]:
        """Return a page of dead letters, newest first.

        Args:
            filters: Conditions to match, such as ``DeadLetterFilter(destination="crm")``. None matches all open ones.
            after: ``next`` of the previous page.
            limit: Page size, from 1 to 1,000.
            actor: User whose permissions apply.
        """

        def query(tx: Tx) -> Page[DeadLetterView]:
            start = read_cursor(tx, actor, after)
            scope = lookup.resolve_filters(tx, actor, filters or DeadLetterFilter())
            page = search.search_dead(tx, scope, start, _check_page_size(limit))
            return Page(page.items, issue_cursor(tx, page.next))

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view dead letters", BY_EVENT_TYPE, get("/dead-letters/counts", "count_dead_letters"))
    def dead_letter_counts(
        self, filters: DeadLetterFilter | None = None, *, actor: str = "library"
    ) -> Sequence[DeadLetterCount]:
        """Count the matching dead letters by destination, cause and category, the most frequent first."""
        return self._ledger.read_sync(
            lambda tx: search.count_dead(tx, lookup.resolve_filters(tx, actor, filters or DeadLetterFilter()))
        )

    @operation(Role.VIEWER, "view dead letters", BY_EVENT_TYPE, get("/dead-letters/errors", "group_dead_letters"))
    def dead_letter_errors(
        self, filters: DeadLetterFilter | None = None, *, actor: str = "library"
    ) -> Sequence[ErrorGroup]:
        """Group the matching dead letters by cause, as the current failures are grouped, the most frequent first."""
        return self._ledger.read_sync(
            lambda tx: error_groups(tx, lookup.resolve_filters(tx, actor, filters or DeadLetterFilter()))
        )

    @operation(Role.VIEWER, "view destinations", BY_EVENT_TYPE, composed=True)
    def destination_names(self, *, actor: str = "library") -> dict[str, str]:
        """Map destination IDs to names."""
        return {destination_id: name for destination_id, (_, name) in self.naming.destinations(actor=actor).items()}

    @operation(Role.VIEWER, "view the ledger's status", route=get("/status", "show_status"))
    def status(self, *, actor: str = "library") -> StatusView:
        """Return a summary of the ledger: delivery counts, due work and anything that blocks it."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: status(tx, now))

    @operation(Role.VIEWER, "view the ledger's status", route=get("/status/due", "show_due"))
    def due(self, *, actor: str = "library") -> DueView:
        """Return the amount of due work and the next due time. Cheap enough for an autoscaler to poll."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.count_due(tx, now))

    @operation(
        Role.VIEWER,
        "view workers",
        route=get(
            "/workers", "list_workers", page_key=lambda worker: f"{_MAX_TIMESTAMP - worker.started_at} {worker.name}"
        ),
    )
    def workers(self, *, actor: str = "library") -> Sequence[ListedWorker]:
        """List workers that have not shut down, newest first. Those without a recent heartbeat are marked silent."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.list_workers(tx, now, include_stale=True))

    @operation(Role.VIEWER, "view payload versions", route=get("/envelopes", "list_envelopes"))
    def envelopes(self, *, actor: str = "library") -> Envelopes:
        """Count unfinished deliveries by handler, payload version and policy version, with their worker support.

        An old decoder can be removed once no unfinished delivery, and no dead letter that you plan to replay, needs it.
        """
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fleet.count_by_envelope(tx, now))

    @operation(Role.VIEWER, "view ledger retention", route=get("/retention", "show_retention"))
    def retention_status(self, *, actor: str = "library") -> RetentionResponse:
        """Return the retention periods for finished deliveries, and the progress of purging."""
        return RetentionResponse(self._read_retention(), self._ledger.read_sync(read_progress))

    @operation(Role.VIEWER, "view ledger retention", composed=True)
    def retention(self, *, actor: str = "library") -> RetentionView:
        """Return the progress of ledger retention."""
        return self.retention_status(actor=actor).progress

    @operation(Role.OPERATOR, "purge the ledger")
    def purge(
        self,
        rules: RetentionRules,
        *,
        actor: str,
        limit: int | None = None,
        dry_run: bool = False,
        reason: str | None = None,
    ) -> PurgeCounts:
        """Delete records that are past their retention period, and return the counts.

        Args:
            rules: Retention periods.
            actor: User to record in the audit log.
            limit: Maximum number of deliveries to delete. None means no limit.
            dry_run: Count the deliveries without deleting them.
            reason: Explanation for the audit log.
        """
        return purge(self._ledger, rules, actor=actor, limit=limit, dry_run=dry_run, reason=reason)

    @operation(Role.VIEWER, "verify the ledger")
    def verify(self, progress: Callable[[int, int], None] | None = None, *, actor: str = "library") -> IntegrityReport:
        """Recompute every delivery's state from its history and report mismatches. Safe while workers run."""
        return verify(self._ledger, progress)

    @operation(Role.OPERATOR, "repair the clock")
    def repair_clock(self, *, actor: str, reason: str | None = None) -> ClockRepair:
        """Reset ledger time to this host's clock after an incorrect clock moved it into the future.

        Args:
            actor: User to record in the audit log.
            reason: Explanation for the audit log.

        Raises:
            Conflict: A worker is running on this host and would restore the incorrect time.
        """
        return repair_clock(self._ledger, actor, reason)


def _check_page_size(limit: int) -> int:
    if not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"the page size must be 1 to {MAX_PAGE}", param="limit")
    return limit
