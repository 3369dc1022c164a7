"""One tenant awaits confirmation alone, and a change to the whole policy stops every tenant."""

import json
from datetime import timedelta
from pathlib import Path

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import ok
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_notes, run_sweep
from tests.sweeps.model_tables import NOTES, table

from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.errors import Conflict

pytestmark = pytest.mark.slow
PERIODS = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
LIMITED = {**NOTES, "max_share": "20%", "tenants": PERIODS}
LATER = AT + timedelta(minutes=1)


def create_tenants(swept: Swept, live_rows: int) -> None:
    """Give acme 100 notes that are 81 days old, and globex one expired note beside its live ones."""
    swept.make()
    table(swept, "org", "id TEXT PRIMARY KEY, days INTEGER", ("acme", None), ("globex", None))
    add_notes(swept, 0, tenant="globex")
    rows = ["'acme', '2026-06-01'"] * 100 + ["'globex', '2999-01-01'"] * live_rows
    swept.do("INSERT INTO note VALUES " + ", ".join(f"({number}, {row})" for number, row in enumerate(rows, 1)))


@pytest.mark.parametrize("live_rows", [900, 100], ids=["small", "large"])
@pytest.mark.full_except("postgres-small", "sqlite-large")
def test_tenant_with_a_shortened_period_awaits_confirmation_alone(
    swept: Swept, live_rows: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.sweeps.deletion.batch.UNCONFIRMED", "a reworded problem")
    create_tenants(swept, live_rows)
    swept.do("UPDATE org SET days = 30 WHERE id = 'acme'")
    with swept.app(notes={**LIMITED, "partition": 60}) as app:
        first = run_sweep(app)
        app.sweeps.cancel(first, reason="asking the customer")
        assert app.sweeps.resume(first).awaits_confirmation
        second = app.sweeps.run("notes", LATER)
        app.run(burst=True)
        assert (second.unconfirmed_tenants, swept.count("note")) == (("acme",), 100 + live_rows)
        with pytest.raises(Conflict) as refusal:
            app.sweeps.confirm(first, reason="superseded")
        for advice in (refusal.value.hint, app.sweeps.show(first).problem):
            assert "acme" in advice
            assert f"redrive sweep confirm {second.id}" in advice
        app.sweeps.confirm(second.id, reason="the customer chose 30 days")
        app.run(burst=True)
        assert (app.sweeps.show(second.id).is_whole, swept.count("note")) == (True, live_rows)


@pytest.mark.parametrize("change", ["keep", "all_periods", "other_rows"])
@pytest.mark.full_except("postgres-keep", "sqlite-all_periods", "sqlite-other_rows")
def test_change_that_affects_the_whole_policy_stops_every_tenant(swept: Swept, change: str) -> None:
    create_tenants(swept, 50 if change == "other_rows" else 900)
    if change == "keep":
        with swept.app(notes={**LIMITED, "keep": "30y"}) as app:
            run_sweep(app)
    else:
        swept.do("UPDATE org SET days = 31", "UPDATE note SET at = '2026-06-01' WHERE id > 130")
    before = swept.count("note")
    with swept.app(notes={**LIMITED, "keep": "30d"}) as app:
        view = app.sweeps.run("notes", LATER)
        app.run(burst=True)
    assert (view.awaits_confirmation, view.partitions, swept.count("note")) == (True, 0, before)


@pytest.mark.promise("sweep-restore-kept")
def test_disabling_a_policy_to_restore_tenants_stops_only_those_without_a_hold(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    add_notes(swept, 2, tenant="globex")
    with swept.app(notes=ARCHIVED) as app, swept.app(notes={**ARCHIVED, "enabled": False}) as disabled:
        sweep = run_sweep(app)
        for tenant in ("acme", "globex"):
            disabled.sweeps.restore(sweep, tenant=tenant, reason="litigation")
        swept.do("INSERT INTO hold VALUES (1, 'acme', NULL, NULL)")
        add_notes(swept, 3, tenant="initech")
        view = app.sweeps.run("notes", LATER)
        app.run(burst=True)
        assert (swept.notes(), view.unconfirmed_tenants) == ([1, 2], ("globex",))
        app.sweeps.confirm(view.id, reason="not needed after all")
        swept.do("DELETE FROM hold")
        assert app.sweeps.run("notes").unconfirmed_tenants == ("acme",)


def test_period_of_zero_can_mean_forever(swept: Swept) -> None:
    create_tenants(swept, 0)
    swept.do("UPDATE org SET days = CASE id WHEN 'acme' THEN 10 ELSE 0 END")
    with swept.app(notes={**NOTES, "tenants": {**PERIODS, "forever": 0}}) as app:
        assert app.sweeps.impact("notes").invalid_period_tenants == ()
        assert (app.sweeps.show(run_sweep(app)).is_whole, swept.notes()) == (True, [0])


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_commands_name_the_next_step(swept: Swept, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create_tenants(swept, 0)
    table(swept, "invoice", "note INTEGER REFERENCES note", (0,))
    policy = {**NOTES, "max_share": "20%"}
    settings = "".join(f"{name} = {json.dumps(value)}\n" for name, value in {**policy, "database": swept.url}.items())
    (tmp_path / "redrive.toml").write_text(f"[cleanup.notes]\n{settings}")
    monkeypatch.chdir(tmp_path)

    def output(*arguments: str) -> str:
        result = ok(*arguments, "--ledger", swept.ledger, "-o", "table")
        return result.out + result.err

    swept.do("UPDATE note SET at = '2020-01-01'")
    with swept.app(notes=policy) as app:
        first, second = (app.sweeps.run("notes", at).id for at in (AT, LATER))
        assert output("show", first).endswith(f"sweep confirm {second} --reason TEXT\n")
        app.sweeps.confirm(second, reason="expected")
        app.sweeps.cancel(second, reason="not now")
        app.run(burst=True)
        console = TestClient(Console(app, resolve_actor=lambda request: Actor("ada", Role.VIEWER)))
        assert "2 stopped early" in console.get("/sweeps").text
    shown = output("show", second)
    assert "2 of 2 ended (2 stopped early)" in shown
    assert f"sweep resume {second}" in shown
    assert ["unblock" in output("sweep", command, "notes") for command in ("plan", "check")] == [True, False]
