"""With a schema and a policy for each tenant, every policy stays within its own schema."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import HOLDS, POLICY, SCHEMA, Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_notes, run_sweep, upkeep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.deletion.batch import process_batch

pytestmark = pytest.mark.slow


def add_schema(swept: Swept, name: str, *statements: str) -> None:
    names = {"note": "note", "hold": "hold", "tenant": "TEXT", "time": swept.time, "released": swept.time}
    swept.do(
        f"CREATE SCHEMA {name}",
        f"SET LOCAL search_path = {name}",
        *(statement.format(**names) for statement in SCHEMA),
        f"INSERT INTO note SELECT n, '{name}', '2020-01-01' FROM generate_series(1, 3) n",
        *statements,
    )


def by_search_path(swept: Swept, name: str) -> dict[str, Any]:
    separator = "&" if "?" in swept.url else "?"
    return {**ARCHIVED, "database": f"{swept.url}{separator}options=-csearch_path%3D{name},public"}


def qualified(swept: Swept, name: str) -> dict[str, Any]:
    return {**ARCHIVED, "table": f"{name}.note", "holds": {**HOLDS, "table": f"{name}.hold"}}


def expire(app: Redrive, sweep: str) -> int:
    """End a sweep's undo period, and return the number of its records that stay."""
    with app.cleanup_policies.known.database_of(sweep).write_transaction() as db:
        db.exec_driver_sql("UPDATE redrive_archive SET expires_at = 1, erase_at = 1 WHERE records > 0")
    upkeep(app)
    return app.sweeps.show(sweep).archive.records


@pytest.mark.parametrize(
    "dropped",
    ["SCHEMA acme", "TABLE acme.note", "SCHEMA acme, redrive_cleanup_acme"],
    ids=["schema", "table", "installation"],
)
@pytest.mark.full_except("schema")
def test_policy_does_not_fall_through_to_another_schemas_table(swept_postgres: Swept, dropped: str) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2)
    add_schema(swept, "acme")
    with swept.app(acme=by_search_path(swept, "acme")) as app:
        swept.do(f"DROP {dropped} CASCADE")
        app.sweeps.install()
        with pytest.raises(ConfigError):
            run_sweep(app, "acme")
    assert swept.notes() == [1, 2]


@pytest.mark.full
def test_running_sweep_does_not_fall_through_to_another_schemas_table(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2)
    add_schema(swept, "acme")
    with swept.app(acme={**by_search_path(swept, "acme"), "holds": False}) as app:
        (partition,) = app.sweeps.tenants(app.sweeps.run("acme", AT).id)
        target, policy = app.cleanup_policies._target("acme"), app.sweeps.policy("acme")
        rows = target.rows(policy)
        swept.do("DROP TABLE acme.note")
        with pytest.raises(sa.exc.DBAPIError), target.write_transaction() as db:
            process_batch(db, rows, policy, partition.delivery, 0, 10, app.ledger.estimate)
    assert swept.notes() == [1, 2]


@pytest.mark.full
def test_child_policy_of_another_schema_does_not_block_a_tenant(swept_postgres: Swept) -> None:
    swept, policies = swept_postgres, {}
    for name, keep in (("acme", "30d"), ("zenith", "30y")):
        add_schema(
            swept,
            name,
            "CREATE TABLE line (id INT PRIMARY KEY REFERENCES note ON DELETE CASCADE, tenant TEXT, at TIMESTAMPTZ)",
            "INSERT INTO line SELECT * FROM note",
        )
        policies[name] = by_search_path(swept, name)
        policies[f"{name}-lines"] = {**policies[name], "table": "line", "holds": False, "keep": keep}
    with swept.app(**policies) as app:
        assert [app.sweeps.show(run_sweep(app, name)).deleted for name in ("acme", "zenith")] == [3, 0]


@pytest.mark.full
@pytest.mark.parametrize("naming", [qualified, by_search_path])
def test_installation_is_linear_in_the_number_of_policies(swept_postgres: Swept, naming: Any) -> None:
    swept, statement_counts = swept_postgres, []

    def count(*_: Any) -> None:
        statement_counts[-1] += 1

    for size in (4, 16):
        names = [f"t{size}x{number}" for number in range(size)]
        for name in names:
            add_schema(swept, name)
        statement_counts.append(0)
        sa.event.listen(sa.Engine, "before_cursor_execute", count)
        with swept.app(**{name: naming(swept, name) for name in names}):
            sa.event.remove(sa.Engine, "before_cursor_execute", count)
    assert statement_counts[1] <= 4.1 * statement_counts[0]


@pytest.mark.parametrize("naming", [qualified, by_search_path])
@pytest.mark.parametrize("policy", ["configured", "removed"])
@pytest.mark.full_except("removed-qualified")
def test_archive_of_a_dropped_schema_expires_and_other_tenants_go_on(
    swept_postgres: Swept, naming: Any, policy: str
) -> None:
    swept = swept_postgres
    swept.make()
    swept.do("INSERT INTO hold VALUES (1, NULL, NULL, NULL)")  # unrelated to acme.hold
    policies = {name: naming(swept, name) for name in ("acme", "zenith")}
    for name in policies:
        add_schema(swept, name)
    with swept.app(**policies) as app:
        app.sweeps.run("zenith", AT)
        sweep = run_sweep(app, "acme")
    swept.do("DROP SCHEMA acme CASCADE")
    if policy == "removed":
        del policies["acme"]
    with swept.app(**policies) as app:
        assert expire(app, sweep) == 0
        assert [finding for finding in app.sweeps.check("zenith") if finding.stops] == []


@pytest.mark.full
def test_holds_outside_a_dropped_schema_protect_its_archive(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2, 3)
    swept.do("ALTER TABLE note ADD frozen BOOLEAN")
    add_schema(swept, "acme", "ALTER TABLE note ADD FOREIGN KEY (id) REFERENCES public.note")
    owners = {**POLICY, "holds": {"column": "frozen"}}
    with swept.app(acme={**ARCHIVED, "table": "acme.note"}, owners=owners) as app:
        sweep = run_sweep(app, "acme")
    swept.do("DROP SCHEMA acme CASCADE", "INSERT INTO hold VALUES (1, 'acme', 1, NULL), (2, 'zenith', NULL, NULL)")
    swept.do("UPDATE note SET frozen = (id = 2)")
    with swept.app(owners=owners) as app:
        assert expire(app, sweep) == 2


@pytest.mark.full
@pytest.mark.parametrize("change", ["DROP SCHEMA acme CASCADE", "ALTER SCHEMA acme RENAME TO closed"])
def test_unreadable_holds_keep_an_archive_until_they_are_retired(swept_postgres: Swept, change: str) -> None:
    swept = swept_postgres
    add_schema(swept, "acme")
    with swept.app(acme={**qualified(swept, "acme"), "holds": {"where": "id IN (SELECT note FROM acme.hold)"}}) as app:
        sweep = run_sweep(app, "acme")
    swept.do(change)
    with swept.app() as app:
        assert expire(app, sweep) == 3
        assert [(finding.stops, "--forget acme" in finding.hint) for finding in app.sweeps.check()] == [(True, True)]
        app.sweeps.install(forget=["acme"])
        assert expire(app, sweep) == 0


@pytest.mark.full
def test_search_paths_that_share_an_installation_do_not_mix_their_archives(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    for name in ("acme", "zenith"):
        add_schema(
            swept,
            name,
            "CREATE TABLE line (id INT PRIMARY KEY REFERENCES note ON DELETE CASCADE)",
            "INSERT INTO line VALUES (1)",
        )
    zenith = {**POLICY, "holds": HOLDS, "database": by_search_path(swept, "zenith")["database"]}
    with swept.app(shared=ARCHIVED, acme=by_search_path(swept, "acme"), zenith=zenith) as app:
        assert [app.sweeps.show(run_sweep(app, name)).deleted for name in ("acme", "zenith")] == [3, 3]
        swept.do("INSERT INTO acme.hold VALUES (1, NULL, NULL, NULL)")
        other_path = app.cleanup_policies._target("zenith")
        with pytest.raises(ConfigError), other_path.write_transaction() as db:
            Eraser(app.cleanup_policies.known, other_path).erase(db, db.execute(sa.select(ARCHIVE)).one(), None)


@pytest.mark.parametrize("is_qualified", [False, True], ids=["search path", "qualified"])
def test_shared_hold_table_keeps_no_row_of_another_tenants_schema(swept_postgres: Swept, is_qualified: bool) -> None:
    swept = swept_postgres
    swept.make(note="unused")
    add_schema(swept, "acme", "DROP TABLE hold")
    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL), (2, 'zenith', 2, NULL)")
    policy = {**ARCHIVED, "table": "acme.note"} if is_qualified else by_search_path(swept, "acme")
    with swept.app(notes=policy) as app:
        sweep = app.sweeps.show(run_sweep(app))
    assert (sweep.deleted, sweep.held, sweep.held_without_hold) == (2, 1, 0)
