"""Suggested policies, indexes and grants work when they are applied as printed."""

import re
import secrets
import tomllib
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import Redrive
from redrive.errors import NotFound

pytestmark = pytest.mark.slow


def suggested(swept: Swept, table: str, *, children: bool = False) -> dict[str, Any]:
    """Create the suggested indexes and return the suggested policy."""
    with Redrive(swept.ledger) as app:
        text = app.sweeps.suggest(table, database=swept.url)
    swept.do(*re.findall(r"CREATE INDEX .*;", text.replace(" CONCURRENTLY", "")))
    (policy,) = tomllib.loads(text.replace("  # {", "  {") if children else text)["cleanup"].values()
    return {**policy, "database": swept.url}


@pytest.mark.parametrize(("children", "left"), [(False, [2, 3, 4, 5]), (True, [2, 3, 5])])
@pytest.mark.full_except("postgres-False-left0")
def test_suggested_cleanup_policy_respects_legal_holds_and_child_tables(
    swept: Swept, children: bool, left: list[int]
) -> None:
    swept.do(
        'CREATE TABLE "Project" (id INTEGER PRIMARY KEY, "orgId" INTEGER NOT NULL)',
        'CREATE TABLE note (id INTEGER PRIMARY KEY, "projectId" INTEGER NOT NULL REFERENCES "Project" (id), '
        'updated_at TIMESTAMP, "createdAt" TIMESTAMP, legal_hold BOOLEAN)',
        "CREATE TABLE legal_holds (id INTEGER PRIMARY KEY, note_id INTEGER, is_active BOOLEAN)",
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note (id) ON DELETE CASCADE)",
        "CREATE TABLE item (id INTEGER PRIMARY KEY, line_id INTEGER REFERENCES line (id))",
        'INSERT INTO "Project" VALUES (1, 7)',
        *(f"INSERT INTO note VALUES ({n}, 1, NULL, '2001-01-01', {n == 2})" for n in range(1, 5)),
        "INSERT INTO note VALUES (5, 1, '2001-01-01', '2999-01-01', false)",
        "INSERT INTO legal_holds VALUES (1, 1, false), (2, 3, true)",
        "INSERT INTO line VALUES (1, 4)",
        "INSERT INTO item VALUES (1, 1)",
    )
    policy = suggested(swept, "note", children=children)
    assert policy["tenant"] == {"via": "projectId", "column": "orgId"}
    with swept.app(notes=policy) as app:
        sweep = app.sweeps.run("notes")
        assert sweep.awaits_confirmation is children
        if children:
            app.sweeps.confirm(sweep.id, reason="backlog")
        app.run(burst=True)
        assert app.sweeps.show(sweep.id).is_whole is children
        backlog = app.sweeps._start_backlog_counts()()["notes"]
        assert backlog is not None
        assert (backlog.overdue, backlog.completed_at is not None) == (0 if children else 1, children)
    assert swept.notes() == left


@pytest.mark.full_except("sqlite")
def test_suggested_cleanup_policy_detects_composite_keys_and_numeric_expiry_columns(swept: Swept) -> None:
    swept.do(
        "CREATE TABLE token (tenant_id INTEGER, id INTEGER, expires_at BIGINT, PRIMARY KEY (tenant_id, id))",
        "INSERT INTO token VALUES (1, 1, 1600000000000)",
    )
    policy = suggested(swept, "token")
    assert (policy["key"], policy["expires"], policy["unit"]) == (["tenant_id", "id"], "expires_at", "ms")
    assert swept.findings(tokens=policy) == {}
    swept.do("CREATE TABLE legal_hold (record_type TEXT, record_id INTEGER)")
    assert "holds" not in suggested(swept, "token"), "an unclear hold table requires a decision"
    with pytest.raises(NotFound) as raised:
        suggested(swept, "tokens")
    assert "token" in str(raised.value.hint)


@pytest.mark.full_except("sqlite")
def test_suggested_policy_does_not_mistake_a_poll_closing_date_for_row_expiry(swept: Swept) -> None:
    swept.do(f"CREATE TABLE polls (id INTEGER PRIMARY KEY, expires_at {swept.time}, created_at {swept.time})")
    policy = suggested(swept, "polls")
    assert (policy.get("expires"), policy["age"], policy["keep"]) == (None, "created_at", "10y")
    swept.do(f"ALTER TABLE polls ADD retain_until {swept.time}")
    assert suggested(swept, "polls")["expires"] == "retain_until"


@pytest.mark.promise("retention-check")
@pytest.mark.parametrize(
    "options", [{"children": [{"table": "line", "column": "note"}]}, {"soft_delete": "deleted", "where": "id > 0"}]
)
@pytest.mark.full_except("options0")
def test_grants_suggested_by_the_policy_check_let_a_new_role_run_a_sweep(
    swept_postgres: Swept, options: dict[str, Any]
) -> None:
    swept, role = swept_postgres, f"sweeper_{secrets.token_hex(4)}"
    swept.make()
    swept.do(
        "ALTER TABLE note ADD deleted BOOLEAN",
        "CREATE TABLE line (note INTEGER PRIMARY KEY REFERENCES note (id))",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01')",
        "INSERT INTO line VALUES (1)",
        f"CREATE ROLE {role}",
    )
    policy, granted = {**POLICY, "holds": HOLDS, **options}, list[str]()
    assert swept.findings(notes=policy) == {}
    url = f"{swept.url}{'&' if '?' in swept.url else '?'}options=-c%20role%3D{role}"
    with Redrive(swept.ledger, cleanup={"notes": {**policy, "database": url}}) as app:
        while grants := [str(finding.hint) for finding in app.sweeps.check() if finding.stops]:
            assert not set(grants) & set(granted)
            swept.do(*grants)
            granted += grants
        assert f"GRANT UPDATE ON public.note TO {role}" in granted
        sweep = app.sweeps.run("notes")
        app.run(burst=True)
        assert app.sweeps.verify(sweep.id).deleted == 1
    swept.do(f"DROP OWNED BY {role}", f"DROP ROLE {role}")
