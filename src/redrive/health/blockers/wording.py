"""The summary, remedy and command of each cause. No other module puts a blocker into words."""

import shlex
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from redrive.domain.handlers import WITHHELD, runs_user_code
from redrive.domain.internal import JOB_TYPE_ADVICE, NO_OWNER, destination_arguments, release_command
from redrive.domain.limits import MAX_TOKENS, Breaker, Gate, GateKind, Rate
from redrive.domain.ordering import is_sequence
from redrive.domain.recovery import RecoveryOption
from redrive.domain.release import ReplayState
from redrive.domain.text import plural
from redrive.domain.watch import StallReason
from redrive.health import capacity
from redrive.health.blockers.records import BlockerCode
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.inheritance import inherited_key
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.pauses import is_erasure_pause
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure
from redrive.ledger.maintenance.queue_stops import QueueStop
from redrive.ledger.records import PauseView, format_whole_seconds
from redrive.ledger.statements import sql
from redrive.ledger.stats.backlog import BacklogGroup, KeyQueue, UnusableDestination
from redrive.ledger.stats.hangs import Hang, end_command
from redrive.ledger.stats.load import Load, WaitCondition
from redrive.ledger.stats.unsent import UnsentEvents, UnsentJobs
from redrive.ledger.tables.replay_plans import ReplayView, build_failed_command
from redrive.ledger.tables.watches import QueueStall
from redrive.ledger.times import format_iso, format_utc
from redrive.ledger.tx import Tx

_ASK_OPERATOR: Final = "an operator can see the details in the status of all tenants"
_SHARED_STATES: Final = {
    BlockerCode.DISABLED: "is disabled",
    BlockerCode.SECRETS_EXPIRED: "has no valid signing secret",
    BlockerCode.PAUSED: "is paused",
    BlockerCode.THROTTLED: "is rate limiting us",
    BlockerCode.BREAKER_OPEN: "has an open circuit breaker",
    BlockerCode.RATE: "is at its rate limit",
    BlockerCode.CONCURRENCY: "is at its concurrency limit",
}


class Wording(NamedTuple):
    """A cause in words, with the action to take and its command."""

    summary: str
    remedy: str
    command: str | None = None

    def __str__(self) -> str:
        return f"{self.summary}; {self.remedy}" + (f": {self.command}" if self.command else "")


def format_time(us: int, now: int) -> str:
    """Format a time as ``2026-08-21 10:02:00Z (3 min ago)``."""
    return f"{format_utc(us, digits=abs(us - now) < 10_000_000)} ({format_relative_time(us, now)})"


def format_relative_time(us: int, now: int) -> str:
    """Format a time as ``3 min ago``, ``in 0.2 s`` or ``now``."""
    distance_us = abs(us - now)
    if distance_us < 50_000:
        return "now"
    text = f"{distance_us / 1e6:.1f} s" if distance_us < 10_000_000 else format_whole_seconds(distance_us)
    return f"in {text}" if us > now else f"{text} ago"


def worker_command(names: Iterable[str]) -> str:
    """Return the command that starts a worker for these pools."""
    return " ".join(["redrive worker", *(f"--pool {name}" for name in sorted(set(names)))])


def of_tenant(tenant: str) -> str:
    """Return the words that follow the name of a tenant's object."""
    return "" if tenant in ("default", NO_OWNER) else f" of tenant {tenant}"


def tenant_option(tenant: str | None) -> str:
    """Return the option that limits a command to a tenant, with a leading space."""
    return "" if tenant is None else f" --tenant {shlex.quote(tenant)}"


def _since(at: int | None, now: int) -> str:
    return "" if at is None else f" since {format_time(at, now)}"


def _in_parentheses(text: str | None) -> str:
    return f" ({text})" if text else ""


# --- workers -----------------------------------------------------------------------------------------


def ledger_copied() -> Wording:
    summary = "the ledger was restored, copied or moved, so nothing is sent, deleted or consumed"
    remedy = "if the original is still in use, run redrive ledger adopt; if this database replaces it"
    return Wording(summary, remedy, "redrive ledger declare-original")


def no_worker() -> Wording:
    return Wording("no worker is running", "run redrive worker, or with a console", "redrive up")


def unserved(group: BacklogGroup, pool: str | None) -> Wording:
    handler = f"handler {group.handler} with envelope version {group.envelope_version}"
    if pool is None:
        summary = f"no running worker executes {handler}"
        return Wording(summary, "start one whose application has that handler", worker_command(()))
    summary = f"no running worker executes the waiting work in pool {pool}, such as {handler}"
    return Wording(summary, "start one", worker_command([pool]))


def imported_differently(group: BacklogGroup, worker_name: str) -> Wording:
    function = worker_name.rpartition(".")[2]
    return Wording(
        f"no running worker executes handler {group.handler}, but one has {worker_name}, "
        "so the task's module is probably imported by two paths",
        "use the workers' import path in every process, and to run the waiting jobs, deploy "
        f'app.task(name="{group.handler}")({function}.function) with the task\'s options; then compare the names',
        "redrive worker versions",
    )


def hanging(hang: Hang, tenant: str | None) -> Wording:
    state = "in a busy loop" if hang.is_looping else "making no progress"
    if hang.blocks_loop or hang.past_timeout:
        state = "blocking a worker's event loop" if hang.blocks_loop else "stuck past the timeout"
    owner = of_tenant(min(hang.tenants)) if len(hang.tenants) == 1 else ""
    location = f" at {hang.location}" if hang.location else ""
    summary = f"handler {hang.handler} has {plural(hang.attempts, 'attempt')}{owner} {state}{location}"
    paused = "handler" if tenant is None else "tenant"
    remedy = f"unless that is expected, end the hang and pause the {paused}, which you must resume after the fix"
    return Wording(summary, remedy, end_command(hang.handler, tenant, include_active=hang.is_looping))


def not_starting(group: BacklogGroup, *, is_busy: bool) -> Wording:
    subject, command = f"due deliveries of handler {group.handler}", f"redrive why {group.delivery}"
    if group.condition == WaitCondition.LOST:
        summary = f"attempts of handler {group.handler} lost their worker, and have not been recovered"
        return Wording(summary, "check the logs of the workers and the relay", command)
    if is_busy:
        remedy = "inspect long attempts with redrive worker stacks, or add a worker"
        return Wording(f"{subject} wait for busy workers", remedy, _worker_for(group))
    summary = f"{subject} do not start, and the cause is unknown"
    return Wording(summary, "check the logs of the workers and the relay, or start a new worker", _worker_for(group))


def paced(group: BacklogGroup) -> Wording:
    summary = f"due deliveries of handler {group.handler} queue under a rate or concurrency limit"
    return Wording(summary, "workers have free slots, so review the limit", f"redrive why {group.delivery}")


def blocked(group: BacklogGroup) -> Wording:
    summary = f"due deliveries of handler {group.handler}{of_tenant(group.tenant)} wait for a lock or sequence"
    return Wording(summary, "fix or cancel the delivery that has its turn", f"redrive why {group.delivery}")


def passed_over(group: BacklogGroup) -> Wording:
    summary = f"due deliveries of tenant {group.tenant} do not start, although workers are running"
    return Wording(summary, "find out what they wait for, or add a worker", f"redrive why {group.delivery}")


def unreachable(subject: str) -> Wording:
    remedy = "a worker of this release repairs that in about a minute; start one if none is running"
    return Wording(f"{subject} cannot continue, because a wake-up was lost", remedy, worker_command(()))


def _worker_for(group: BacklogGroup) -> str:
    return worker_command([group.pool] if group.pool else ())


def overload(load: Load) -> Wording:
    summary = capacity.describe_overload(load).removeprefix("overloaded: ")
    return Wording(summary, capacity.format_remedies(load))


def foreign_hang() -> Wording:
    """Describe a hang to a tenant that only waits for it."""
    return Wording("attempts that do not finish occupy the workers", _ASK_OPERATOR)


def shared_scope(scope: Gate, code: BlockerCode) -> Wording:
    """Describe a restriction on a scope that tenants share, without the details that would reveal their work."""
    return Wording(f"{scope} {_SHARED_STATES[code]}", _ASK_OPERATOR)


# --- deliveries and destinations ---------------------------------------------------------------------


def key_label(key_id: int, name: str, head: BacklogGroup) -> str:
    target = f" to destination {head.destination_name}" if head.destination_name else ""
    return f"{'sequence' if is_sequence(key_id) else 'lock'} {name!r}{target}{of_tenant(head.tenant)}"


def sequence_stopped(queue: KeyQueue, head: BacklogGroup, *, is_confined: bool, is_disabled: bool) -> Wording:
    label = key_label(queue.key_id, queue.name, head)
    if queue.replay is not None:
        if is_confined and set(queue.replay.shown.get("tenants", ())) != {head.tenant}:
            return Wording(f"{label} waits for a shared replay", "ask an unrestricted operator to resume or cancel it")
        return awaits_replay(f"{label} waits", queue.replay, queue.recovery_option)
    summary = f"{label} is stopped by dead letter {head.delivery}"
    if queue.is_withdrawn:
        return Wording(
            summary, "it cannot be replayed, so cancel it", f"redrive cancel {head.delivery} --reason withdrawn"
        )
    if queue.was_held:
        return Wording(summary, "it was on hold when it died, so check why", f"redrive show {head.delivery}")
    option = queue.recovery_option or (RecoveryOption.INCLUDE_RETRYABLE if runs_user_code(head.handler) else "")
    command = f"redrive recover {head.delivery}{option} --reason fixed"
    action = "recover it"
    if is_disabled:
        action = f"enable destination {head.destination_name}, recovering all of its failed deliveries"
        command = f"redrive recover --destination {head.destination}{queue.recovery_option} --resume --reason fixed"
    check = ", check that a second run is safe" if option is RecoveryOption.ALLOW_IN_DOUBT else ""
    return Wording(summary, f"cancel the dead letter, or fix its cause{check} and {action}", command)


def awaits_replay(subject: str, replay: ReplayView, option: RecoveryOption = RecoveryOption.NONE) -> Wording:
    summary, alternative = f"{subject} for replay {replay.id}", "cancel the replay to let newer deliveries go first, or"
    if replay.state is ReplayState.HALTED:
        command = f"redrive resume {replay.id} --reason fixed"
        remedy = f"{alternative} resume it"
        if retry := build_failed_command(replay, option):
            remedy = f"to keep the order, first recover its failed deliveries ({retry}), then resume it"
        return Wording(f"{summary}, which is halted", remedy, command)
    if replay.awaits_approval:
        command = f"redrive replay approve {replay.id} --reason checked"
        return Wording(f"{summary}, which needs approval", f"{alternative} have a second person approve it", command)
    if replay.state is ReplayState.PLANNED:
        command = f"redrive replay start {replay.id}"
        return Wording(f"{summary}, which has not started", f"{alternative} start it", command)
    return Wording(summary, "a running worker will continue the sequence")


def not_consumed(stall: QueueStall) -> Wording:
    state, remedy = {
        StallReason.PAUSED: ("is paused", "resume the queue in BullMQ"),
        StallReason.NO_CONSUMER: ("has no active consumer", "start the queue's consumer"),
        StallReason.BACKLOG: ("has a backlog", "wait or add consumers"),
        StallReason.HIDDEN_DEAD_LETTERS: ("has dead letters in flight", "stop other readers of its dead-letter queue"),
    }[StallReason(stall.reason)]
    summary = f"replayed messages wait for the broker's queue {stall.broker_queue}, which {state}"
    return Wording(summary, f"{remedy}, and the replay continues by itself; check again", "redrive status")


def queue_stopped(stop: QueueStop) -> Wording:
    if not stop.queue:
        remedy = "fix the cause in the workers' logs, such as a missing privilege; list the workers"
        return Wording(f"{stop.activity} keeps failing", remedy, "redrive worker list")
    state, remedy = {
        "failing": ("keeps failing", "fix the cause in the workers' logs, such as the broker's URL or credentials"),
        "no_worker": ("has stopped, because no worker has its handler", "start a worker with it, or correct consume"),
        "paused": ("has stopped, because its handler is paused", "end the pause before the broker's messages expire"),
        "backlog": ("has stopped, because its handler has too many waiting jobs", "raise max_backlog"),
        "poison": ("has found poison messages", "fix their producer; the workers' logs give the reasons"),
    }[stop.reason]
    return Wording(f"{stop.activity} queue {stop.queue} {state}", f"{remedy}; see the queue's state", "redrive status")


def ageing(describe: Callable[[], Wording]) -> Wording:
    words = describe()
    return words._replace(summary=f"{words.summary}; waiting work has used half of its max_age, after which it dies")


def held(group: BacklogGroup) -> Wording:
    return Wording(
        f"deliveries{of_tenant(group.tenant)} are held by an operator",
        "list them with redrive delivery list --held, and resume each one",
        f"redrive resume {group.delivery} --reason checked",
    )


def withheld(tenant: str | None) -> Wording:
    return Wording(
        "after_delete jobs are withheld, because other rows have their values or their tenant has moved",
        "running one may delete a file that is in use; review them, and cancel or resume each one; "
        "if rows share files by design, add skip_if_in_use = true to the policy's after_delete",
        f"redrive delivery list --held --destination {WITHHELD}{tenant_option(tenant)}",
    )


def disabled(destination: UnusableDestination, now: int) -> Wording:
    if destination.is_removed:
        return Wording("the destination was removed", "a running worker will cancel its deliveries")
    subject = f"destination {destination.name}{of_tenant(destination.tenant)}"
    summary = f"{subject} is disabled{_since(destination.disabled_at, now)}{_in_parentheses(destination.disabled_why)}"
    if destination.is_disabled_by_customer:
        return Wording(summary, "its deliveries wait until the customer enables it")
    if destination.probe_at is not None:
        summary += f"; next trial delivery {format_time(destination.probe_at, now)}"
        command = f"redrive recover --destination {destination.destination_id} --resume --reason fixed"
        return Wording(summary, "fix the receiver, then enable it and send its failed deliveries first", command)
    return Wording(summary, "resume it", f"redrive resume --destination {_arguments(destination)} --reason fixed --yes")


def secrets_expired(destination: UnusableDestination, expired_at: int) -> Wording:
    subject = f"the last signing secret of destination {destination.name}{of_tenant(destination.tenant)}"
    summary = f"{subject} expired at {format_utc(expired_at)}, so nothing can be sent"
    file_name = f"{destination.destination_id}-{expired_at // 1_000_000}.secret"
    command = f"redrive destination rotate-secret {_arguments(destination)} --generate-secret {file_name}"
    return Wording(summary, "add a secret that the workers can read, and give it to the receiver", command)


def _arguments(destination: UnusableDestination) -> str:
    return destination_arguments(destination.name, destination.tenant)


def failing(subject: str, cause: str, command: str | None, *, is_imported: bool = False) -> Wording:
    is_in_doubt = is_imported or "--allow-in-doubt" in shlex.split(command or "")
    check = " and check that a second run is safe" if is_in_doubt else ""
    return Wording(f"{subject} {cause}", f"fix the cause{check}, then recover the deliveries", command)


def slowed(handler: str, tenant: str) -> Wording:
    return Wording(
        f"the {handler} jobs{of_tenant(tenant)} keep failing, and are slowed until one succeeds",
        "see why",
        f"redrive failures{tenant_option(tenant)}",
    )


def unsent(events: UnsentEvents) -> Wording:
    subject = f"destination {events.name}{of_tenant(events.tenant)}"
    summary = f"nobody receives the events of type {events.event_type} that name {subject}"
    if events.is_removed:
        return Wording(f"{summary}, which was removed", "publish them to another destination")
    if events.is_only_for_jobs:
        return Wording(f"{summary}, because the type is only for jobs", JOB_TYPE_ADVICE)
    filters = f"--event-type {events.event_type} --since {format_iso(events.since_at)}"
    command = f"redrive resend --backfill --destination {events.destination_id} {filters}"
    return Wording(summary, "subscribe it to the type, then backfill them", command)


def expiring(handler: str, size: int) -> Wording:
    return Wording(
        f"the last {plural(size, 'job')} of handler {handler} expired before they started",
        "check that a worker runs the handler and keeps up, or lengthen its expires; see the expired jobs",
        f"redrive delivery list --handler {shlex.quote(handler)} --state no_op",
    )


def unsent_jobs(jobs: UnsentJobs) -> Wording:
    return Wording(
        f"the {jobs.event_type} events without a destination were not sent, "
        "because the type has been used only for jobs",
        "publish them to an internal destination with new event IDs (this is an incident until an hour after the last "
        f"one, and then a warning); only if they are for customers, run {release_command(jobs.event_type)}",
    )


def overdue_erasure(overdue: OverdueErasure, *, is_confined: bool) -> Wording:
    subject, policy = f"cleanup policy {overdue.policy} has", shlex.quote(overdue.policy)
    summary = f"{subject} {plural(overdue.size, 'archived record')} overdue for erasure"
    remedy, command = "read the workers' warnings, and check the policies", "redrive sweep check"
    if overdue.kind == "jobs":
        summary = f"{subject} {plural(overdue.size, 'after_delete job')} waiting to be enqueued"
        remedy = f"end any pause of their task or tenant; otherwise {remedy}"
    elif overdue.pause:
        summary += f", because {'expiry' if is_confined else overdue.pause} is paused"
        remedy = "they are erased when the pause ends; to keep them, first place holds or extend their sweeps"
        command = f"redrive sweep list {policy}"
    return Wording(summary, _ASK_OPERATOR) if is_confined else Wording(summary, remedy, command)


# --- limit scopes ------------------------------------------------------------------------------------


def _source(view: LimitView) -> str:
    return f" (inherited from {view.gate.template})"


class ScopeWording:
    """The wording of the restrictions on limit scopes. Each method can query the ledger."""

    def __init__(self, tx: Tx, now: int, names: ScopeFormatter) -> None:
        self._tx, self._now, self._names = tx, now, names

    def paused(self, view: LimitView, pause: PauseView | None = None) -> Wording:
        """Describe a scope's pause, which is looked up unless it is given."""
        until, summary = view.paused_until_at, f"{self._names.distinct_scope(view.gate)} is paused"
        end = "must be resumed manually" if until is None else f"resumes {format_time(until, self._now)}"
        known = [(pause.paused_at, until, pause.actor, pause.reason, pause.age == "stop")] if pause else []
        params = (int(view.gate.kind), view.name)
        for since, _, actor, reason, stops_age in known or self._tx.rows(sql("why_pause"), params):
            summary += f' by {actor}{_since(since, self._now)} ("{reason}")'
            if is_erasure_pause(self._tx, view.gate):
                return Wording(summary, "let a worker finish the erasure", "redrive ledger erasures")
            end += "; max_age is suspended, but jobs with expires still expire" if stops_age else ""
        return Wording(f"{summary}; {end}", "end the pause", f"redrive resume {self._options(view)} --reason over")

    def throttled(self, view: LimitView) -> Wording:
        name = self._names.gate(view.gate)
        limiter = name if view.gate.kind is GateKind.DESTINATION else f"a receiver for {name}"
        until = format_time(view.blocked_until_at or self._now, self._now)
        summary = f"{limiter} is rate limiting us until {until}{_in_parentheses(view.blocked_why)}"
        return Wording(summary, "deliveries continue then; see the backlog", self._why(view.gate))

    def breaker(self, view: LimitView) -> Wording:
        now, until = self._now, view.breaker_until_at or self._now
        events = limit_scopes.history(self._tx, view.gate, 10)
        reason = next((reason for _, _, event, reason in events if event in ("opened", "reopened")), None)
        details = f"{_since(view.breaker_since_at, now)}{_in_parentheses(reason)}"
        if view.breaker == Breaker.OPEN.label:
            state = f"open{details}; next trial delivery {format_time(until, now) if until > now else 'now'}"
        elif until > now:
            state = f"half-open{details}: a trial delivery is running, with a result due by {format_time(until, now)}"
        else:
            state = f"half-open{details}: a trial delivery was lost, so another will be sent"
        summary = f"circuit breaker of {self._names.gate(view.gate)} {state}"
        return Wording(summary, "it closes when a trial delivery succeeds; see the backlog", self._why(view.gate))

    def rate(self, view: LimitView) -> Wording:
        name, new_rate = self._names.gate(view.gate), "none"
        limit = f"the rate limit of {name}: {view.rate}" if view.handler else f"{name}'s rate limit of {view.rate}"
        if view.gate.kind is GateKind.ALL:
            limit = f"the global rate limit of {view.rate}"
        elif "rate" in view.inherited:
            limit += _source(view)
        elif view.origin == limit_scopes.ADAPTIVE:
            limit = f"{name}'s adaptive rate limit of {view.rate} (learned from 429 responses)"
        own_rate, template = view.limit.rate, view.gate.template
        if view.rate and (
            "rate" in view.inherited or (own_rate and template and limit_scopes.get_limit(self._tx, template).rate)
        ):
            rate = Rate.parse(view.rate)  # without a rate of its own, the scope would inherit the template's
            new_rate = str(Rate(min(2 * rate.tokens, MAX_TOKENS), per_us=rate.per_us))
        summary = f"waiting for {limit}, next token {format_relative_time(view.next_token_at or self._now, self._now)}"
        remedy = "raise or remove the limit" if new_rate == "none" else "wait, or set a higher rate for this scope"
        return Wording(summary, remedy, f"redrive limit set {self._options(view)} --rate {new_rate}")

    def oldest_start(self, scope: Gate) -> int | None:
        """Return the start of the oldest attempt that counts towards a scope's concurrency limit."""
        started_at: int | None = self._tx.rows(sql("why_places"), (int(scope.kind), scope.name, self._now))[0][0]
        return started_at

    def concurrency(self, view: LimitView) -> Wording:
        is_inherited = "concurrency" in view.inherited
        oldest_at = self.oldest_start(inherited_key(view.gate) if is_inherited else view.gate)
        oldest = "" if oldest_at is None else f", the oldest{_since(oldest_at, self._now)}"
        usage = f"{view.in_use} of {view.concurrency} attempts running{oldest}"
        source = _source(view) if is_inherited else ""
        return Wording(
            f"waiting for the concurrency limit of {self._names.gate(view.gate)}{source}: {usage}",
            "wait for the running attempts, or raise the limit",
            f"redrive limit set {self._options(view)} --concurrency {view.in_use + 1}",
        )

    def _options(self, view: LimitView) -> str:
        return self._names.exact_options(view.gate)

    def _why(self, scope: Gate) -> str:
        return "redrive why" if scope.kind is GateKind.ALL else f"redrive why {self._names.options(scope)}"
