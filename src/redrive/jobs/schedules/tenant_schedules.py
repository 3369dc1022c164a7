"""The API for schedules that are created at run time. Each belongs to a tenant and is stored in the ledger."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo
from typing import Any, Final, cast

from redrive.access import lookup
from redrive.access.declaration import BY_TENANT, get, operation, post
from redrive.domain.actor import DEFAULT_TENANT, Role
from redrive.domain.handlers import SWEEPS, WEBHOOK, handler_name_of
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.domain.schedule import (
    MAX_START_DELAY,
    MAX_WAIT,
    DueDecision,
    Overlap,
    Schedule,
    elapsed_due_times,
    format_due_time,
)
from redrive.domain.timing import continues_after
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, check_reason, utc_us
from redrive.errors import Conflict, InvalidInput, NotFound, UnknownHandler
from redrive.jobs.schedules.definition import build
from redrive.jobs.schedules.runs import PrepareRuns, ScheduledRun, with_tenant_keys
from redrive.jobs.schedules.service import MAX_DUE_TIMES, OccurrenceView, _occurrence_view, history_route
from redrive.ledger.base import Ledger
from redrive.ledger.queries.search import Page
from redrive.ledger.records import Record
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables import tenant_schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tables.schedules import Occurrence
from redrive.ledger.tables.tenant_schedules import TenantScheduleRow
from redrive.ledger.tx import Tx

MAX_PAYLOAD_BYTES: Final = 64 * 1024
"""Maximum size of a schedule's payload. Workers load hundreds of schedules at once."""
_PAYLOAD_LIMIT: Final = SizeLimit(MAX_PAYLOAD_BYTES, "schedule's payload", hint="pass a reference to the data")
_MAX_PAGE_SIZE: Final = 1000
_MAX_TIMESTAMP: Final = 2**62
_PATH: Final = "/tenant-schedules/{schedule}"
# Inside the class, the method get hides the function.
_LIST_ROUTE: Final = get("/tenant-schedules", "list_tenant_schedules")
_PAYLOAD_ROUTE: Final = get(f"{_PATH}/payload", "get_tenant_schedule_payload", wrapper="SchedulePayload.payload")
_AUDITED_FIELDS: Final = ("handler", "timing", "catch_up", "window_us", "overlap", "jitter_us")


@dataclass(frozen=True, slots=True)
class TenantScheduleView(Record):
    """A tenant's schedule and its current state. Times are microseconds since the Unix epoch."""

    tenant: str
    name: str
    timing: str
    handler: str
    catch_up: str
    window_us: int
    overlap: str
    jitter_us: int
    next_at: int
    """The next unprocessed due time. It is in the past while the schedule waits for its previous run."""
    running: bool
    last: OccurrenceView | None
    """The most recent due time that ran."""
    error: str | None
    """The reason why the next run could not be enqueued. Workers keep retrying."""
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None
    event_type: str | None = None
    """Type of the event that each run publishes, or None if the schedule enqueues jobs."""
    destination: str | None = None
    version: int | None = None

    def trouble(self, now: int) -> str | None:
        """Describe the schedule's problem at time ``now``, or return None if it is healthy or paused."""
        if self.paused_at is not None:
            return None
        if self.error is not None:
            return f"cannot enqueue: {self.error}"
        if self.running:
            # next_at alone understates the wait, because it advances whenever a waiting run is superseded.
            since = min(self.next_at, self.last.decided_at) if self.last and self.next_at <= now else self.next_at
            return "late: the previous run is unfinished" if since < now - MAX_WAIT else None
        if self.next_at < now - MAX_START_DELAY:
            return "late"
        return "the last run is a dead letter" if self.last is not None and self.last.disposition == "dead" else None


class TenantSchedules:
    """The schedules that are created at run time, available as ``app.tenant_schedules``.

    ``check_job(schedule, allow_unknown)`` raises if the application could not run the schedule's jobs.
    ``prepare`` enqueues a manual run.

    All methods block. They raise :class:`~redrive.errors.NotFound` for an unknown schedule, and
    :class:`~redrive.errors.Forbidden` if the actor lacks permission or access to the tenant.
    """

    def __init__(
        self,
        ledger: Ledger,
        check_job: Callable[[Schedule, bool, str], None],
        prepare: PrepareRuns,
        default_zone: tzinfo,
    ) -> None:
        self._default_zone = default_zone
        self._ledger = ledger
        self._check_job = check_job
        self._prepare = prepare

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post(_PATH, "set_tenant_schedule", idempotent_with="name"),
        selectors=("destination",),
        needs_tenant=True,
    )
    def set(
        self,
        name: str,
        handler: str | None = None,
        *,
        tenant: str = DEFAULT_TENANT,
        cron: str | None = None,
        every: timedelta | str | None = None,
        timezone: str | None = None,
        payload: dict[str, Any] | None = None,
        catch_up: str = "latest",
        window: timedelta | str = "1d",
        overlap: str = "buffer_one",
        jitter: timedelta | str = "0s",
        event_type: str | None = None,
        destination: str | None = None,
        version: int | None = None,
        allow_unknown: bool = False,
        reason: str | None = None,
        actor: str = "library",
    ) -> TenantScheduleView:
        """Create a tenant's schedule, or replace its definition.

        The call is idempotent. Omitted options get their defaults, and a paused schedule stays paused. If the timing
        changes, missed runs of the old timing still follow ``catch_up``.

        Args:
            name: The schedule's name, unique within the tenant.
            handler: Name of the handler or task that runs the jobs. Pass either this or ``event_type``.
            tenant: Tenant that owns the schedule and its jobs. Defaults to the caller's only tenant, or ``default``.
            cron: A cron expression. Pass either this or ``every``.
            every: A fixed interval between runs, such as ``15m``.
            timezone: The IANA time zone for ``cron``. Defaults to UTC, or to Django's ``TIME_ZONE``.
            payload: Each run's payload, or a task's arguments as JSON values, up to 64 KiB. redrive adds ``due``.
            catch_up: Which missed runs to make up: ``latest``, ``all`` or ``skip`` (none).
            window: The maximum age of a missed run that is made up.
            overlap: The action if the previous run is unfinished: ``buffer_one`` (wait for it), ``skip`` or ``allow``.
            jitter: The maximum delay added to a run, to spread load.
            event_type: Type of an event to publish instead of running a handler. Requires ``destination``.
            destination: Name or ID of the tenant's destination or endpoint that gets the event.
            version: Version of the event's payload, from 1 to 32,767.
            allow_unknown: Allow a handler that this application does not have.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            InvalidInput: An option is invalid, the handler is unknown, or the payload does not match the task.
            NotFound: The tenant has no such ``destination``.
        """
        owner = _owner(actor, tenant)
        if hasattr(handler, "name"):
            raise InvalidInput("handler must be a name", param="handler", hint=f"pass {handler_name_of(handler)!r}")
        if handler is None and event_type is None:
            raise InvalidInput("a schedule requires either handler or event_type", param="handler")
        if handler in (*SWEEPS, WEBHOOK):
            hint = "to schedule a webhook, pass event_type and destination instead" if handler == WEBHOOK else None
            raise InvalidInput(
                f"a tenant's schedule cannot run the built-in handler {handler!r}", param="handler", hint=hint
            )
        event: dict[str, Any] = {"event_type": event_type, "destination": destination, "version": version}
        _PAYLOAD_LIMIT.check_value(payload)
        schedule = build(
            name,
            handler=handler,
            tenant=owner,
            cron=cron,
            every=every,
            timezone=timezone,
            payload=payload,
            catch_up=catch_up,
            window=window,
            overlap=overlap,
            jitter=jitter,
            **event,
        ).with_default_zone(self._default_zone)
        body = canonical_json(schedule.payload, _PAYLOAD_LIMIT)
        self._check_job(schedule, allow_unknown, actor)
        timing = str(schedule.timing)
        rules = (schedule.catch_up.value, schedule.window_us, schedule.overlap.value, schedule.jitter_us)
        definition = (schedule.tenant, name, schedule.handler, timing, body.decode(), *rules)

        def write(tx: Tx, now: int) -> TenantScheduleView:
            first_due_at = next(schedule.timing.after(now))
            new = TenantScheduleRow(
                *definition, revision=0, decided_at=now, next_at=first_due_at, check_at=first_due_at, **event
            )
            while (old := tenant_schedules.find(tx, new.tenant, name, lock=True)) is None:
                if tenant_schedules.insert(tx, new):  # fails if a concurrent call has just created the schedule
                    append_audit(
                        tx,
                        now,
                        actor,
                        "schedule.created",
                        _target(new),
                        reason,
                        after=json.dumps(_audited(new)),
                        tenant=new.tenant,
                    )
                    return _view(tx, new)
            if old[: len(definition)] == definition and old.event_fields() == new.event_fields():
                return _view(tx, old)
            # Keep the progress, so that a change just after a due time does not skip its run.
            row = TenantScheduleRow._make((*definition, *old[len(definition) :]))._replace(error=None, **event)
            row = _adjust_progress(tx, now, old, row)
            tenant_schedules.update(tx, row._replace(check_at=row.next_at if row.paused_at is None else None))
            after = _audited(row) | {"payload_changed": row.payload != old.payload}
            append_audit(
                tx,
                now,
                actor,
                "schedule.changed",
                _target(row),
                reason,
                json.dumps(_audited(old)),
                json.dumps(after),
                tenant=row.tenant,
            )
            return _view(tx, row)

        return self._ledger.transact_sync(write)

    @operation(Role.VIEWER, "view schedules", BY_TENANT, get(_PATH, "get_tenant_schedule"), selectors=("tenant",))
    def get(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "library") -> TenantScheduleView:
        """Return a tenant's schedule.

        Args:
            name: The schedule's name.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
        """
        return self._ledger.read_sync(lambda tx: _view(tx, _resolve(tx, actor, tenant, name)))

    @operation(Role.OPERATOR, "view payloads", BY_TENANT, _PAYLOAD_ROUTE)
    def payload(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "library") -> dict[str, Any]:
        """Return the payload of a tenant's schedule.

        Args:
            name: The schedule's name.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
        """
        return dict(json.loads(self._ledger.read_sync(lambda tx: _resolve(tx, actor, tenant, name)).payload))

    @operation(Role.VIEWER, "view schedules", BY_TENANT, _LIST_ROUTE)
    def list(
        self, *, tenant: str | None = None, after: str | None = None, limit: int = 100, actor: str = "library"
    ) -> Page[TenantScheduleView]:
        """Return a page of schedules, sorted by tenant and name.

        Args:
            tenant: Include only this tenant's schedules. Defaults to all of the caller's tenants.
            limit: Maximum number of schedules, from 1 to 1,000. Defaults to 100.
        """
        tenants = lookup.resolve_tenants(actor, None if tenant is None else check_label(tenant, "tenant"))
        _check_limit(limit)
        last_tenant, _, last_name = ("" if after is None else check_label(after, "after", max_length=500)).rpartition(
            "/"
        )
        start = (last_tenant, f"{last_name} ")  # sorts after last_name, and before every later name

        def query(tx: Tx) -> Page[TenantScheduleView]:
            rows = tenant_schedules.page(tx, *start, limit + 1) if tenants is None else []
            for owner in sorted(tenants or ()):
                if len(rows) <= limit and owner >= last_tenant:
                    candidates = tenant_schedules.page(tx, *max(start, (owner, "")), limit + 1 - len(rows))
                    rows += [row for row in candidates if row.tenant == owner]
            cursor = f"{rows[limit - 1].tenant}/{rows[limit - 1].name}" if len(rows) > limit else None
            return Page([_view(tx, row) for row in rows[:limit]], cursor)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view schedules", BY_TENANT, history_route(f"{_PATH}/runs", "list_tenant_schedule_runs"))
    def history(
        self,
        name: str,
        *,
        tenant: str = DEFAULT_TENANT,
        decision: str | None = None,
        limit: int = 100,
        before: datetime | None = None,
        actor: str = "library",
    ) -> Sequence[OccurrenceView]:
        """Return the past due times of a tenant's schedule and their outcomes, newest first.

        Args:
            name: The schedule's name. A deleted schedule keeps its history.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
            decision: Include only due times with this decision, such as ``run`` or ``superseded``.
            limit: Maximum number of results, from 1 to 1,000. Defaults to 100.
            before: Include only due times before this timezone-aware time.
        """
        owner, end = _owner(actor, tenant), _MAX_TIMESTAMP if before is None else utc_us(before, "before")
        check_label(name, "name")
        _check_limit(limit)
        if decision is not None and decision not in tuple(DueDecision):
            raise InvalidInput(f"decision must be one of: {', '.join(DueDecision)}", param="decision")

        def query(tx: Tx) -> Sequence[OccurrenceView]:
            if not tenant_schedules.history(tx, owner, name, _MAX_TIMESTAMP, None, 1):
                _resolve(tx, actor, tenant, name)
            rows = tenant_schedules.history(tx, owner, name, end, decision and str(decision), limit)
            return [_occurrence_view(name, Occurrence(*row)) for row in rows]

        return self._ledger.read_sync(query)

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post(f"{_PATH}/run", "run_tenant_schedule", idempotent_with="at"),
        needs_tenant=True,
    )
    def run(
        self,
        name: str,
        at: datetime | None = None,
        *,
        tenant: str = DEFAULT_TENANT,
        reason: str | None = None,
        actor: str = "library",
    ) -> OccurrenceView:
        """Enqueue one run of a tenant's schedule, even if it is paused, and return it.

        Args:
            name: The schedule's name.
            at: The run's due time, timezone-aware and truncated to the second. Defaults to now. It can be a time that
                was skipped. Each due time runs once, so a call with ``at`` is idempotent.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The previous run is unfinished, and runs may not overlap.
            InvalidInput: ``at`` is in the future, or this application does not have the schedule's handler.
        """
        row, now = self._ledger.read_sync(
            lambda tx: (_resolve(tx, actor, tenant, name), ledger_now(tx, self._ledger.estimate()))
        )
        due_at = (now if at is None else utc_us(at, "at")) // SECOND * SECOND
        if due_at > now:
            hint = "use a past time, or omit it to run now"
            raise InvalidInput(f"{format_due_time(due_at)} is in the future", param="at", hint=hint)
        schedule = row.definition()
        try:
            self._check_job(schedule, False, actor)
        except UnknownHandler as exc:  # the job would lack its task's options
            hint = "start this process with the application that has it, as in: redrive up --app MODULE:ATTR"
            raise UnknownHandler(exc.message, param="name", hint=hint) from None

        def write(tx: Tx, now: int) -> OccurrenceView:
            locked = _resolve(tx, actor, tenant, name, lock=True)
            if earlier := _find_run(tx, locked, due_at):
                return earlier
            if (_audited(locked), locked.payload) != (_audited(row), row.payload):
                raise Conflict(f"{name} has just been changed", param="name", hint="review it, and try again")
            if locked.busy and locked.overlap != Overlap.ALLOW:
                hint = "wait for it to finish, or cancel it"
                raise Conflict(f"the previous run of {name} is unfinished", param="name", hint=hint)
            (seq,) = insert(tx, now)
            tenant_schedules.update(tx, locked._replace(run_seq=seq))
            tenant_schedules.record(tx, now, [(locked, due_at, DueDecision.RUN, seq)])
            append_audit(tx, now, actor, "schedule.triggered", _target(locked), reason, tenant=locked.tenant)
            return cast("OccurrenceView", _find_run(tx, locked, due_at))

        with self._prepare([ScheduledRun(with_tenant_keys(schedule), due_at, due_at)]) as insert:
            return self._ledger.transact_sync(write, "enqueue")

    @operation(
        Role.OPERATOR, "manage schedules", BY_TENANT, post(f"{_PATH}/pause", "pause_tenant_schedule"), needs_tenant=True
    )
    def pause(
        self, name: str, *, tenant: str = DEFAULT_TENANT, reason: str, actor: str = "library"
    ) -> TenantScheduleView:
        """Pause a tenant's schedule. Jobs that it has already enqueued still run.

        Args:
            name: The schedule's name.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The schedule is already paused.
        """
        check_reason(reason)

        def write(tx: Tx, now: int) -> TenantScheduleView:
            row = _resolve(tx, actor, tenant, name, lock=True)
            if row.paused_at is not None:
                raise Conflict(f"{name} is already paused by {row.paused_by}: {row.paused_why}", param="name")
            row = row._replace(check_at=None, paused_at=now, paused_by=check_label(actor, "actor"), paused_why=reason)
            tenant_schedules.update(tx, row)
            append_audit(tx, now, actor, "schedule.paused", _target(row), reason, tenant=row.tenant)
            return _view(tx, row)

        return self._ledger.transact_sync(write)

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post(f"{_PATH}/resume", "resume_tenant_schedule"),
        needs_tenant=True,
    )
    def resume(
        self, name: str, *, tenant: str = DEFAULT_TENANT, reason: str | None = None, actor: str = "library"
    ) -> TenantScheduleView:
        """Resume a tenant's schedule. Due times during the pause are skipped, and earlier ones follow ``catch_up``.

        Args:
            name: The schedule's name.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            NotFound: The schedule does not exist or is not paused.
        """

        def write(tx: Tx, now: int) -> TenantScheduleView:
            row = _resolve(tx, actor, tenant, name, lock=True)
            if row.paused_at is None:
                raise NotFound(f"{name} is not paused", param="name")
            row = _carry_over(tx, now, row, row)
            row = row._replace(check_at=row.next_at, error=None, paused_at=None, paused_by=None, paused_why=None)
            tenant_schedules.update(tx, row)
            append_audit(tx, now, actor, "schedule.resumed", _target(row), reason, tenant=row.tenant)
            return _view(tx, row)

        return self._ledger.transact_sync(write)

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post(f"{_PATH}/delete", "delete_tenant_schedule"),
        needs_tenant=True,
    )
    def delete(
        self, name: str, *, tenant: str = DEFAULT_TENANT, reason: str | None = None, actor: str = "library"
    ) -> TenantScheduleView:
        """Delete a tenant's schedule, and return its last state. Its history and enqueued jobs are kept.

        Args:
            name: The schedule's name.
            tenant: Tenant that owns the schedule. Defaults to the caller's only tenant, or ``default``.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.
        """

        def write(tx: Tx, now: int) -> TenantScheduleView:
            row = _resolve(tx, actor, tenant, name, lock=True)
            tenant_schedules.delete(tx, row)
            append_audit(
                tx, now, actor, "schedule.removed", _target(row), reason, json.dumps(_audited(row)), tenant=row.tenant
            )
            return _view(tx, row)

        return self._ledger.transact_sync(write)


def _owner(actor: str, tenant: str) -> str:
    check_label(tenant, "tenant")
    return lookup.resolve_owner(actor, tenant)


def _check_limit(limit: int) -> None:
    if type(limit) is not int or not 1 <= limit <= _MAX_PAGE_SIZE:
        raise InvalidInput(f"limit must be 1 to {_MAX_PAGE_SIZE:,}", param="limit")


def _resolve(tx: Tx, actor: str, tenant: str, name: str, *, lock: bool = False) -> TenantScheduleRow:
    """Return a schedule in the actor's scope, or raise :class:`NotFound`."""
    owner = _owner(actor, tenant)
    row = tenant_schedules.find(tx, owner, check_label(name, "name"), lock=lock)
    if row is None:
        hint = "check the tenant and the name with: redrive schedule list"
        raise NotFound(f"tenant {owner!r} has no schedule {name!r}", param="name", hint=hint)
    return row


def _find_run(tx: Tx, row: TenantScheduleRow, due_at: int) -> OccurrenceView | None:
    latest = map(Occurrence._make, tenant_schedules.history(tx, row.tenant, row.name, due_at + 1, "run", 1))
    return next((_occurrence_view(row.name, occurrence) for occurrence in latest if occurrence.due_at == due_at), None)


def _adjust_progress(tx: Tx, now: int, old: TenantScheduleRow, new: TenantScheduleRow) -> TenantScheduleRow:
    """Adapt the progress that ``new`` inherits from ``old`` to a change of destination or timing."""
    if new.destination != old.event_fields().get("destination"):
        new = new._replace(run_seq=None, busy=False)  # the old destination may hold its run for days
    return new if new.timing == old.timing else _carry_over(tx, now, old, new)


def _carry_over(tx: Tx, now: int, old: TenantScheduleRow, new: TenantScheduleRow) -> TenantScheduleRow:
    """Advance ``new`` to now. Request the first 1,000 unprocessed due times of ``old``, or skip those in its pause."""
    since = max(now, old.decided_at)  # a worker may have advanced the schedule during the lock wait
    timing = read_timing(new.timing)
    try:
        old_timing = read_timing(old.timing)
        due_times, _ = elapsed_due_times(old_timing, old.decided_at, now, MAX_DUE_TIMES)
        since = continues_after(old_timing, timing, since)
    except InvalidInput:  # this host lacks the old time zone, which must not prevent a change to another one
        due_times = []
    active_until = old.paused_at or now
    decided = [(old, at, DueDecision.REQUESTED if at <= active_until else DueDecision.PAUSED, None) for at in due_times]
    passed, _ = elapsed_due_times(timing, since, now, MAX_DUE_TIMES)  # the new zone's clock is ahead
    decided += [(old, at, DueDecision.PAUSED if old.paused_at else DueDecision.REQUESTED, None) for at in passed]
    tenant_schedules.record(tx, now, decided)
    since = max(since, now)
    waiting = [at for at in (old.next_at, *([] if old.paused_at else passed)) if at <= active_until]
    return new._replace(decided_at=since, next_at=min(waiting, default=next(timing.after(since))))


def _audited(row: TenantScheduleRow) -> dict[str, Any]:
    """Return the definition without its payload, which the audit log must not contain."""
    return {field: getattr(row, field) for field in _AUDITED_FIELDS} | row.event_fields()


def _target(row: TenantScheduleRow) -> str:
    """Return the audit target, cut to the maximum length of one."""
    return f"schedule {row.tenant}/{row.name}"[:400].rstrip()


def _view(tx: Tx, row: TenantScheduleRow) -> TenantScheduleView:
    last_runs = tenant_schedules.history(tx, row.tenant, row.name, _MAX_TIMESTAMP, "run", 1) if row.run_seq else []
    return TenantScheduleView(
        tenant=row.tenant,
        name=row.name,
        **_audited(row),
        next_at=row.next_at,
        running=bool(row.busy),
        last=_occurrence_view(row.name, Occurrence(*last_runs[0])) if last_runs else None,
        error=row.error,
        paused_at=row.paused_at,
        paused_by=row.paused_by,
        paused_why=row.paused_why,
    )
