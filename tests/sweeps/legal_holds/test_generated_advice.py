"""In generated schemas, no draft, hint or edit of a policy lets a sweep delete a row that a legal hold covered.

A step may be refused. No step retires a hold or excludes a table. ``TEST_SEEDS=0-199`` chooses other seeds.
"""

import copy
import itertools
import re
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta
from random import Random
from typing import Any

import pytest
import sqlalchemy as sa
from tests.state_machine.seeds import selected_seeds
from tests.support.swept_support import Swept
from tests.sweeps.sweep_model import DUE, Row, Table
from tests.sweeps.sweep_scenarios import Options, Quirk, Scenario

from redrive.errors import ConfigError, InvalidInput

pytestmark = [pytest.mark.slow, pytest.mark.promise("advice-keeps-holds")]
SEEDS = selected_seeds() or range(30)
Policies = dict[str, Options]
_minutes = itertools.count()


class HoldScenario(Scenario):
    """A scenario whose hold tables cannot be recognised by their names. Odd seeds have every quirk."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, quirks=~Quirk.NONE if seed % 2 else Quirk.NONE)
        self.tenant_source: str | None = None

    def _table(self, prefix: str, size: int, key: tuple[str, ...] = ("serial",)) -> Table:
        return super()._table("matter" if prefix == "hold" else prefix, size, key)

    def add_tenant_hold(self) -> None:
        """Hold the first tenant in a new policy, and add a table of events that may refer to the tenants' table."""
        tenants, self.tenant_source = self._table("company", 3, ("id",)), self._pick(["flag", "table"])
        self._column(tenants, "id", self._tenant_type, self._tenants)
        self._column(tenants, "at", self._time, [DUE] * 3)
        self._column(tenants, "frozen", sa.Boolean, [True, False, False])
        holds: Options = {"column": "frozen"}
        if self.tenant_source == "table":
            orders = self._table("preservation_order", 1)
            self._column(orders, "tenant", self._tenant_type, self._tenants[:1])
            holds = {"table": orders.name, "tenant": "tenant"}
        options = {"table": tenants.name, "tenant": "id", "age": "at", "keep": "1y", "enabled": False}
        self.policies["companies"] = options | {"holds": holds}
        events = self._entity(12)
        self._column(events, "payer", self._tenant_type, [row["tenant"] for row in events.rows])
        self._foreign_key(events, ("payer",), tenants, self._pick(["SET NULL", "NO ACTION"]), is_declared=False)

    def entities(self) -> list[Table]:
        return [table for table in self._tables if "version" in table.rows[0]]

    def held(self) -> set[int]:
        """Return the serials of the rows that have or inherit a hold."""
        return {row["serial"] for table in self.entities() for row in table.rows if self._is_held(table, row)}

    def of_held_tenant(self, table: Table) -> set[int]:
        return {row["serial"] for row in table.rows if self.tenant_source and row["tenant"] == self._tenants[0]}

    def parents_of_held(self) -> set[int]:
        """Return the serials of the rows that the main policy keeps for a held child."""
        return {
            parent["serial"]
            for link in self._root.links
            for child in link.table.rows
            if (link.on_delete or link.declared(child)) and self._is_held(link.table, child)
            for parent in self._root.rows
            if link.connects(child, parent) and "soft_delete" not in self._options
        }

    def _is_held(self, table: Table, row: Row) -> bool:
        return self.model._is_held(table, row, set())


def sweep(swept: Swept, policies: Policies, names: list[str]) -> list[str]:
    """Install the policies, and run those of ``names`` that are not refused. Return the names of those that ran."""
    started = []
    with swept.app(**policies) as app:
        for name in names:
            with suppress(ConfigError):
                view = app.sweeps.run(name, DUE - timedelta(minutes=next(_minutes) % 50))
                if view.awaits_confirmation:
                    app.sweeps.confirm(view.id, reason="backlog")
                app.run(burst=True)
                started.append(name)
    return started


def entries(parent: Options) -> Iterator[tuple[Options, Options]]:
    """Yield each entry of ``children`` at any depth, with its parent."""
    for child in parent.get("children", ()):
        yield parent, child
        yield from entries(child)


def parse(value: str) -> Any:
    return tomllib.loads(f"value = {value}")["value"]


def follow(policy: Options, hint: str) -> None:
    """Apply the first advice of a hint, if it is an edit of the policy."""
    advice = re.split(r";| or,", hint)[0]
    assert not re.search("--forget|not_owned_by", advice), "the first advice ends holds"
    assert "hold" in hint or not re.search("--forget|not_owned_by", hint), "the hint does not say that it ends holds"
    if match := re.search(r"add (\{.*?\}) to the children of (\w+)", advice):
        for parent in (policy, *(child for _, child in entries(policy))):
            if parent["table"] == match[2] and "action" not in parent:
                parent.setdefault("children", []).append(parse(match[1]))
    elif match := re.search(r'add (".*?") to (?:the )?(references|delete_unexpired)', advice):
        policy.setdefault(match[2], []).append(parse(match[1]))
    elif match := re.search(r'set (without_tenant|where) = (".*?")', advice):
        policy[match[1]] = parse(match[2])


@pytest.mark.full_except("sqlite-13", "postgres-13")
@pytest.mark.parametrize("seed", SEEDS)
def test_following_hints_deletes_no_held_row(swept: Swept, seed: int) -> None:
    scenario = HoldScenario(seed)
    scenario.create(swept.engine)
    policies, held = scenario.policies, scenario.held()
    with swept.app(**policies) as app:
        findings = app.sweeps.check()
    for finding in (finding for finding in findings if finding.hint):
        edited = copy.deepcopy(policies)
        follow(edited[finding.policy], finding.hint)
        if edited != policies:
            with suppress(InvalidInput):
                policies = edited if sweep(swept, edited, [finding.policy]) else policies
            assert scenario.describe(held & scenario.deleted(swept.engine)) == [], finding


def edits(policies: Policies) -> Iterator[tuple[str, Policies]]:
    """Yield each single edit of the policies, with a description."""

    def edited(name: str, position: int | None, **options: Any) -> tuple[str, Policies]:
        result = copy.deepcopy(policies)
        parent, entry = (None, result[name]) if position is None else list(entries(result[name]))[position]
        if parent and not options:
            parent["children"].remove(entry)
        entry.update(options)
        for option in (option for option, value in options.items() if value is None):
            del entry[option]
        return f"{name}, {entry['table']}: {options or 'removed'}", result

    for name, policy in policies.items():
        if name != "swept":
            others = {other: options for other, options in policies.items() if other != name}
            yield f"{name} removed", others
            yield f"{name} renamed", others | {"renamed": policy}
        for options in ({"holds": False}, {"tenant": False}, {"without_tenant": "sweep"}, {"references": None}):
            yield edited(name, None, **options)
        for position, _ in enumerate(entries(policy)):
            yield edited(name, position)
            yield edited(name, position, where="score > 6")
            yield edited(name, position, action="set_null", children=None, holds=None)


@pytest.mark.full_except("sqlite-5", "postgres-9")
@pytest.mark.parametrize("seed", SEEDS)
def test_editing_a_policy_deletes_no_held_row(swept: Swept, seed: int) -> None:
    scenario, rng = HoldScenario(seed), Random(seed)
    scenario.create(swept.engine)
    held = scenario.held() | scenario.parents_of_held()
    candidates = [edit for edit in edits(scenario.policies) if edit[1] != scenario.policies]
    rng.shuffle(candidates)
    candidates.sort(key=lambda edit: "swept, " not in edit[0] or f", {scenario.model.root.name}:" in edit[0])
    others = [name for name in scenario.models if name != "swept"]
    for description, policies in (*candidates[:5], *candidates[5:][-3:]):
        assert sweep(swept, scenario.policies, []) == []  # each edit starts from an installation of the original
        with suppress(InvalidInput):
            sweep(swept, policies, ["swept"])
            assert scenario.describe(held & scenario.deleted(swept.engine)) == [], description
            names = [name for name in others if name in policies]
            sweep(swept, policies, rng.sample(names, min(2, len(names))))
        assert scenario.describe(held & scenario.deleted(swept.engine)) == [], description


@pytest.mark.full_except("sqlite-1", "sqlite-2", "postgres-2")
@pytest.mark.parametrize("seed", SEEDS)
def test_installing_a_draft_deletes_no_held_row(swept: Swept, seed: int) -> None:
    scenario = HoldScenario(seed)
    if seed % 3:
        scenario.add_tenant_hold()
    scenario.create(swept.engine)
    *tables, last = scenario.entities()
    held = scenario.held()
    for table in (last, *Random(seed).sample(tables, min(2, len(tables)))):
        with swept.app(**scenario.policies) as app:
            text = app.sweeps.suggest(table.name, database=swept.url)
        text = text.replace('keep = "10y"', 'keep = "100d"').replace("  # {", "  {")
        if scenario.tenant_source == "table":  # the undecided option has an entry for that table
            text = text.replace("# holds = ", "holds = ")
        (draft,) = tomllib.loads(text)["cleanup"].values()
        kept = (held | scenario.of_held_tenant(table)) - scenario.deleted(swept.engine)
        with suppress(InvalidInput):
            sweep(swept, scenario.policies | {"draft": draft}, ["draft"])
        assert scenario.describe(kept & scenario.deleted(swept.engine)) == [], text
        with swept.app(**scenario.policies) as app:
            app.sweeps.install(forget=["draft"])
