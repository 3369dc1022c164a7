"""What is asked of sweeps, and done with them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any

import sqlalchemy as sa

from redrive.cleanup import ledger_retention as own
from redrive.cleanup import report as evidence
from redrive.cleanup.admission import CHUNK, Partition, Queue, admit, sweep_id
from redrive.cleanup.batch import Result, first_statement
from redrive.cleanup.check import Finding, look
from redrive.cleanup.cleaner import Cleaner
from redrive.cleanup.custom_partitions import partitions
from redrive.cleanup.explain import explain
from redrive.cleanup.forecast import Forecast, forecast
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.report import Proof, Standing, SweepView, TenantView, row_of, view
from redrive.cleanup.rows import Scope, Value
from redrive.cleanup.schema import guarded_tables
from redrive.cleanup.tables import PARTITION, SWEEP, admit_alone, check_installed, install, stop_batches
from redrive.cleanup.target import PATIENT_MS, Target, Targets, explained
from redrive.domain.actor import Role, permit
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, check_reason, utc_us
from redrive.errors import ConfigError, Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.tables.audit import append_audit


@dataclass(frozen=True, slots=True)
class Due(Record):
    """What a sweep would find of one tenant."""

    tenant: str
    eligible: int
    """Rows that are old enough."""
    held: int
    """Of these, how many are under a legal hold."""


class Sweeps:
    """The sweeps of an application's policies. Methods block.

    ``queue`` puts partitions on the ledger, ``standing`` says where a delivery stands there, and ``period`` how long it
    is from one sweep of a policy to the next, in microseconds.
    """

    def __init__(
        self,
        policies: Mapping[str, RetentionPolicy],
        targets: Targets,
        ledger: Callable[[], Ledger],
        queue: Queue,
        standing: Standing,
        period: Callable[[str], int | None],
    ) -> None:
        self._policies = policies
        self._targets = targets
        self._ledger = ledger
        self._queue = queue
        self._standing = standing
        self._period = period
        self.cleaner = Cleaner(policies, targets, ledger)

    def policy(self, name: str) -> RetentionPolicy:
        """Raises :class:`NotFound`."""
        if name == OWN_RETENTION:
            return own.policy(self._ledger())
        if name not in self._policies:
            known = ", ".join(sorted(self._policies))
            raise NotFound(
                f"there is no retention policy {name!r}",
                param="policy",
                hint=f"there are: {known}" if known else "add a table [cleanup.NAME] to redrive.toml",
            )
        return self._policies[name]

    def _rule(self, name: str) -> RetentionPolicy:
        """A policy that sweeps are made by."""
        if name == OWN_RETENTION:
            raise InvalidInput(
                "the ledger's own retention is no sweep of a table",
                param="policy",
                hint="redrive purge does it now, and with --dry-run counts; redrive audit verify proves what it did",
            )
        return self.policy(name)

    # Before anything is deleted.

    @explained()
    def install(self) -> Sequence[str]:
        """Put redrive's tables into the swept databases, and triggers on their tables of holds; safe to repeat.

        Returns the names of the policies.
        """
        for target, policies in self._by_target():
            target.altering(partial(_install, policies))
        return sorted(self._policies)

    @explained()
    def check(self, policy: str | None = None) -> Sequence[Finding]:
        """What the live schemas have that is in the way of policies, or good to know."""
        found: list[Finding] = []
        for rule in self._policies.values() if policy is None else [self._rule(policy)]:
            with self._targets.of(rule).trying() as db:
                found += look(db, rule)
        return found

    def plan(self, policy: str, at: datetime | None = None, after: str | None = None) -> Iterator[Due]:
        """What a sweep would find, tenant by tenant, or of those ``after`` one. Deletes nothing, and keeps nobody
        waiting.
        """
        rule = self._rule(policy)
        target = self._targets.of(rule)
        with explained():
            rows, cutoff_at = target.rows(rule), self._due(at) - rule.keep_us
        if rule.divide is not None:
            due, held = Counter[str](), Counter[str]()
            with explained(), target.reading() as db:
                for bounds in partitions(db, rows, rule.divide, cutoff_at):
                    count, free = db.execute(*rows.left(Scope.of(bounds, cutoff_at))).one()
                    due[str(bounds["tenant"])] += count
                    held[str(bounds["tenant"])] += count - free
            yield from (Due(one, due[one], held[one]) for one in sorted(due) if due[one] and one > (after or ""))
            return
        last: Value | None = after
        while True:
            with explained(), target.reading() as db:
                tenants = db.execute(*rows.tenants(last, cutoff_at, CHUNK)).all()
                for tenant, has_old_rows, _ in tenants:
                    if has_old_rows:
                        due, free = db.execute(*rows.left(Scope(tenant, cutoff_at))).one()
                        yield Due(str(tenant), due, due - free)
            if not tenants:
                return
            last = tenants[-1][0]

    @explained()
    def explain(self, policy: str, at: datetime | None = None) -> Sequence[str]:
        """How the database finds the rows of a batch: its query plan for the first tenant that has old ones."""
        rule = self._rule(policy)
        target = self._targets.of(rule)
        rows, cutoff_at = target.rows(rule), self._due(at) - rule.keep_us
        first = next((one.tenant for one in self.plan(policy, at)), "")
        with target.reading() as db:
            return explain(db, *first_statement(db, rows, rule, Scope(first, cutoff_at), rule.batch))

    @explained()
    def forecast(self, policy: str) -> Forecast:
        """How long the policy's next sweep will take, by what its last ones took and what the fleet can do."""
        rule = self._rule(policy)
        target = self._targets.of(rule)
        return forecast(target, rule, self._ledger(), self._period(policy))

    # Doing it.

    @explained()
    def run(self, policy: str, at: datetime | None = None, *, actor: str | None = None) -> SweepView:
        """Admit a sweep; workers do the rest. For the same ``at`` it is the same sweep, however often it is asked for.

        ``at`` is the time that it is named after, to the second, and that ages are counted from; now if it is absent.
        Raises :class:`ConfigError` for the first finding of :meth:`check` that stops it.
        """
        if actor is not None:
            permit(actor, Role.ADMIN, "run sweeps", None)
        rule, due_at = self._rule(policy), self._due(at)
        target = self._targets.of(rule)
        with target.trying() as db:
            for finding in look(db, rule):
                if finding.stops:
                    raise ConfigError(finding.what, param="cleanup", hint=finding.hint)
        if actor is not None:
            self._audit("sweep.run", sweep_id(policy, due_at), None, actor)
        return self.show(admit(target, rule, due_at, self._now, self._queue))

    @explained()
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView:
        """End a sweep where it is: once this has returned, it deletes nothing more."""
        check_reason(reason)
        permit(actor, Role.OPERATOR, "cancel sweeps", None)
        _, target = self._of(sweep)
        with target.writing(lock_ms=PATIENT_MS) as db:
            stop_batches(db, sweep)
            row = row_of(db, sweep)
            if row.cancelled_at is not None:
                raise Conflict(f"{sweep} is cancelled already", param="sweep")
            if view(db, row).ended_at is not None:
                raise Conflict(f"{sweep} has ended: there is nothing left to cancel", param="sweep")
            told = {"cancelled_at": self._now(), "cancelled_by": check_label(actor, "actor"), "cancelled_why": reason}
            db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(**told))
        self._audit("sweep.cancelled", sweep, reason, actor)
        return self.show(sweep)

    @explained()
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "library") -> SweepView:
        """Go on with a sweep that was cancelled, whose admission was cut short, or whose policy was switched off.

        What is not done is put on the ledger once more, which may have been restored from before.
        """
        permit(actor, Role.ADMIN, "resume sweeps", None)
        rule, target = self._of(sweep)
        last: int | None = 0
        while last is not None:  # a transaction for each page: on SQLite nobody else writes meanwhile
            with target.writing(lock_ms=PATIENT_MS) as db:
                admit_alone(db, sweep)
                stop_batches(db, sweep)
                row = row_of(db, sweep)
                last = self._reopen(db, row, last)
        self._audit("sweep.resumed", sweep, reason, actor)
        return self.show(admit(target, rule, row.due_at, self._now, self._queue))

    @staticmethod
    def _reopen(db: sa.Connection, sweep: Any, last: int) -> int | None:
        """Open the next partitions that ended before their rows were dealt with, and return the number of the last one.
        They get new deliveries: theirs stay ended. If there are none after ``last``, have all that is open admitted.
        """
        part = PARTITION.c
        columns = part.delivery, part.number, part.round, part.tenant, part.bounds
        ended = part.sweep == sweep.sweep, part.result.in_((Result.CANCELLED, Result.DISABLED))
        page = sa.select(*columns).where(*ended, part.number > last).order_by(part.number).limit(CHUNK)
        found = db.execute(page).all()
        for delivery, number, round_, tenant, bounds in found:
            again = Partition(sweep.policy, sweep.sweep, number, round_ + 1, tenant, bounds.get("key"))
            new = {"delivery": again.delivery, "round": again.round, "fence": 0}
            new |= dict.fromkeys(("result", "ended_at", "differs_at", "problem"))
            db.execute(sa.update(PARTITION).where(part.delivery == delivery).values(**new))
        if found:
            return int(found[-1].number)
        open_ = part.sweep == sweep.sweep, part.result.is_(None)
        first = db.scalar(sa.select(sa.func.min(part.number)).where(*open_))
        if first or sweep.cancelled_at is not None:
            cleared = dict.fromkeys(("cancelled_at", "cancelled_by", "cancelled_why", "admitted_at"))
            queued = {"queued": first - 1} if first else {}
            db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep).values(**cleared, **queued))
        return None

    # What became of it.

    @explained()
    def latest(self, policy: str | None = None, limit: int = 100, *, after: str | None = None) -> Sequence[SweepView]:
        """Sweeps, the latest first; among them what the ledger's own retention took. ``after`` is the ID of the last
        that was seen.
        """
        try:
            seen = None if after is None else _order(self.show(after))
        except NotFound:
            raise InvalidInput("after is not the ID of a sweep", param="after") from None
        if policy == OWN_RETENTION:
            return own.latest(self._ledger(), limit, seen)
        if policy is not None:
            self.policy(policy)
        found = [] if policy else own.latest(self._ledger(), limit, seen)
        for target, policies in self._by_target():
            names = [one.name for one in policies if policy in (None, one.name)]
            with target.reading() as db:
                check_installed(db)
                newest = sa.select(SWEEP).where(SWEEP.c.policy.in_(names)).order_by(SWEEP.c.due_at.desc())
                if seen is not None:
                    newest = newest.where(SWEEP.c.due_at <= seen[0])
                # Each policy has one sweep for a due time, so that so many may be in the order of their IDs.
                found += [view(db, row) for row in db.execute(newest.limit(limit + len(names))).all()]
        return sorted((one for one in found if seen is None or _order(one) < seen), key=_order, reverse=True)[:limit]

    @explained()
    def show(self, sweep: str) -> SweepView:
        """One sweep as it stands. Raises :class:`NotFound`."""
        if own.is_one(sweep):
            return own.show(self._ledger(), sweep)
        _, target = self._of(sweep)
        with target.reading() as db:
            check_installed(db)
            return view(db, row_of(db, sweep))

    def tenants(self, sweep: str, after: str | None = None) -> Iterator[TenantView]:
        """What became of each tenant's rows, or of those ``after`` one; of the ledger's own, by how deliveries had
        ended.
        """
        if own.is_one(sweep):
            ends = list(own.ends(self._ledger(), sweep))
            yield from ends[next((place for place, end in enumerate(ends, 1) if end.tenant == after), 0) :]
            return
        rule, target = self._of(sweep)
        with explained(), target.reading(snapshot=True) as db:
            yield from evidence.tenants(db, rule, target.rows(rule), sweep, self._standing, after)

    @explained()
    def broken(self, one: SweepView) -> str | None:
        """Of a sweep that is not over: a tenant whose rows nothing cleans any more, and why."""
        if own.is_one(one.id) or one.ended_at is not None or one.cancelled_at is not None:
            return None
        _, target = self._of(one.id)
        with target.reading() as db:
            return evidence.broken(db, one.id, self._standing)

    @explained()
    def receipts(self, sweep: str) -> int:
        """How many receipts the sweep has left; :meth:`verify` reads them. The ledger's own retention leaves none."""
        if own.is_one(sweep):
            return 0
        _, target = self._of(sweep)
        with target.reading() as db:
            return evidence.receipts(db, sweep)

    @explained()
    def verify(self, sweep: str) -> Proof:
        """Whether the sweep's receipts are whole, and add up."""
        _, target = self._of(sweep)
        with target.reading(snapshot=True) as db:
            check_installed(db)
            return evidence.prove(db, sweep)

    def _now(self) -> int:
        return self._ledger().estimate()

    def _due(self, at: datetime | None) -> int:
        now = self._now()
        due_at = (now if at is None else utc_us(at)) // SECOND * SECOND
        if due_at > now:
            raise InvalidInput("that time has not come yet", param="at", hint="a sweep is for a time that has come")
        return due_at

    def _audit(self, action: str, sweep: str, reason: str | None, actor: str) -> None:
        self._ledger().transact_sync(lambda tx, now: append_audit(tx, now, actor, action, f"sweep {sweep}", reason))

    def _of(self, sweep: str) -> tuple[RetentionPolicy, Target]:
        rule = self._rule(sweep.partition(":")[0])
        return rule, self._targets.of(rule)

    def _by_target(self) -> Iterator[tuple[Target, list[RetentionPolicy]]]:
        found: dict[Target, list[RetentionPolicy]] = {}
        for policy in self._policies.values():
            found.setdefault(self._targets.of(policy), []).append(policy)
        yield from found.items()


def _install(policies: Sequence[RetentionPolicy], db: sa.Connection) -> None:
    """Make redrive's tables, and triggers wherever one of the policies has to look for holds."""
    install(db, dict.fromkeys(guard for policy in policies for guard in guarded_tables(db, policy)))


def _order(one: SweepView) -> tuple[int, str]:
    """Sweeps are in this order, the last first."""
    return one.due_at, one.id
