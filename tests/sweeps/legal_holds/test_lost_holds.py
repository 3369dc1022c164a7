"""A migration never ends an inherited legal hold silently, and a harmless one stops nothing."""

import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.support import stored
from tests.support.swept_support import POLICY, SPARE_FLAGS, Swept
from tests.sweeps.archive_support import end_undo_period, errors_after_installing, role_url, upkeep

from redrive import Redrive
from redrive.errors import ConfigError

pytestmark = [pytest.mark.promise("holds-outlive-migrations"), pytest.mark.critical, pytest.mark.slow]
Policies = dict[str, dict[str, Any]]
SWEPT = {**POLICY, "holds": False, "allow_scans": True}
MATTERS = {**SWEPT, "table": "matter", "holds": {"column": "held"}, "enabled": False}
CASCADE, SET_NULL = " ON DELETE CASCADE", " ON DELETE SET NULL"
COLUMNS = "id INTEGER PRIMARY KEY, tenant TEXT DEFAULT 'acme', at TIMESTAMP DEFAULT '2020-01-01', held BOOLEAN"
_hours = itertools.count(1)


@dataclass(frozen=True)
class HoldPath:
    """A way in which the hold on matter 1 protects note 1. Migrations change the foreign key on ``table.link``."""

    table: str
    target: str
    others: dict[str, str] = field(default_factory=dict)
    """The target of the foreign key on each table's column ``ref``."""
    swept: dict[str, Any] = field(default_factory=dict)
    matters: dict[str, Any] = field(default_factory=dict)
    setup: Sequence[str] = ()

    @property
    def policies(self) -> Policies:
        return {"swept": SWEPT | self.swept, "matters": MATTERS | self.matters}


FILES = {"table": "file", "column": "ref"}
PATHS = {
    "owner": HoldPath("note", "matter"),
    "cascading_owner": HoldPath("note", "matter" + CASCADE),
    "first_step": HoldPath("note", "file", {"file": "matter"}),
    "second_step": HoldPath("file", "matter", {"note": "file"}),
    "one_of_two": HoldPath("file", "matter", {"note": "file", "file": "matter"}, setup=["UPDATE file SET ref = NULL"]),
    "ancestor": HoldPath(
        "matter",
        "matter",
        {"note": "matter"},
        setup=["INSERT INTO matter (id) VALUES (2)", "UPDATE note SET ref = 2"],
    ),
    "step_to_declared_child": HoldPath("note", "file", matters={"children": [FILES]}),
    "owner_of_declared_child": HoldPath("file", "matter", swept={"children": [FILES]}),
    "owner_of_cascade": HoldPath("file", "matter", {"file": "note" + CASCADE}),
    "owner_of_reset": HoldPath("file", "matter", {"file": "note" + SET_NULL}),
    "owner_of_set_null_child": HoldPath("file", "matter", swept={"children": [{**FILES, "action": "set_null"}]}),
    "held_cascade": HoldPath("matter", "note" + CASCADE),
    "held_reset": HoldPath("matter", "note" + SET_NULL),
    "held_grandchild": HoldPath("file", "note" + CASCADE, {"matter": "file" + CASCADE}),
}


def is_postgres(swept: Swept) -> bool:
    return swept.url.startswith("postgres")


def set_key(swept: Swept, table: str, target: str | None, column: str = "link") -> None:
    """Replace the foreign key on a column. SQLite rebuilds the table, as migration tools do."""
    if is_postgres(swept):
        add = f", ADD FOREIGN KEY ({column}) REFERENCES {target}" if target else ""
        swept.do(f"ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {table}_{column}_fkey{add}")
        return
    with swept.engine.begin() as db:
        definition = db.exec_driver_sql("SELECT sql FROM sqlite_master WHERE name = ?", (table,)).scalar_one()
    reference = f" REFERENCES {target}" if target else ""
    columns = re.sub(rf"({column} INTEGER DEFAULT 1)[^,)]*", rf"\1{reference}", definition.partition("(")[2])
    swept.do(f"CREATE TABLE rebuilt ({columns}", f"INSERT INTO rebuilt SELECT * FROM {table}")
    swept.do(f"DROP TABLE {table}", f"ALTER TABLE rebuilt RENAME TO {table}")


def drop_table(swept: Swept, table: str) -> None:
    swept.do(f"DROP TABLE {table}{' CASCADE' * is_postgres(swept)}")


def create(swept: Swept, path: HoldPath) -> None:
    for table in ("matter", "file", "note", "other"):
        swept.do(
            f"CREATE TABLE {table} ({COLUMNS}, link INTEGER DEFAULT 1, ref INTEGER DEFAULT 1)",
            f"INSERT INTO {table} (id, held) VALUES (1, {table == 'matter'})",
        )
    set_key(swept, path.table, path.target)
    for table, target in path.others.items():
        set_key(swept, table, target, "ref")
    swept.do(*path.setup)


def application(swept: Swept, policies: Policies) -> Redrive:
    """Return an application without installing it."""
    shared = {"database": swept.url, "not_holds": [*SPARE_FLAGS, "old_matter.held", "old_file.held", "lawsuit.held"]}
    app = Redrive(swept.ledger, cleanup={name: shared | policy for name, policy in policies.items()})
    app.init()
    return app


def install(swept: Swept, policies: Policies, *forget: str) -> None:
    with application(swept, policies) as app:
        app.sweeps.install(forget=forget)
        assert app.sweeps.install_sql() == ""


def sweep(swept: Swept, policies: Policies) -> list[int]:
    """Run the policy ``swept``, and return the remaining rows."""
    with application(swept, policies) as app:
        app.sweeps.run("swept", datetime.now(UTC) - timedelta(hours=next(_hours)))
        app.run(burst=True)
    return swept.notes(policies["swept"]["table"])


def errors(swept: Swept, policies: Policies) -> str:
    with application(swept, policies) as app:
        return "".join(f"{finding.what} {finding.hint}" for finding in app.sweeps.check("swept") if finding.stops)


def assert_refused_until_retired(swept: Swept, policies: Policies, lost_link: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(lost_link)):
        sweep(swept, policies)
    install(swept, policies)
    error = errors(swept, policies)
    assert lost_link in error
    install(swept, policies, *re.findall(r"--forget (\S+)", error))
    assert sweep(swept, policies) == []


@pytest.mark.parametrize("history", ["installed", "swept", "added_later"])
@pytest.mark.parametrize("name", PATHS)
@pytest.mark.full_except("postgres-second_step-installed", "sqlite-held_reset-added_later")
def test_migration_that_breaks_a_path_stops_sweeps(swept: Swept, name: str, history: str) -> None:
    path = PATHS[name]
    table, policies, lost_link = path.table, path.policies, f"{path.table}(link)"
    create(swept, path)
    set_key(swept, table, None if history == "added_later" else path.target)
    install(swept, policies)
    set_key(swept, table, path.target)
    if history != "installed":
        assert sweep(swept, policies) == [1]

    set_key(swept, table, path.target.split()[0] + SET_NULL)
    assert (lost_link in errors(swept, policies)) == (name not in ("held_cascade", "held_reset"))
    for target in ("other", None):
        set_key(swept, table, target)
        assert lost_link in errors(swept, policies), target
    swept.do(f"ALTER TABLE {table} RENAME link TO loose")
    assert lost_link in errors(swept, policies)
    swept.do(f"ALTER TABLE {table} DROP COLUMN loose")
    assert_refused_until_retired(swept, policies, lost_link)


@pytest.mark.parametrize("history", ["installed", "swept"])
@pytest.mark.parametrize("name", PATHS)
@pytest.mark.full_except("sqlite-first_step-installed")
def test_harmless_migrations_keep_the_hold_and_stop_nothing(swept: Swept, name: str, history: str) -> None:
    path = PATHS[name]
    policies = path.policies
    create(swept, path)
    install(swept, policies)
    if history == "swept":
        sweep(swept, policies)
    for target in (path.target.split()[0] + " ON DELETE RESTRICT", path.target):
        set_key(swept, path.table, target)
        assert not errors(swept, policies), target
    swept.do("ALTER TABLE note ADD body TEXT", "DROP TABLE other")
    assert not errors(swept, policies)
    if not (path.swept or path.matters):
        swept.do("ALTER TABLE file RENAME id TO number")
        assert not errors(swept, policies)
        swept.do("ALTER TABLE file RENAME TO folder")
    assert sweep(swept, policies) == [1]
    swept.do("ALTER TABLE note RENAME TO memo", "ALTER TABLE matter RENAME TO lawsuit")
    policies["swept"]["table"], policies["matters"]["table"] = "memo", "lawsuit"
    install(swept, policies)
    assert sweep(swept, policies) == [1]


@pytest.mark.parametrize("change", ["renamed", "replaced"])
@pytest.mark.full_except("postgres-replaced")
def test_new_foreign_key_column_takes_the_place_of_a_vanished_one_only_by_choice(swept: Swept, change: str) -> None:
    policies = PATHS["owner"].policies
    create(swept, PATHS["owner"])
    install(swept, policies)
    if change == "renamed":
        swept.do("ALTER TABLE note RENAME link TO related")
    else:
        set_key(swept, "note", None)
        swept.do("ALTER TABLE note DROP COLUMN link", "ALTER TABLE note ADD related INTEGER REFERENCES matter")
    with pytest.raises(ConfigError, match=re.escape("note(link)")):
        sweep(swept, policies)
    install(swept, policies, "swept")
    assert sweep(swept, policies) == ([1] if change == "renamed" else [])


@pytest.mark.parametrize(
    "change", ["drop_step", "drop_owner", "rename_owner", "swap_owner", "swap_swept", "rename_step"]
)
@pytest.mark.full_except("sqlite-rename_owner")
def test_dropping_or_replacing_a_table_on_a_path_stops_sweeps(swept: Swept, change: str) -> None:
    path = PATHS["second_step"]
    create(swept, path)
    install(swept, path.policies)
    action, role = change.split("_")
    table = {"step": "file", "owner": "matter", "swept": "note"}[role]
    if change == "rename_step":
        set_key(swept, "file", None)
    if change == "drop_step":
        set_key(swept, "note", None, "ref")
    if action == "drop":
        drop_table(swept, table)
    else:
        swept.do(f"ALTER TABLE {table} RENAME TO old_{table}")
    if action == "swap":
        swept.do(f"CREATE TABLE {table} ({COLUMNS}, ref INTEGER)", f"INSERT INTO {table} (id) VALUES (1)")
    assert_refused_until_retired(swept, path.policies, table)


@pytest.mark.full
@pytest.mark.parametrize("remedy", ["foreign_key", "children", "not_owned_by"])
def test_a_lost_link_can_be_restored_declared_or_excluded(swept: Swept, remedy: str) -> None:
    policies = PATHS["owner"].policies
    create(swept, PATHS["owner"])
    install(swept, policies)
    set_key(swept, "note", None)
    install(swept, policies)
    assert errors(swept, policies)
    if remedy == "foreign_key":
        set_key(swept, "note", "matter")
    elif remedy == "children":
        policies["matters"]["children"] = [{"table": "note", "column": "link"}]
    else:
        policies["swept"]["not_owned_by"] = ["link"]
    assert sweep(swept, policies) == ([] if remedy == "not_owned_by" else [1])


@pytest.mark.full
@pytest.mark.parametrize("earlier", [{}, {"notes": SWEPT}], ids=["new", "renamed"])
def test_a_lost_link_stops_a_later_policy_but_no_unrelated_one(swept: Swept, earlier: Policies) -> None:
    path = PATHS["owner" if earlier else "cascading_owner"]
    create(swept, path)
    install(swept, {"matters": MATTERS, **earlier})
    set_key(swept, "note", None)
    assert sweep(swept, {"matters": MATTERS, "swept": {**SWEPT, "table": "other"}}) == []
    assert_refused_until_retired(swept, path.policies, "note(link)")


@pytest.mark.full
def test_dropping_a_child_table_or_a_forgotten_owner_stops_nothing(swept: Swept) -> None:
    path = replace(PATHS["owner_of_cascade"], others={"file": "note" + CASCADE, "note": "matter"})
    create(swept, path)
    install(swept, path.policies)
    drop_table(swept, "file")
    assert sweep(swept, path.policies) == [1]
    set_key(swept, "note", None, "ref")
    drop_table(swept, "matter")
    install(swept, {"swept": SWEPT}, "matters")
    assert sweep(swept, {"swept": SWEPT}) == []


@pytest.mark.full
@pytest.mark.parametrize("column", ["held", "at"])
def test_renaming_a_column_of_a_policy_with_another_database_setting_stops_sweeps(
    swept: Swept, column: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SHOP_URL", swept.url)
    path = replace(PATHS["owner"], matters={"database": "env:SHOP_URL"})
    create(swept, path)
    install(swept, path.policies)
    swept.do(f"ALTER TABLE matter RENAME {column} TO renamed")
    assert_refused_until_retired(swept, path.policies, "column=held")


HOLD_TABLE = "CREATE TABLE hold AS SELECT 1 AS object, text 'acme' AS tenant"
POSTGRES_CHANGES = {
    "detached_partition": (
        HoldPath(
            "other",
            "file",
            matters={"table": "notes"},
            setup=[
                "CREATE TABLE notes (LIKE note INCLUDING ALL) PARTITION BY RANGE (id)",
                "ALTER TABLE notes ATTACH PARTITION note DEFAULT; UPDATE note SET held = true",
            ],
        ),
        "ALTER TABLE notes DETACH PARTITION note",
        "notes (column=held)",
    ),
    "nullable_reset": (
        HoldPath("note", "matter" + SET_NULL, setup=["ALTER TABLE note ALTER link SET NOT NULL"]),
        "ALTER TABLE note ALTER link DROP NOT NULL",
        "note(link)",
    ),
    "key_of_child": (
        HoldPath(
            "other",
            "matter",
            swept={"children": [{**FILES, "holds": {"table": "hold", "object": "object"}}]},
            setup=[HOLD_TABLE],
        ),
        "ALTER TABLE file DROP CONSTRAINT file_pkey, ADD number INTEGER DEFAULT 7 PRIMARY KEY",
        "file(id)",
    ),
    "declared_child_of_other_key": (
        HoldPath(
            "other",
            "file",
            matters={"children": [{"table": "note", "column": "link"}]},
            setup=[
                "ALTER TABLE matter ADD UNIQUE (ref); UPDATE matter SET id = 7",
                "ALTER TABLE note ADD FOREIGN KEY (link) REFERENCES matter (ref)",
            ],
        ),
        "ALTER TABLE note DROP CONSTRAINT note_link_fkey",
        "matter(ref)",
    ),
    "tenant_path": (
        HoldPath(
            "note",
            "file",
            swept={"tenant": {"via": "link", "column": "tenant"}, "holds": {"table": "hold", "tenant": "tenant"}},
            setup=[HOLD_TABLE, "UPDATE other SET tenant = 'zenith'"],
        ),
        "ALTER TABLE note DROP CONSTRAINT note_link_fkey, ADD FOREIGN KEY (link) REFERENCES other",
        "note(link)",
    ),
}


@pytest.mark.full
@pytest.mark.parametrize("history", ["installed", "swept"])
@pytest.mark.parametrize("change", POSTGRES_CHANGES)
def test_changing_a_partition_or_a_key_stops_sweeps(swept_postgres: Swept, change: str, history: str) -> None:
    swept, (path, migration, lost_link) = swept_postgres, POSTGRES_CHANGES[change]
    create(swept, path)
    install(swept, path.policies)
    if history == "swept":
        assert sweep(swept, path.policies) == [1]
    swept.do(migration)
    assert_refused_until_retired(swept, path.policies, lost_link)


@pytest.mark.full
def test_adding_the_tenant_to_a_foreign_key_stops_nothing(swept_postgres: Swept) -> None:
    swept, path = swept_postgres, PATHS["owner"]
    create(swept, path)
    install(swept, path.policies)
    set_key(swept, "note", None)
    swept.do(
        "ALTER TABLE matter ADD UNIQUE (tenant, id)",
        "ALTER TABLE note ALTER tenant SET NOT NULL, ADD FOREIGN KEY (tenant, link) REFERENCES matter (tenant, id)",
    )
    assert sweep(swept, path.policies) == [1]


@pytest.mark.full
def test_a_sweep_that_has_started_deletes_nothing_after_a_link_is_lost(swept: Swept) -> None:
    path = PATHS["one_of_two"]
    create(swept, path)
    with swept.app(**path.policies) as app:
        app.sweeps.run("swept")
    set_key(swept, "file", None)
    with application(swept, path.policies) as app:
        app.run(burst=True)
    assert swept.notes() == [1]


@pytest.mark.parametrize("change", ["key", "key_and_policy", "child_table", "swept_table_and_step"])
@pytest.mark.full_except("sqlite-key")
def test_archived_rows_neither_expire_nor_are_erased_after_a_link_is_lost(swept: Swept, change: str) -> None:
    path = replace(PATHS["owner_of_cascade" if change == "child_table" else "second_step"], swept={"archive": "30d"})
    policies = path.policies
    create(swept, path)
    swept.do("UPDATE matter SET held = false")
    install(swept, policies)
    assert sweep(swept, policies) == []
    swept.do("UPDATE matter SET held = true")
    set_key(swept, "file", None)
    for table in {"child_table": ["file"], "swept_table_and_step": ["note", "file"]}.get(change, ()):
        drop_table(swept, table)
    if change in ("key_and_policy", "swept_table_and_step"):
        del policies["swept"]
    with swept.app(**policies) as app:
        end_undo_period(swept)
        upkeep(app)
        report = app.sweeps.erase("acme", reason="request")
        # The record still shows how the rows of a dropped child table inherited the hold.
        problems = [] if change == "child_table" else [True]
        assert (report.erased, ["file(" in problem for problem in report.problems]) == (0, problems)
        assert any(finding.stops and "file(" in finding.what for finding in app.sweeps.check())
        app.sweeps.install(forget=["swept"])
        assert app.sweeps.erase("acme", reason="request").erased == 1


@pytest.mark.full
def test_a_role_that_cannot_record_a_new_path_sweeps_only_after_an_installation(swept_postgres: Swept) -> None:
    swept, path = swept_postgres, PATHS["second_step"]
    create(swept, path)
    set_key(swept, "file", None)
    install(swept, path.policies)
    set_key(swept, "file", "matter")
    with role_url(swept, "ALL ON note, file, matter, redrive_sweep, redrive_partition, redrive_receipt") as url:
        with pytest.raises(ConfigError, match=re.escape("file(link)")):
            sweep(replace(swept, url=url), path.policies)
        install(swept, path.policies)
        assert sweep(replace(swept, url=url), path.policies) == [1]
    set_key(swept, "file", None)
    assert_refused_until_retired(swept, path.policies, "file(link)")


@pytest.mark.full
@pytest.mark.parametrize(("version", "lost_link"), [("0.7.0", "file(link)"), ("0.6.0", "note(ref)")])
def test_paths_of_an_earlier_release_are_protected(swept: Swept, version: str, lost_link: str) -> None:
    stored.load(version, swept.url, "hold-path")
    path = PATHS["second_step"]
    with application(swept, path.policies) as app:
        assert errors_after_installing(app, path.policies) == []
    set_key(swept, "file", None)
    assert "sweep install" in errors(swept, path.policies)
    install(swept, path.policies)
    assert_refused_until_retired(swept, path.policies, lost_link)
