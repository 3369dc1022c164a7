"""With the same rows and policies, a sweep deletes nothing that an earlier release's sweep kept."""

from __future__ import annotations

import json
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from tests.compatibility.record import ROOT, commits, extract
from tests.support.cli_rig import environment
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import Swept

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("upgrade-deletes-no-more")]

SWEEP = """
import json, sys
from redrive import Redrive

with Redrive(sys.argv[1], cleanup=json.loads(sys.argv[2])) as app:
    app.init()
    app.sweeps.install()
    sweeps = [app.sweeps.run(name).id for name in sys.argv[3:]]
    app.run(until_idle=True)
    assert not any(app.sweeps.show(sweep).open for sweep in sweeps)
"""
OLD, NEW = "'2020-01-01 00:00:00'", "'2999-01-01 00:00:00'"
POLICY = {"tenant": "tenant", "age": "at", "keep": "180d", "holds": False}
CHILD_ROWS = [
    f"'acme', {OLD}, 'paid'",
    f"'acme', {NEW}, 'paid'",
    "'acme', NULL, 'paid'",
    "'acme', '1970-01-01 00:00:00', 'paid'",
    f"'acme', {OLD}, 'draft'",
    f"'acme', {OLD}, NULL",
    f"'globex', {OLD}, 'paid'",
]
"""The tenant, age and status of the children 1 to 7. Each belongs to the expired parent with the same ID."""
HOLDS = {"table": "hold", "object": "child"}
CASES: dict[str, tuple[dict[str, Any], dict[str, Any], set[int]]] = {
    "age": ({}, {}, {1, 5, 6, 7}),
    "filter": ({}, {"where": "status = 'paid'"}, {1, 7}),
    "anonymise": ({}, {"anonymise": ["status"]}, {1, 5, 6, 7}),
    "soft_delete": ({}, {"soft_delete": "deleted_at"}, {1, 5, 6, 7}),
    "hold": ({}, {"holds": HOLDS}, {1, 6}),
    "tenant_hold": ({}, {"holds": {**HOLDS, "tenant": "tenant"}}, {1, 6}),
    "inherited_hold": ({}, {}, {5, 6, 7}),
    "max_share": ({"max_share": "20%"}, {}, set()),
}
"""Options of the parents' and the children's policy, and the parents that the current release deletes."""


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """The source folder of each release that can run these policies."""
    folders = {}
    for version, commit in commits(since="0.6.0.dev0").items():
        folder = tmp_path_factory.mktemp("release")
        extract(commit, folder)
        folders[version] = folder / "src"
    return folders


def create_case(swept: Swept, name: str) -> None:
    columns = "id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP"
    owner = ", account INTEGER REFERENCES account" if name == "inherited_hold" else ""
    swept.do(
        f"CREATE TABLE {name}_parent ({columns}{owner})",
        f"CREATE TABLE {name}_child ({columns}, status TEXT, deleted_at TIMESTAMP,"
        f" parent INTEGER REFERENCES {name}_parent ON DELETE CASCADE)",
        *(f"CREATE INDEX {name}_{part}_age ON {name}_{part} (tenant, at, id)" for part in ("parent", "child")),
        f"CREATE INDEX {name}_link ON {name}_child (parent)",
    )
    for number, row in enumerate(CHILD_ROWS, 1):
        swept.do(
            f"INSERT INTO {name}_parent (id, tenant, at) VALUES ({number}, 'acme', {OLD})",
            f"INSERT INTO {name}_child VALUES ({number}, {row}, NULL, {number})",
        )


def deleted_rows(swept: Swept, source: Path, boundary: str) -> dict[str, set[int]]:
    """Create every case, sweep its parents with the code in ``source``, and return each table's deleted IDs."""
    swept.do(
        "CREATE TABLE hold (child INTEGER, tenant TEXT)",
        "CREATE INDEX held_child ON hold (child)",
        "INSERT INTO hold VALUES (5, 'acme')",
        "CREATE TABLE account (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, held BOOLEAN)",
        f"INSERT INTO account VALUES (1, 'acme', {NEW}, true)",
        "CREATE TABLE diary (id INTEGER PRIMARY KEY, tenant TEXT, at DATE)",
        "CREATE INDEX diary_age ON diary (tenant, at, id)",
        f"INSERT INTO diary VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '{boundary}')",
    )
    policies = {
        "diary": {**POLICY, "table": "diary"},
        "account": {**POLICY, "table": "account", "holds": {"column": "held"}},
    }
    for name, (parent_options, child_options, _) in CASES.items():
        create_case(swept, name)
        policies[f"{name}_parent"] = {**POLICY, "table": f"{name}_parent", **parent_options}
        policies[f"{name}_child"] = {**POLICY, "table": f"{name}_child", **child_options}
    swept.do("UPDATE inherited_hold_parent SET account = 1 WHERE id = 1")
    before = {table: set(swept.notes(table)) for table in policies}
    cleanup = json.dumps({name: {**policy, "database": swept.url} for name, policy in policies.items()})
    command = [sys.executable, "-c", SWEEP, swept.ledger, cleanup, "diary", *(f"{name}_parent" for name in CASES)]
    subprocess.run(command, env={**environment(), "PYTHONPATH": str(source)}, check=True, timeout=600)
    deleted = {table: ids - set(swept.notes(table)) for table, ids in before.items()}
    swept.engine.dispose()
    return deleted


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_a_sweep_deletes_only_rows_that_every_earlier_release_deletes(
    request: pytest.FixtureRequest, tmp_path: Path, sources: dict[str, Path], dialect: str
) -> None:
    boundary = f"{datetime.now(UTC) - timedelta(days=180) + timedelta(hours=1):%Y-%m-%d}"
    deleted = {}
    for version, source in {**sources, "current": ROOT / "src"}.items():
        folder = tmp_path / str(len(deleted))
        folder.mkdir()
        url = f"sqlite:///{folder}/shop.db"
        if dialect == "postgres":
            server: PostgresServer = request.getfixturevalue("postgres")
            url = server.url(server.create_database())
        deleted[version] = deleted_rows(Swept.at(url, folder), source, boundary)

    current = deleted.pop("current")
    assert len(deleted) >= 2
    for version, earlier in deleted.items():
        assert {table: ids - earlier[table] for table, ids in current.items() if ids - earlier[table]} == {}, version
    for name, (_, _, expected) in CASES.items():
        assert (current[f"{name}_parent"], current[f"{name}_child"]) == (expected, expected), name
    assert current["diary"] == {1}
