"""An archive follows its tenant's live rows to another name, even if the schema has no table of tenants."""

from datetime import timedelta
from pathlib import Path

import pytest
from tests.cleanup.archive_support import (
    ARCHIVED,
    AT,
    add_lines,
    add_notes,
    blocked,
    copied_database,
    expire,
    role_url,
    run_sweep,
    stored_rows,
    tables_showing,
)
from tests.support.swept_support import POLICY, Swept

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("archives-outlive-migrations")]
ACME, ZENITH, NEW_NAME = "1", "2", "3"
"""Tenants whose names fit every type of column."""


def create(swept: Swept, tenant_type: str = "VARCHAR(40)") -> None:
    """Give two tenants an expired note and a live one each."""
    swept.make(tenant=tenant_type)
    for tenant in (ACME, ZENITH):
        add_notes(swept, int(tenant), tenant=tenant)
        add_live_notes(swept, 100 * int(tenant), tenant=tenant)


def add_creation_time(swept: Swept) -> None:
    """Add a timestamp that stays when a note's age changes."""
    swept.do(f"ALTER TABLE note ADD created {swept.time} DEFAULT '2019-01-01 10:00:00.6'")


def add_live_notes(swept: Swept, *ids: int, tenant: str = ACME) -> None:
    swept.do(*(f"INSERT INTO note (id, tenant, at) VALUES ({note}, '{tenant}', '2999-01-01')" for note in ids))


def rename(swept: Swept, former_name: str = ACME, name: str = NEW_NAME) -> None:
    swept.do(f"UPDATE note SET tenant = '{name}' WHERE tenant = '{former_name}'")


def hold(swept: Swept, tenant: str) -> None:
    swept.do(f"INSERT INTO hold (id, tenant) VALUES (1, '{tenant}')")


def sweep_later(swept: Swept, app: Redrive, note: int, days: int = 1) -> None:
    """Let a live note expire, and archive it in a later sweep."""
    swept.do(f"UPDATE note SET at = '2020-01-01' WHERE id = {note}")
    app.sweeps.run("notes", AT + timedelta(days=days))
    app.run(burst=True)
    assert note not in swept.notes()


@pytest.mark.parametrize("tenant_type", ["VARCHAR(40)", "INTEGER"])
def test_hold_under_the_new_name_protects_the_archive_until_it_is_released(swept: Swept, tenant_type: str) -> None:
    create(swept, tenant_type)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept)
        hold(swept, NEW_NAME)
        assert app.sweeps.erase(ACME, reason="request").remaining == 1
        assert expire(swept, app, sweep) == [ACME]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, sweep) == []
    assert swept.count("redrive_archive_part") == swept.count("redrive_archive_row") == 0


@pytest.mark.parametrize("source", ["table", "flag", "where", "literal"])
def test_hold_on_a_tenant_protects_the_archive_of_one_that_was_merged_into_it(swept: Swept, source: str) -> None:
    swept.do(
        f"CREATE TABLE org (id INTEGER PRIMARY KEY, at {swept.time} NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        f"INSERT INTO org (id) VALUES ({ACME}), ({ZENITH})",
    )
    create(swept, "INTEGER REFERENCES org")
    orgs = {**POLICY, "table": "org", "tenant": "id", "enabled": False, "holds": {"column": "held"}}
    policies = {
        "table": {"notes": ARCHIVED},
        "flag": {"notes": ARCHIVED, "orgs": orgs},
        "where": {"notes": {**ARCHIVED, "holds": {"where": "tenant IN (SELECT id FROM org WHERE held)"}}},
        "literal": {
            "notes": {**ARCHIVED, "holds": {"where": f"tenant = {ZENITH} AND EXISTS (SELECT 1 FROM org WHERE held)"}}
        },
    }
    if source in ("where", "literal"):
        swept.do("DROP TABLE hold")  # no policy declares it
    with swept.app(**policies[source]) as app:
        sweep = run_sweep(app)
        rename(swept, ACME, ZENITH)
        swept.do(f"DELETE FROM org WHERE id = {ACME}", "UPDATE org SET held = true")
        if source == "table":
            hold(swept, ZENITH)
        assert expire(swept, app, sweep) == [ACME, ZENITH]


def test_hold_on_a_child_reads_the_new_name_in_its_own_tenant_column(swept: Swept) -> None:
    create(swept)
    add_lines(swept, 1, columns=f", at {swept.time} DEFAULT '2020-01-01', tenant VARCHAR(40) DEFAULT '{ACME}'")
    lines = {**POLICY, "table": "line", "holds": {"where": f"tenant = '{NEW_NAME}'"}}
    with swept.app(notes={**ARCHIVED, "children": [{"table": "line", "column": "note"}]}, lines=lines) as app:
        sweep = run_sweep(app)
        rename(swept)
        assert expire(swept, app, sweep) == [ACME]


def test_small_table_needs_no_index(swept: Swept) -> None:
    create(swept)
    swept.do("DROP INDEX note_age")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept)
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


def test_samples_that_an_older_worker_leaves_do_not_prevent_uninstalling(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        swept.do("DELETE FROM redrive_archive_part WHERE substr(archive, 33) = ''")
        assert app.sweeps.uninstall()


@pytest.mark.parametrize("is_sample_archived", [False, True])
def test_archive_is_followed_although_another_tenant_has_taken_its_name(swept: Swept, is_sample_archived: bool) -> None:
    create(swept)
    add_creation_time(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        if is_sample_archived:
            add_live_notes(swept, 101)
            sweep_later(swept, app, 100)
        rename(swept)
        add_live_notes(swept, 300, 301)
        sweep_later(swept, app, 300, days=2)
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize("fate", ["deleted", "archived-before", "archived-after", "renamed-twice"])
def test_archive_is_followed_after_its_sampled_rows_have_gone(swept: Swept, fate: str) -> None:
    create(swept)
    add_creation_time(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        add_live_notes(swept, 101, 102)
        if fate in ("deleted", "archived-before"):
            sweep_later(swept, app, 101 if fate == "deleted" else 100)
            swept.do("DELETE FROM note WHERE id = 100")
        rename(swept, ACME, "9" if fate == "renamed-twice" else NEW_NAME)
        if fate in ("archived-after", "renamed-twice"):
            sweep_later(swept, app, 100)
            rename(swept, "9")
        hold(swept, NEW_NAME)
        assert app.sweeps.erase(ACME, reason="request").erased == 0
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize("direction", ["ASC", "DESC"])
def test_sample_is_small_and_has_the_newest_row_in_either_index_order(swept: Swept, direction: str) -> None:
    create(swept)
    swept.do("DROP INDEX note_age", f"CREATE INDEX note_age ON note (tenant, at {direction})")
    swept.do(
        "WITH RECURSIVE ids (id) AS (SELECT 300 UNION ALL SELECT id + 1 FROM ids WHERE id < 3000)"
        f" INSERT INTO note SELECT id, '{ACME}', '2999-01-02' FROM ids",
        "ANALYZE note",
    )
    swept.do(f"INSERT INTO note VALUES (150, '{ACME}', '2999-02-01')")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        assert swept.count("redrive_archive_row") <= 13
        swept.do("DELETE FROM note WHERE id <> 150")
        rename(swept)
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize(
    "change",
    [f"DELETE FROM note WHERE tenant = '{ACME}'", f"UPDATE note SET tenant = '{ZENITH}' WHERE id = 100", "SELECT 1"],
    ids=["tenant-deleted", "one-row-moved", "unchanged"],
)
def test_another_tenants_hold_does_not_keep_the_archive(swept: Swept, change: str) -> None:
    create(swept)
    add_live_notes(swept, 101)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(change)
        hold(swept, ZENITH)
        assert expire(swept, app, sweep) == [ZENITH]


def test_expired_rows_that_the_policy_keeps_serve_as_a_sample(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, tenant=ACME)
    with swept.app(notes={**ARCHIVED, "where": "id = 1"}) as app:
        sweep = run_sweep(app)
        rename(swept)
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


def test_erasing_a_record_removes_its_key_from_earlier_samples(swept: Swept) -> None:
    create(swept)
    add_live_notes(swept, 987654321)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        sweep_later(swept, app, 987654321)
        assert app.sweeps.erase(ACME, table="note", key={"id": 987654321}, reason="request").erased == 1
    assert not [row for row in stored_rows(swept) if "987654321" in row]


def test_restore_returns_only_the_deleted_rows_and_discards_the_sample(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("DELETE FROM note")
        app.sweeps.restore(sweep, reason="mistake")
    assert swept.notes() == [1, 2]
    assert swept.count("redrive_archive_part") == swept.count("redrive_archive_row") == 0


def test_sample_is_followed_after_its_key_is_renamed(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("ALTER TABLE note RENAME COLUMN id TO number")
    rename(swept)
    hold(swept, NEW_NAME)
    with swept.app(notes={**ARCHIVED, "key": "number"}) as app:
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize("swept", ["postgres"], indirect=True)  # SQLite does not enforce types
@pytest.mark.parametrize("key_type", ["uuid USING gen_random_uuid()", "smallint USING id / 100"])
def test_archive_expires_after_its_key_changes_type(swept: Swept, key_type: str) -> None:
    create(swept)
    add_live_notes(swept, 100_000)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do(f"ALTER TABLE note ALTER id TYPE {key_type}", "ALTER TABLE hold ALTER note TYPE text")
    with swept.app(notes=ARCHIVED) as app:
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize("swept", ["postgres"], indirect=True)  # SQLite has no roles
def test_sampled_keys_are_hidden_from_a_role_that_cannot_read_their_table(swept: Swept) -> None:
    create(swept)
    add_live_notes(swept, 987654321)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
    assert tables_showing(swept.url, "987654321")
    with role_url(swept, "SELECT ON redrive_archive, redrive_archive_part, redrive_archive_row") as url:
        assert not tables_showing(url, "987654321")


@pytest.mark.parametrize("key", [["Region", "id"], ["Org", "id"]], ids=["composite", "with-tenant"])
def test_composite_key_and_quoted_names(swept: Swept, key: list[str]) -> None:
    swept.make()
    partitioned = ' PARTITION BY LIST ("id"); CREATE TABLE rest PARTITION OF "Order" DEFAULT'
    swept.do(
        f'CREATE TABLE "Order" ("Region" TEXT NOT NULL, id INTEGER NOT NULL, "Org" TEXT NOT NULL,'
        f' at {swept.time} NOT NULL, PRIMARY KEY ("{key[0]}", id))'
        + (partitioned if swept.url.startswith("postgres") else ""),
        f"""INSERT INTO "Order" VALUES ('eu', 1, '{ACME}', '2020-01-01'), ('eu', 2, '{ACME}', '2999-01-01')""",
        f"""INSERT INTO "Order" VALUES ('us', 1, '{ZENITH}', '2020-01-01'), ('us', 2, '{ZENITH}', '2999-01-01')""",
    )
    holds = {"table": "hold", "tenant": "tenant"}
    with swept.app(notes={**ARCHIVED, "table": "Order", "tenant": "Org", "key": key, "holds": holds}) as app:
        sweep = run_sweep(app)
        swept.do(f"""UPDATE "Order" SET "Org" = '{NEW_NAME}' WHERE "Org" = '{ACME}'""")
        hold(swept, ACME if "Org" in key else NEW_NAME)  # a rename changes a key that contains the tenant
        assert expire(swept, app, sweep) == [ACME]


def create_with_reusable_keys(swept: Swept) -> None:
    """Create notes whose key is a SQLite rowid, or has no default. Only one tenant has a live note."""
    swept.make()
    add_notes(swept, 1, tenant=ACME)
    add_notes(swept, 2, tenant=ZENITH)
    add_live_notes(swept, 100)


@pytest.mark.parametrize("is_archived", [False, True], ids=["live", "archived"])
def test_new_row_with_a_reused_key_does_not_link_two_tenants(swept: Swept, is_archived: bool) -> None:
    create_with_reusable_keys(swept)
    swept.do(f"ALTER TABLE note ADD closed {swept.time}")  # NULL in both rows
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(
            f"DELETE FROM note WHERE tenant = '{ACME}'",
            f"INSERT INTO note (id, tenant, at) VALUES (100, '{ZENITH}', '2999-01-02')",
        )
        if is_archived:
            sweep_later(swept, app, 100)
        hold(swept, ZENITH)
        assert app.sweeps.erase(ACME, reason="request").erased == 1
        assert expire(swept, app, sweep) == [ZENITH]


def test_row_that_has_kept_one_timestamp_is_followed(swept: Swept) -> None:
    create_with_reusable_keys(swept)
    add_creation_time(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE note SET tenant = '{NEW_NAME}', at = '2999-01-02'")
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize("is_archived", [False, True], ids=["live", "archived"])
def test_updated_row_shows_that_its_tenant_has_not_moved(swept: Swept, is_archived: bool) -> None:
    create_with_reusable_keys(swept)
    swept.do(f"INSERT INTO note VALUES (101, '{ACME}', '{AT - timedelta(days=180):%F %T}')")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(
            "UPDATE note SET at = '2999-01-02' WHERE id = 100", f"UPDATE note SET tenant = '{ZENITH}' WHERE id = 101"
        )
        if is_archived:
            app.sweeps.run("notes", AT + timedelta(days=1))
            app.run(burst=True)
            sweep_later(swept, app, 100, days=2)
        hold(swept, ZENITH)
        assert expire(swept, app, sweep) == [ZENITH]


@pytest.mark.parametrize(
    ("column", "key"),
    [
        ("number int GENERATED BY DEFAULT AS IDENTITY", ["number"]),
        ("number uuid NOT NULL DEFAULT gen_random_uuid()", ["number"]),
        ("number serial", ["id", "number"]),
        ("created timestamptz NOT NULL DEFAULT now()", ["id", "created"]),
    ],
    ids=["identity", "uuid", "serial", "timestamp"],
)
def test_key_that_is_never_reused_is_followed_after_an_update(
    swept_postgres: Swept, column: str, key: list[str]
) -> None:
    swept = swept_postgres
    create_with_reusable_keys(swept)
    swept.do(f"ALTER TABLE note ADD {column}, DROP CONSTRAINT note_pkey, ADD PRIMARY KEY ({', '.join(key)})")
    with swept.app(notes={**ARCHIVED, "key": key, "holds": {"table": "hold", "tenant": "tenant"}}) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE note SET tenant = '{NEW_NAME}', at = '2999-01-02'")
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize(
    "change",
    [
        "ALTER DATABASE {} SET timezone = 'Asia/Kolkata'",
        "ALTER TABLE note ALTER created TYPE timestamp USING created AT TIME ZONE 'Asia/Kolkata'",
        "ALTER TABLE note ALTER created TYPE timestamptz(0)",
        "ALTER TABLE note RENAME created TO created_at",
    ],
    ids=["time-zone", "type", "precision", "name"],
)
def test_sample_is_followed_after_its_timestamps_are_migrated(swept_postgres: Swept, change: str) -> None:
    swept = swept_postgres
    create_with_reusable_keys(swept)
    add_creation_time(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do(change.format(swept.url.rpartition("/")[2]), "UPDATE note SET at = '2999-01-02'")
    rename(swept)
    hold(swept, NEW_NAME)
    with swept.app(notes=ARCHIVED) as app:
        assert expire(swept, app, sweep) == [ACME]


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)  # PostgreSQL enforces types
@pytest.mark.parametrize("column", ["DATE DEFAULT '2019-01-01'", "TIMESTAMP"], ids=["date", "invalid-text"])
def test_date_or_unreadable_timestamp_identifies_a_row(swept: Swept, column: str) -> None:
    create_with_reusable_keys(swept)
    swept.do(
        f"ALTER TABLE note ADD created {column}", "UPDATE note SET created = coalesce(created, CAST(x'ff' AS TEXT))"
    )
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE note SET tenant = '{NEW_NAME}', at = '2999-01-02'")
        hold(swept, NEW_NAME)
        assert expire(swept, app, sweep) == [ACME]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, sweep) == []


def test_pause_under_the_new_name_stops_expiry_until_it_ends(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept)
        app.pause(tenant=NEW_NAME, as_is=True, reason="review")
        assert expire(swept, app, sweep) == [ACME]
        assert blocked(app, "erasure_overdue") == [1]
        app.resume(tenant=NEW_NAME, reason="checked")
        assert expire(swept, app, sweep) == []


def test_copy_of_a_database_follows_only_its_own_renames(
    swept: Swept, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    with copied_database(swept, request, tmp_path) as copy:
        copy.ledger = f"sqlite:///{tmp_path}/staging.db"
        rename(copy)
        for database, remaining in ((copy, [ACME]), (swept, [])):
            hold(database, NEW_NAME)
            with database.app(notes=ARCHIVED) as app:
                assert expire(database, app, sweep) == remaining
