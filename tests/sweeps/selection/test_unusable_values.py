"""Periods and keys that a sweep cannot use are reported."""

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import add_notes, run_sweep

from redrive.errors import ConfigError

NOTES = {**POLICY, "holds": False}


@pytest.mark.slow
@pytest.mark.promise("retention-check")
@pytest.mark.full_except("sqlite")
def test_check_plan_and_report_name_the_tenants_with_an_invalid_period(swept: Swept) -> None:
    periods = {"acme": "'720h'", "globex": "'720'", "hooli": "NULL", "initech": "'9999999'", "wonka": "'0.5'"}
    swept.make()
    swept.do("CREATE TABLE org (id VARCHAR(40) PRIMARY KEY, hours TEXT)")
    for number, (tenant, period) in enumerate(periods.items(), 1):
        swept.do(f"INSERT INTO org VALUES ('{tenant}', {period})")
        add_notes(swept, number, tenant=tenant)
    with swept.app(notes=NOTES | {"tenants": {"table": "org", "column": "id", "keep": "hours", "unit": "h"}}) as app:
        findings = " ".join(finding.what for finding in app.sweeps.check())
        assert [tenant for tenant in periods if tenant in findings] == ["acme", "wonka"]
        assert app.sweeps.impact("notes").invalid_period_tenants == ("acme", "wonka")
        sweep = run_sweep(app)
        swept.do("UPDATE org SET hours = '720'")  # the report describes the sweep as it ran
        view = app.sweeps.show(sweep)
        assert (view.invalid_periods, view.is_whole, "acme, wonka" in str(view.problem)) == (2, False, True)
        problems = {result.tenant: result.state for result in app.sweeps.tenants(sweep) if result.problem}
        assert problems == {"acme": "blocked", "wonka": "blocked"}
    assert swept.notes() == [1, 4, 5]


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.parametrize(("column", "values"), [("id", "x'00ff', 'acme'"), ("tenant", "'b', x'00ff'")])
def test_blob_key_or_tenant_is_refused_before_the_sweep(swept: Swept, column: str, values: str) -> None:
    swept.do(
        "CREATE TABLE note (id TEXT PRIMARY KEY, tenant TEXT NOT NULL, at TIMESTAMP NOT NULL)",
        f"INSERT INTO note VALUES ('a', 'acme', '2020-01-01'), ({values}, '2020-01-01')",
    )
    with swept.app(notes=NOTES) as app:
        assert [finding.what.split()[0] for finding in app.sweeps.check() if finding.stops] == [f"note.{column}"]
        with pytest.raises(ConfigError, match="BLOB"):
            app.sweeps.run("notes")
