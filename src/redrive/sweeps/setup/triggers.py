"""Decide which guard triggers to create, keep and remove.

Several applications can share a swept database, and none knows the others' policies. ``redrive_guard`` therefore
records the policies that need each trigger, and a trigger is removed only when it has none left.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.database.ddl import LEGACY_FUNCTION, TRIGGER_FUNCTION, Ddl
from redrive.sweeps.database.guard import PeriodGuard, check_holds, trigger_parameters
from redrive.sweeps.database.tables import GUARD, SWEEP, compose, dialect_of, statement
from redrive.sweeps.policies.policy import Holds


class Trigger(NamedTuple):
    """A guard trigger. On PostgreSQL, ``table`` is qualified and quoted."""

    table: str
    name: str


class TriggerChanges:
    """Collects the statements that change one database's guard triggers."""

    def __init__(self, db: Connection, ddl: Ddl) -> None:
        """Read the installed legal hold triggers, and the policies that are recorded as needing each of them."""
        self._db = db
        self._ddl = ddl
        self._drop_statements: dict[Trigger, str] = {}
        self._legacy_triggers: set[Trigger] = set()
        """Triggers that still call an earlier release's function."""
        for table, name, drop, is_legacy in db.execute(statement("installed_triggers", dialect_of(db))):
            self._drop_statements[Trigger(table, name)] = drop
            if is_legacy:
                self._legacy_triggers.add(Trigger(table, name))
        self._changes: dict[Trigger, list[str]] = {}
        """The planned DDL statements for each trigger."""
        self._recorded_users: dict[Trigger, set[str]] = defaultdict(set)
        for policy, table, name in db.execute(sa.select(GUARD)) if ddl.exists(GUARD) else ():
            self._recorded_users[Trigger(table, name)].add(policy)

    @property
    def installed(self) -> list[Trigger]:
        """The triggers in the database."""
        return list(self._drop_statements)

    def recorded_policies(self) -> set[str]:
        """Return the policies that are recorded as needing an installed trigger."""
        return {policy for trigger in self._drop_statements for policy in self._recorded_users.get(trigger, ())}

    def require(self, guards: Iterable[Holds], known: Collection[str] = ()) -> dict[Holds, list[Trigger]]:
        """Return the triggers that each guard needs, and create or replace those that are not up to date.

        ``guards`` must have all the guards of the ``known`` policies. A trigger ignores changes to other columns than
        those of its period guards, unless a hold table or another policy needs it too.
        """
        plans = {guard: self._plan(guard, None) for guard in dict.fromkeys(guards)}
        shared_triggers = {trigger for trigger, policies in self.other_users(known).items() if policies}
        for guard, plan in plans.items():
            neighbours = [other for other in plans if not plans[other].keys().isdisjoint(plan)]
            periods = [other for other in neighbours if isinstance(other, PeriodGuard)]
            columns = sorted({name for other in periods for name in (*other.columns, *other.condition_columns)})
            is_selective = periods == neighbours and shared_triggers.isdisjoint(plan)
            for trigger, ddl in (self._plan(guard, columns) if is_selective else plan).items():
                # The guards of a partition and of its parent can disagree. The one that watches every column decides.
                if not is_selective or trigger not in self._changes:
                    self._changes[trigger] = ddl
        self._changes = {trigger: ddl for trigger, ddl in self._changes.items() if ddl}
        return {guard: list(plan) for guard, plan in plans.items()}

    def _plan(self, holds: Holds, columns: list[str] | None) -> dict[Trigger, list[str]]:
        """Return a guard's triggers, each with the statements that make it watch ``columns``, or all if None."""
        check_holds(self._db, holds)
        parameters = trigger_parameters(self._db, holds)
        parameters |= {"function": self._ddl.function_name(TRIGGER_FUNCTION), "columns": columns}
        table_by_trigger = (
            {trigger.name: trigger.table for trigger in self._drop_statements} if not self._ddl.schema else {}
        )
        plan = {}
        for table, name, is_current, *ddl in self._db.execute(
            statement("guard_triggers", dialect_of(self._db)), parameters
        ):
            trigger = Trigger(table_by_trigger.get(name, table), name)  # SQLite ignores the case of table names
            plan[trigger] = [] if is_current else list(filter(None, ddl))
        return plan

    def remove(self, triggers: Iterable[Trigger]) -> None:
        """Drop installed triggers."""
        self._changes |= {trigger: [self._drop_statements[trigger]] for trigger in triggers}

    def other_users(self, known: Collection[str]) -> dict[Trigger, set[str]]:
        """Return the policies, apart from the ``known`` ones, that may need each installed trigger.

        Earlier releases recorded nothing, so their triggers are attributed to every policy that has swept here.
        """
        swept_policies: set[str] = set()
        if self._drop_statements.keys() - self._recorded_users.keys() and self._ddl.exists(SWEEP):
            swept_policies = set(self._db.scalars(sa.select(SWEEP.c.policy).distinct()))
        return {
            trigger: self._recorded_users.get(trigger, swept_policies).difference(known)
            for trigger in self._drop_statements
        }

    def record(self, users: Mapping[Trigger, Collection[str]]) -> Iterator[str]:
        """Yield the statements that make ``redrive_guard`` list exactly these policies for each trigger."""
        table = self._ddl.qualified(GUARD)
        recorded_rows, required_rows = (
            {(policy, *trigger) for trigger, policies in mapping.items() for policy in policies}
            for mapping in (self._recorded_users, users)
        )
        for row in sorted(recorded_rows - required_rows):
            yield self._ddl.render(
                sa.delete(table).where(*(column == value for column, value in zip(table.c, row, strict=True)))
            )
        if new_rows := sorted(required_rows - recorded_rows):
            yield self._ddl.render(sa.insert(table).values(new_rows))

    def statements(self) -> Iterator[str]:
        """Yield the trigger DDL, and drop an earlier release's function once no trigger calls it."""
        for ddl in self._changes.values():
            yield from ddl
        if self._legacy_triggers <= self._changes.keys() and (
            function := self._ddl.installed_function(LEGACY_FUNCTION)
        ):
            yield compose("drop_function", function=function.name)
