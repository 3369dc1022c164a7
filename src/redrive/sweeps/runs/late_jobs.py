"""Repeat the reuse check of ``after_delete`` jobs that run late, whatever delayed them.

One check covers a group of jobs. It replaces each job that must be withheld with a held one, and stores its time in the
ledger for all workers. A worker that cannot check stores a request instead, for the workers that maintain the policy.

A job from a release before 0.9.0 has no stamp. Its key names its policy, whose present definition supplies the lookups.
"""

import json
import logging
import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, Literal, NamedTuple

import sqlalchemy as sa

from redrive.domain.delivery import Lease
from redrive.domain.handlers import WITHHELD
from redrive.domain.identity import delivery_id
from redrive.domain.job_options import options_of
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import THROTTLED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import MINUTE
from redrive.errors import NotFound, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archive_storage.outbox import REPLACEMENT
from redrive.sweeps.archives.archive import resolve_jobs
from redrive.sweeps.archives.known_policies import KnownPolicies, unknown_policy
from redrive.sweeps.archives.reuse_check import Reuse, find_withheld
from redrive.sweeps.archives.reuse_lookups import ReusePlanner
from redrive.sweeps.archives.tenant_kinds import job_separator
from redrive.sweeps.archives.withheld_jobs import enqueue_withheld
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import read_schema
from redrive.sweeps.database.archive_tables import are_installed
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ledger_tenant
from redrive.sweeps.runs.outbox_relay import JobQueue, log_withheld
from redrive.sweeps.selection.target import SweptDatabase, error_summary

VALID_US: Final = 5 * MINUTE
"""How long a check is trusted. It exceeds the longest deferral, so that a requested check is valid when it is used."""
GROUP_SIZE: Final = 10_000
_RETRY_US: Final = MINUTE
_UNCHECKED: Final = Outcome(OutcomeKind.DEFERRED, Category.OWN_FAULT, flags=Flag.TOLD_TO_WAIT)
_PAUSED: Final = Outcome(
    OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=MINUTE, flags=Flag.TOLD_TO_WAIT | Flag.SNOOZED
)
"""A snooze, because a deferral would be claimed again every second."""
_CheckEvent = Literal["requested", "started", "done"]
_log = logging.getLogger("redrive.cleanup")


class _JobGroup(NamedTuple):
    """The jobs of a policy and handler among ``GROUP_SIZE`` consecutive deliveries."""

    policy: str
    handler: str
    first_seq: int


class LateJobs:
    """Lets a sweep's job start only after a recent reuse check, and while its swept tenant is not paused."""

    def __init__(self, known: KnownPolicies, queue: JobQueue, ledger: Callable[[], Ledger]) -> None:
        self._known, self._queue, self._ledger = known, queue, ledger
        self._checking = threading.Lock()
        self._covered: dict[_JobGroup, tuple[int, frozenset[int]]] = {}
        """The time and the seqs of this process's recent checks. An unstamped job can arrive after a check."""

    def checked_fields(self, handler: str) -> set[frozenset[str]]:
        """Return the payload fields of each configured ``after_delete`` job of a handler that needs a reuse check."""
        return {
            frozenset(job.columns or policy.key_columns)
            for policy in self._known.configured.values()
            for job in policy.after_delete
            if job.handler == handler and job.check_reuse
        }

    async def screen(self, lease: Lease) -> Outcome | None:
        """Return None if a job may start, or else the outcome that ends its lease without using an attempt."""
        options = options_of(lease.options)
        if (refusal := await self._screen_reuse(lease, options.reuse_check)) is not None:
            return refusal
        if options.swept_tenant is None:
            return None
        # A claim obeys only the pauses of the tenant under which the job is stored.
        ledger, scope = self._ledger(), Gate(GateKind.TENANT, options.swept_tenant)
        view = await ledger.read(lambda tx: limit_scopes.find(tx, ledger.estimate(), scope))
        return _PAUSED if view is not None and view.paused else None

    async def _screen_reuse(self, lease: Lease, stamp: str | None) -> Outcome | None:
        if stamp:
            entry, checked_at = outbox.decode_stamp(stamp)
            is_valid = abs(self._ledger().estimate() - checked_at) < VALID_US  # a clock can be set back
            policy = None if is_valid else entry.policy
        else:
            policy = await self._policy_of_unstamped(lease) if stamp is None else None
        if policy is None:
            return None
        group = _JobGroup(policy, lease.handler, lease.seq - lease.seq % GROUP_SIZE)
        return await to_daemon_thread(self._screen, lease, group)

    async def _policy_of_unstamped(self, lease: Lease) -> str | None:
        """Return the configured policy that created a job. Only a payload that fits one costs a query."""
        if lease.destination == WITHHELD or _fields_of(lease.payload) not in self.checked_fields(lease.handler):
            return None
        rows = await self._ledger().read(lambda tx: tx.rows(sql("reuse_job_key"), (lease.seq,)))
        policy = outbox.policy_of_key(rows[0][0]) if rows else None
        return policy if policy in self._known.configured else None

    def serve_requests(self, target: SweptDatabase, policy: RetentionPolicy) -> bool:
        """Run the checks that workers have requested, and return whether there were any. Deletes expired times."""
        ledger, did_work = self._ledger(), False
        for name, handler, first_seq, event, at in ledger.peek_sync(lambda tx: tx.rows(sql("reuse_checks"))):
            group = _JobGroup(name, handler, first_seq)
            is_ours = event == "requested" and name == policy.name and handler in self._queue.handlers()
            if is_ours and self._try_start(group):
                self._check(group)
                did_work = True
            elif ledger.estimate() - at > 2 * VALID_US:
                ledger.transact_sync(partial(_forget_event, group, event), "maintenance")
        return did_work

    def _try_start(self, group: _JobGroup) -> bool:
        """Return whether this worker should run a requested check. One worker may try every ``_RETRY_US``."""

        def start(tx: Tx, now: int) -> bool:
            return tx.run(sql("reuse_check_start"), (*group, now, now - _RETRY_US)) > 0

        return not self._is_recent(group, "started", _RETRY_US) and self._ledger().transact_sync(start, "maintenance")

    def _screen(self, lease: Lease, group: _JobGroup) -> Outcome | None:
        if not (self._is_checked(lease, group) or self._check_or_request(lease, group)):
            return _UNCHECKED
        if not self._ledger().peek_sync(partial(_is_replaced, lease)):
            return None
        self._ledger().transact_sync(partial(_cancel_replaced, [lease.seq]))  # a check cannot cancel a dead letter
        return THROTTLED  # any deferral completes the cancellation

    def _is_checked(self, lease: Lease, group: _JobGroup) -> bool:
        if options_of(lease.options).reuse_check:
            return self._is_recent(group, "done", VALID_US)
        checked_at, seqs = self._covered.get(group, (0, ()))
        return lease.seq in seqs and abs(self._ledger().estimate() - checked_at) < VALID_US

    def _is_recent(self, group: _JobGroup, event: _CheckEvent, within_us: int) -> bool:
        rows = self._ledger().peek_sync(lambda tx: tx.rows(sql("reuse_check_time"), (*group, event)))
        return any(self._ledger().estimate() - at < within_us for (at,) in rows)

    def _check_or_request(self, lease: Lease, group: _JobGroup) -> bool:
        """Return whether the group has been checked, by this call or by one that it waited for."""
        with self._checking:
            if self._is_checked(lease, group):
                return True
            if self._is_recent(group, "requested", _RETRY_US):
                return False
            try:
                self._check(group)
            except (sa.exc.DBAPIError, RedriveError) as exc:
                problem = exc.message if isinstance(exc, RedriveError) else error_summary(exc)
                message = "%s: late after_delete jobs of %s wait until a worker with this policy can check them: %s"
                _log.warning(message, group.policy, group.handler, problem)
                self._ledger().transact_sync(partial(_record_event, group, "requested"), "maintenance")
                return False
            return True

    def _check(self, group: _JobGroup) -> None:
        ledger, (target, policy) = self._ledger(), self._locate(group.policy)
        entries, seqs = ledger.read_sync(partial(_read_jobs, group))
        withheld: dict[str, Reuse] = {}
        for similar in outbox.group_by_kind(entries):
            if not similar[0].is_planned:
                lookups = _plan_lookups(target, policy, similar[0])
                similar[:] = [entry._replace(lookups=lookups) for entry in similar]
            withheld |= find_withheld(target, policy, similar)
        separate = job_separator(target, policy, {entry.tenant for entry in entries if withheld})
        replacements = [
            (self._queue.prepare(group.handler, payload, key + REPLACEMENT, ledger_tenant(entry.tenant)), reuse)
            for entry in entries
            for key, payload in entry.payloads.items()
            if (reuse := withheld.get(key))
        ]

        def record(tx: Tx, now: int) -> None:
            _record_event(group, "done", tx, now)  # makes other workers wait
            _forget_event(group, "requested", tx, now)
            if withheld:
                _cancel_replaced([seqs[key] for key in withheld], tx, now)
                enqueue_withheld(ledger, [(separate(job), reuse) for job, reuse in replacements], tx, now)

        ledger.transact_sync(record)
        now = ledger.estimate()
        recent = {other: check for other, check in self._covered.items() if now - check[0] < VALID_US}
        self._covered = recent | {group: (now, frozenset(seqs.values()))}
        log_withheld(group.policy, group.handler, withheld)

    def _locate(self, name: str) -> tuple[SweptDatabase, RetentionPolicy]:
        if (policy := self._known.configured.get(name) or self._known.removed().get(name)) is None:
            raise unknown_policy(name, self._known.configured)
        target = self._known.targets.for_policy(policy)
        with target.read_transaction() as db:
            if not are_installed(db):  # in this worker, the stored path or variable names another database
                raise NotFound("sweeps are not installed in the database that this worker reached")
        return target, policy


def _record_event(group: _JobGroup, event: _CheckEvent, tx: Tx, now: int) -> None:
    tx.run(sql("reuse_check_set"), (*group, event, now))


def _forget_event(group: _JobGroup, event: _CheckEvent, tx: Tx, now: int) -> None:
    tx.run(sql("reuse_check_delete"), (*group, event))


def _read_jobs(group: _JobGroup, tx: Tx) -> tuple[list[outbox.OutboxEntry], dict[str, int]]:
    """Return the group's jobs that can still run as outbox entries, and their seqs by idempotency key."""
    entries: dict[object, outbox.OutboxEntry] = {}
    seqs, params = {}, (group.handler, group.first_seq, group.first_seq + GROUP_SIZE)
    for seq, key, tenant, destination, payload, stored_options in tx.rows(sql("reuse_runnable_jobs"), params):
        if not payload or destination == WITHHELD:
            continue
        options = options_of(stored_options)
        if stamp := options.reuse_check:
            entry = entries.get(stamp) or entries.setdefault(stamp, outbox.decode_stamp(stamp)[0])
        elif stamp is None and outbox.policy_of_key(key) == group.policy and (fields := _fields_of(payload)):
            name = options.swept_tenant or tenant
            blank = outbox.OutboxEntry("", group.policy, "", name, group.handler, {}, (), is_planned=False)
            entry = entries.setdefault((name, fields), blank)
        else:
            continue
        entry.payloads[key], seqs[key] = json.loads(payload), seq
    return [entry for entry in entries.values() if entry.policy == group.policy], seqs


def _fields_of(payload: bytes) -> frozenset[str]:
    try:
        document = json.loads(payload)
    except ValueError:
        return frozenset()
    return frozenset(document if isinstance(document, dict) else ())


def _plan_lookups(
    target: SweptDatabase, policy: RetentionPolicy, entry: outbox.OutboxEntry
) -> tuple[outbox.ReuseLookup, ...]:
    """Return the lookups of every table and parent from which an unplanned entry's jobs may have come."""
    if not policy.after_delete:
        return ()
    lookups = []
    with target.read_transaction() as db:
        catalog, graph = SchemaCatalog(db), read_schema(db, policy)
        for job in resolve_jobs(catalog, graph):
            if job.handler == entry.handler and set(job.columns) == entry.fields:
                planner = ReusePlanner.read(catalog, graph, job.table or graph.root.table)
                for link in ((), *(parent.columns for parent in planner.parents)):
                    lookups += planner.plan(job.columns, link)
    return tuple(dict.fromkeys(lookups))


def _is_replaced(lease: Lease, tx: Tx) -> bool:
    tenant = options_of(lease.options).swept_tenant or lease.tenant
    return any(
        tx.rows(sql("identities_among"), (delivery_id(lease.handler, tenant, key + REPLACEMENT),))
        for (key,) in tx.rows(sql("reuse_job_key"), (lease.seq,))
    )


def _cancel_replaced(seqs: Iterable[int], tx: Tx, now: int) -> None:
    cancel(
        tx, now, lock_deliveries(tx, seqs), SYSTEM_ACTOR, "replaced by a withheld job, because its values are in use"
    )
