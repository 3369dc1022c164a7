"""With the same rows and policies, a sweep deletes nothing that an earlier release's sweep kept."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from tests.support.swept_support import Swept

pytestmark = [pytest.mark.full, pytest.mark.promise("upgrade-deletes-no-more")]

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
    "row_source": ({}, {"holds": HOLDS}, {1, 6}),
    "tenant_source": ({}, {"holds": {**HOLDS, "tenant": "tenant"}}, {1, 6}),
    "inherited": ({}, {}, {5, 6, 7}),
    "max_share": ({"max_share": "20%"}, {}, set()),
}
"""Options of the parents' and the children's policy, and the parents that are deleted.

Every release since 0.6.0 deletes these parents too.
"""


def create_case(swept: Swept, name: str) -> None:
    columns = "id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP"
    owner = ", account INTEGER REFERENCES account" if name == "inherited" else ""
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


def deleted_rows(swept: Swept, boundary: str) -> dict[str, set[int]]:
    """Create every case, sweep its parents, and return each table's deleted IDs."""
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
    swept.do("UPDATE inherited_parent SET account = 1 WHERE id = 1")
    before = {table: set(swept.notes(table)) for table in policies}
    with swept.app(**policies) as app:
        sweeps = [app.sweeps.run(name).id for name in ("diary", *(f"{name}_parent" for name in CASES))]
        app.run(burst=True)
        assert not any(app.sweeps.show(sweep).open for sweep in sweeps)
    deleted = {table: ids - set(swept.notes(table)) for table, ids in before.items()}
    swept.engine.dispose()
    return deleted


def test_sweep_deletes_only_rows_that_earlier_releases_deleted(url: str, tmp_path: Path) -> None:
    boundary = f"{datetime.now(UTC) - timedelta(days=180) + timedelta(hours=1):%Y-%m-%d}"
    (tmp_path / "worker").mkdir()
    deleted = deleted_rows(Swept.at(url, tmp_path / "worker"), boundary)
    for name, (_, _, expected) in CASES.items():
        assert (deleted[f"{name}_parent"], deleted[f"{name}_child"]) == (expected, expected), name
    assert (deleted["diary"], deleted["account"]) == ({1}, set())
