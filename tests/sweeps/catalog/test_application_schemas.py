"""Sweeps of the table shapes that common frameworks create, starting from ``sweep suggest``."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from tests.support.cli_rig import ok
from tests.support.swept_support import Swept

pytestmark = pytest.mark.promise("sweep-reads-ages")
postgres_only = pytest.mark.parametrize("url", ["postgres"], indirect=True)

OLD, NEW = "'2001-01-01 00:00:00'", "'2999-01-01 00:00:00'"
BOOKINGS = (
    "CREATE TABLE booking (id int PRIMARY KEY, created_at timestamptz NOT NULL)",
    "CREATE TABLE charge (id int, booking_id int, created_at timestamptz, PRIMARY KEY (created_at, id)) "
    "PARTITION BY RANGE (created_at)",
    "CREATE TABLE charge_old PARTITION OF charge FOR VALUES FROM (MINVALUE) TO ('2010-01-01')",
    "CREATE TABLE charge_new PARTITION OF charge DEFAULT",
    # The foreign key is declared per partition, and the newest partition lacks it.
    "ALTER TABLE charge_old ADD FOREIGN KEY (booking_id) REFERENCES booking",
    f"INSERT INTO booking VALUES (1, {OLD}), (2, {OLD}), (3, {OLD}), (4, {NEW})",
    f"INSERT INTO charge VALUES (10, 1, {OLD}), (20, 2, {NEW}), (40, 4, {OLD})",
)


@pytest.fixture
def db(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Swept]:
    """An application's database that also contains the ledger, configured in the working directory."""
    monkeypatch.chdir(tmp_path)
    Path("redrive.toml").write_text(f'ledger = "{url}"\n')
    ok("init")
    swept = Swept.at(url, tmp_path)
    yield swept
    swept.engine.dispose()


def apply_suggested_policy(db: Swept, table: str, **changes: str) -> None:
    """Create the suggested indexes and configure the suggested policy, with some options replaced by TOML values."""
    policy = ok("sweep", "suggest", table).out
    db.do(*re.findall(r"CREATE INDEX[^;]+", policy.replace(" CONCURRENTLY", "")))
    for option in ("max_share", *changes):
        policy = re.sub(rf"(?ms)^{option} = (\[\n.*?^\]|.*?)\n", "", policy)
    with Path("redrive.toml").open("a") as settings:
        settings.writelines([policy, *(f"{option} = {value}\n" for option, value in changes.items())])


def sweep(policy: str) -> None:
    ok("sweep", "install")
    ok("sweep", "check")
    ok("sweep", "run", policy)
    ok("worker", "--burst")


def values(db: Swept, table: str, column: str = "id") -> list[object]:
    with db.engine.connect() as connection:
        return sorted(connection.scalars(sa.select(sa.table(table, sa.column(column)))))


@postgres_only
@pytest.mark.full
def test_partitioned_table_can_be_swept_directly_and_as_a_child_table(db: Swept) -> None:
    db.do(*BOOKINGS)
    apply_suggested_policy(db, "charge")
    apply_suggested_policy(db, "booking", children='[{ table = "charge", column = "booking_id" }]')
    sweep("booking")
    assert (values(db, "booking"), values(db, "charge")) == ([2, 4], [20, 40])
    sweep("charge")
    assert values(db, "charge") == [20]


@postgres_only
@pytest.mark.full
def test_parent_row_is_kept_when_referenced_from_a_partition_without_a_foreign_key(db: Swept) -> None:
    db.do(*BOOKINGS)
    apply_suggested_policy(db, "booking")
    sweep("booking")
    assert (values(db, "booking"), values(db, "charge")) == ([1, 2, 4], [10, 20, 40])


@postgres_only
@pytest.mark.full
def test_single_table_partition_can_be_swept_as_a_child_table(db: Swept) -> None:
    db.do(*BOOKINGS, "ALTER TABLE charge_new ADD FOREIGN KEY (booking_id) REFERENCES booking")
    apply_suggested_policy(db, "booking", children='[{ table = "charge_old", column = "booking_id" }]')
    sweep("booking")
    assert (values(db, "booking"), values(db, "charge")) == ([2, 4], [20, 40])


@pytest.mark.full
def test_sweep_deletes_expired_rows_from_django_style_session_and_log_tables(db: Swept) -> None:
    db.do(
        f"CREATE TABLE login (token varchar(40) NOT NULL PRIMARY KEY, expire_date {db.time} NOT NULL)",
        f"CREATE TABLE edit (id integer PRIMARY KEY, action_time {db.time} NOT NULL, kind smallint)",
        f"INSERT INTO login VALUES ('expired', {OLD}), ('live', {NEW})",
        f"INSERT INTO edit VALUES (1, {OLD}, 1), (2, {OLD}, 3), (3, {NEW}, 1)",
    )
    apply_suggested_policy(db, "login")
    apply_suggested_policy(db, "edit", where='"kind <> 3"')
    sweep("login")
    sweep("edit")
    assert (values(db, "login", "token"), values(db, "edit")) == (["live"], [2, 3])


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_sweep_respects_rails_style_polymorphic_children_and_legal_holds(db: Swept) -> None:
    db.do(
        "CREATE TABLE posts (id bigint PRIMARY KEY, created_at timestamp NOT NULL)",
        "CREATE TABLE uploads (id bigint PRIMARY KEY, record_type varchar, record_id bigint)",
        "CREATE INDEX uploads_record ON uploads (record_type, record_id)",
        "CREATE TABLE disputes (subject_type varchar, subject_id integer, status varchar)",
        "CREATE INDEX disputes_subject ON disputes (subject_id)",
        f"INSERT INTO posts VALUES (1, {OLD}), (2, {OLD}), (3, {NEW})",
        "INSERT INTO uploads VALUES (10, 'Post', 1), (11, 'User', 1), (20, 'Post', 2), (30, 'Post', 3)",
        "INSERT INTO disputes VALUES ('Post', 1, 'settled'), ('User', 1, 'open'), ('Post', 2, 'open')",
    )
    apply_suggested_policy(
        db,
        "posts",
        holds="""{ table = "disputes", object = "subject_id", where = "subject_type = 'Post' AND status = 'open'" }""",
        children="""[{ table = "uploads", column = "record_id", where = "record_type = 'Post'" }]""",
    )
    sweep("posts")
    assert (values(db, "posts"), values(db, "uploads")) == ([2, 3], [11, 20, 30])


@pytest.mark.full
def test_sweep_cascades_to_a_prisma_join_table_but_keeps_folders_with_unexpired_children(db: Swept) -> None:
    folder = 'text REFERENCES "Folder" (id) ON DELETE CASCADE'
    db.do(
        f'CREATE TABLE "Folder" (id text PRIMARY KEY, "createdAt" timestamp NOT NULL, "parentId" {folder})',
        f'CREATE TABLE "Card" (id integer PRIMARY KEY, "folderId" {folder})',
        'CREATE TABLE "_CardToLabel" ("A" integer REFERENCES "Card" (id) ON DELETE CASCADE, "B" integer)',
        f"""INSERT INTO "Folder" VALUES ('old', {OLD}, NULL), ('parent', {OLD}, NULL), ('live', {NEW}, 'parent')""",
        """INSERT INTO "Card" VALUES (1, 'old'), (2, 'parent'), (3, 'live')""",
        'INSERT INTO "_CardToLabel" VALUES (1, 2), (2, 1), (3, 1)',
    )
    apply_suggested_policy(db, "Folder")
    sweep("folder")
    assert values(db, "Folder") == ["live", "parent"]
    assert values(db, "Card") == values(db, "_CardToLabel", "A") == [2, 3]
