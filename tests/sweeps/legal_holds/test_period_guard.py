"""An update of a tenant's row waits for a batch only if it changes something that the batch relies on."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import add_notes, run_sweep
from tests.sweeps.model_tables import NOTES, table

from redrive import Redrive
from redrive.sweeps.database.guard import share_guard

pytestmark = [pytest.mark.slow, pytest.mark.critical]
PERIODS = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
POLICY = {**NOTES, "tenants": PERIODS}
COUNT_USE = "UPDATE org SET uses = uses + 1, days = days"


@pytest.fixture
def swept(swept_postgres: Swept) -> Swept:
    swept_postgres.make()
    columns = "id TEXT PRIMARY KEY, days INTEGER, uses INTEGER, plan TEXT, previous INTEGER"
    table(swept_postgres, "org", columns, ("acme", None, 0, "free", 1), ("globex", 30, 0, "free", 1))
    return swept_postgres


def waits(swept: Swept, statement: str) -> bool:
    """Return whether a statement waits for a batch of acme, and roll it back."""
    with swept.engine.begin() as batch, swept.engine.connect() as writer:
        share_guard(batch, "sweep", "acme")
        writer.exec_driver_sql("SET LOCAL lock_timeout = '50ms'")
        try:
            writer.exec_driver_sql(statement)
        except sa.exc.OperationalError as exc:
            if getattr(exc.orig, "sqlstate", None) != "55P03":
                raise
            return True
        return False


def org_findings(app: Redrive) -> list[tuple[bool, bool]]:
    return [(finding.stops, finding.is_consequence) for finding in app.sweeps.check() if "org " in finding.what]


def test_only_changes_that_a_batch_relies_on_wait_for_its_lock(swept: Swept) -> None:
    policy = {**POLICY, "where": "tenant IN (SELECT id FROM org WHERE plan = 'free')"}
    expected = {
        COUNT_USE: False,
        "INSERT INTO org (id) VALUES ('acme') ON CONFLICT (id) DO UPDATE SET uses = 5": False,
        "UPDATE org SET uses = 1, days = days + 1": False,  # changes only the period of globex
        "UPDATE org SET days = 9000": True,
        "UPDATE org SET days = CASE id WHEN 'acme' THEN 30 END": True,
        "UPDATE org SET id = 'initech' WHERE id = 'acme'": True,
        "UPDATE org SET plan = 'paid'": True,
        "DELETE FROM org; INSERT INTO org (id) VALUES ('acme')": True,
        f"ALTER TABLE org ALTER days TYPE BIGINT; {COUNT_USE}": False,
        "ALTER TABLE org RENAME days TO period; UPDATE org SET period = 9000": True,
    }
    with swept.app(notes=policy) as app:
        assert {statement: waits(swept, statement) for statement in expected} == expected
        assert (org_findings(app), app.sweeps.install_sql()) == ([], "")


def test_trigger_of_an_earlier_release_works_until_install_replaces_it(swept: Swept) -> None:
    add_notes(swept, 1)
    with swept.app(notes=POLICY) as app:
        swept.do(
            "DROP TRIGGER redrive_hold_changed_id ON org",
            "CREATE TRIGGER redrive_hold_changed_id AFTER UPDATE ON org REFERENCING NEW TABLE AS placed"
            " FOR EACH STATEMENT EXECUTE FUNCTION redrive_guard_holds('id')",
        )
        run_sweep(app)
        assert (swept.notes(), waits(swept, COUNT_USE), org_findings(app)) == ([], True, [(False, True)])
        app.sweeps.install()
        assert not waits(swept, COUNT_USE)


@pytest.mark.parametrize(
    "change",
    [{"tenants": {**PERIODS, "keep": "uses"}}, {"holds": {"table": "org", "tenant": "id", "where": "uses > 0"}}],
    ids=["period", "hold"],
)
def test_policy_that_reads_an_unwatched_column_is_refused_until_it_is_installed(
    swept: Swept, change: dict[str, Any]
) -> None:
    other_policy = {**POLICY, **change, "database": swept.url}
    with swept.app(notes=POLICY) as app, Redrive(swept.ledger, cleanup={"other": other_policy}) as other_app:
        assert (True, False) in org_findings(other_app)
        other_app.sweeps.install()
        app.sweeps.install()  # must not take the other application's guard away
        assert waits(swept, COUNT_USE)
