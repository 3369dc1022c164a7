"""Sweeps of generated schemas, with related policies and legal holds at any level, agree with a reference model.

Each schema runs with foreign keys, with declared references instead, and with the quirks of real schemas. The
first two forms must give the same deletions, holds and restores as ``sweep_model.py``. The third adds blanks,
unvalidated keys and keys stored as text, and its restores must return every value.
``TEST_SEEDS=0-199`` chooses other seeds.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from random import Random
from typing import Any

import pytest
from tests.state_machine.seeds import selected_seeds
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import contents
from tests.sweeps.sweep_model import DUE
from tests.sweeps.sweep_scenarios import Quirk, Scenario

from redrive import ConfigError, Redrive

SEEDS = selected_seeds() or range(60)
MAX_OTHER_POLICIES = 2


def seeds(*in_ci: int) -> list[Any]:
    """Return the selected seeds. Unlike ``full_except``, this allows a selection without the seeds of CI."""
    return [pytest.param(seed, marks=pytest.mark.slow if seed in in_ci else pytest.mark.full) for seed in SEEDS]


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize(
    "links", [*(pytest.param(links, marks=pytest.mark.full) for links in ("keys", "references")), "quirks"]
)
@pytest.mark.parametrize("seed", seeds(8))
def test_a_sweep_deletes_every_eligible_row_and_no_other(swept: Swept, seed: int, links: str) -> None:
    quirks = ~Quirk.NONE if links == "quirks" else Quirk.NONE
    scenario = Scenario(seed, declares_references=links == "references", quirks=quirks)
    scenario.create(swept.engine)
    with swept.app(**scenario.policies) as app:
        for name in policies_to_run(scenario, Random(seed)):
            sweep_to_completion(swept, app, scenario, name)


@pytest.mark.promise("sweep-declared-references")
@pytest.mark.parametrize("seed", seeds(50))
def test_declared_references_give_the_same_deletions_holds_and_restores_as_foreign_keys(
    swept: Swept, seed: int, tmp_path: Path
) -> None:
    with_keys = list(sweep_and_restore(swept, Scenario(seed), Random(seed)))
    (folder := tmp_path / "references").mkdir()
    if is_postgres := swept.engine.name == "postgresql":
        swept.do("DROP SCHEMA public, redrive_cleanup CASCADE", "CREATE SCHEMA public")
    twin = Swept.at(swept.url if is_postgres else f"sqlite:///{folder}/shop.db", folder)
    try:
        assert list(sweep_and_restore(twin, Scenario(seed, declares_references=True), Random(seed))) == with_keys
    finally:
        twin.engine.dispose()


@pytest.mark.promise("sweep-restore")
@pytest.mark.parametrize("seed", seeds(0))
def test_restores_return_every_value_as_it_was_before_the_sweeps(swept: Swept, seed: int) -> None:
    scenario = Scenario(seed, quirks=~Quirk.NONE)
    scenario.create(swept.engine)
    names = [name for name in policies_to_run(scenario, Random(seed)) if "soft_delete" not in scenario.policies[name]]
    for name in names:
        scenario.policies[name]["archive"] = "30d"
    original, sweeps = contents(swept), []
    with swept.app(**scenario.policies) as app:
        for name in names:
            sweeps.append(app.sweeps.run(name, DUE).id)
            app.run(until_idle=True)
        with swept.engine.begin() as db:
            scenario.drop_unvalidated_keys(db)  # as the hint of their conflicts says
        for sweep in reversed(sweeps):
            if app.sweeps.show(sweep).deleted:
                options = {"allow_cross_tenant": True, "allow_incomplete": scenario.has_orphans}
                assert app.sweeps.restore(sweep, reason="test", **options).conflicts == ()
    assert contents(swept) == original


def policies_to_run(scenario: Scenario, rng: Random) -> list[str]:
    other_policies = [name for name in scenario.models if name != "swept"]
    names = ["swept", *rng.sample(other_policies, min(MAX_OTHER_POLICIES, len(other_policies)))]
    rng.shuffle(names)
    return names


def sweep_and_restore(swept: Swept, scenario: Scenario, rng: Random) -> Iterator[object]:
    """Run some policies, most of them with an archive, restore their sweeps in any order, and yield each outcome."""
    scenario.create(swept.engine)
    names, archived_sweeps = policies_to_run(scenario, rng), []
    scenario.policies["swept"]["partition"] = 50_000  # otherwise the order of a tenant's batches can vary
    for name in names:
        if "soft_delete" not in scenario.policies[name] and (name == names[0] or rng.random() < 0.6):
            scenario.policies[name]["archive"] = "30d"
    with swept.app(**scenario.policies) as app:
        for name in names:
            try:
                sweep = app.sweeps.run(name, DUE).id
            except ConfigError as error:
                if "are not archived" not in str(error):
                    raise
                yield name, "needs an archive, because its children have one"
                continue
            app.run(until_idle=True)
            report = app.sweeps.show(sweep)
            assert report.open == 0
            scenario.erase_soft_delete_times(swept.engine)
            yield name, report.deleted, report.children, report.held, contents(swept)
            if "archive" in scenario.policies[name] and report.deleted:
                archived_sweeps.append(sweep)
        scenario.delete_unused_parents(swept.engine)
        for sweep in rng.sample(archived_sweeps, len(archived_sweeps)):
            restore = app.sweeps.restore(sweep, reason="test", allow_cross_tenant=True)
            conflicts = Counter((conflict.key, conflict.kind) for conflict in restore.conflicts)
            yield sweep, restore.restored, restore.references, conflicts, contents(swept)


def sweep_to_completion(swept: Swept, app: Redrive, scenario: Scenario, name: str) -> None:
    model, deleted = scenario.models[name], scenario.deleted(swept.engine)
    allowed = model.outcome(deleted)
    # A row that a sweep unblocks is deleted by that sweep or the next, depending on the order of batches.
    for number in range(len(model.root.rows)):
        before, required, verdicts = deleted, model.step(deleted), model.verdicts(deleted)
        # Each sweep needs its own time. No generated age lies in the minutes that this skips.
        sweep = app.sweeps.run(name, DUE - timedelta(minutes=number)).id
        app.run(burst=True)
        if any("25P03" in (tenant.problem or "") for tenant in app.sweeps.tenants(sweep)):
            app.run(until_idle=True)  # a starved machine exceeded the idle timeout, so wait for the retry
        deleted, report = scenario.deleted(swept.engine), app.sweeps.show(sweep)

        assert scenario.describe(deleted - allowed) == [], f"{name} deleted rows that had to stay"
        assert report.open == 0, [tenant.problem for tenant in app.sweeps.tenants(sweep)]
        assert scenario.describe(required - deleted) == [], f"{name} left eligible rows"
        assert report.deleted + report.children == len(deleted - before)
        assert report.held == len(verdicts["held"])
        if name == "swept":
            expiry = replace(model.retention, tenant_days={})
            rows = scenario.rows_without_tenant
            assert report.without_tenant == sum(bool(expiry.where(row)) and expiry.has_expired(row) for row in rows)
        if deleted == allowed:
            break
    assert deleted == allowed


@pytest.fixture(autouse=True)
def reporting_statements_are_valid(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Fail on the errors that a sweep only logs, because they cannot affect its deletions."""
    yield
    assert [record.message for record in caplog.get_records("call") if record.module in ("stuck_rows", "orphans")] == []
