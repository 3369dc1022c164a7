"""Which rows are old enough, for every type that keys, tenants and ages have: never one too young."""

from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest
import sqlalchemy as sa
from tests.support.wording import mentions

from redrive import Redrive
from redrive.errors import ConfigError

pytestmark = pytest.mark.slow

AT = "2026-08-21T02:00:00+00:00"
TEXTS = {
    "2026-02-22 01:59:59": True,
    "2026-02-22 01:59:59.999000": True,
    "2026-02-22T01:59:59Z": True,
    "2026-02-22T03:59:59+02:00": True,
    "2026-02-21 23:59:59-02:00": True,
    "2020-01-01": True,
    "2026-02-22 02:00:00": False,
    "2026-02-22T02:00:00Z": False,
    "2026-02-22T01:59:59-02:00": False,
    "2026-02-22 03:59:59": False,
    "yesterday": False,
    "2026": False,
    "12:00:00": False,
    "1000.5": False,
    "": False,
}
"""Ages as applications write them into SQLite, and whether they are from before 180 days ago."""
SECOND = 1771725600
"""The cutoff."""


@pytest.fixture
def sqlite(tmp_path: Path) -> Iterator[tuple[sa.Engine, str]]:
    engine = sa.create_engine(f"sqlite:///{tmp_path}/shop.db")
    yield engine, f"sqlite:///{tmp_path}/shop.db"
    engine.dispose()


def eligible_by_tenant(url: str, **options: str) -> dict[str, int]:
    """How many rows of each tenant would go."""
    policy = {"table": "note", "tenant": "tenant", "age": "age", "keep": "180d", "holds": False, **options}
    with Redrive(url, cleanup={"notes": policy | {"timezone": "UTC"}}) as app:
        app.init()
        app.sweeps.install()
        return {
            tenant_plan.tenant: tenant_plan.eligible
            for tenant_plan in app.sweeps.plan("notes", datetime.fromisoformat(AT))
        }


def age_findings(url: str, **options: str) -> list[tuple[bool, str]]:
    """What ``redrive sweep check`` says of the age column."""
    policy = {"table": "note", "tenant": "tenant", "age": "age", "keep": "180d", "holds": False, **options}
    with Redrive(url, cleanup={"notes": policy}) as app:
        app.init()
        app.sweeps.install()
        return [(finding.stops, finding.what) for finding in app.sweeps.check() if "note.age" in finding.what]


@pytest.mark.promise("sweep-reads-ages", "retention-check")
@pytest.mark.parametrize(
    ("ages", "unit", "said"),
    [
        (["2026-02-22T01:59:59+02:00", "2026-02-22 01:59:59"], None, []),
        (["2026-02-22", "yesterday"], None, [(False, "some rows never expire: their note.age cannot be read")]),
        (["22.2.2026"], None, [(True, "all rows never expire: their note.age cannot be read")]),
        ([SECOND], None, [(True, "all rows never expire: their note.age cannot be read")]),
        (["2026-02-22"], "s", [(True, "all rows never expire: their note.age cannot be read")]),
        ([SECOND, 0], "s", []),
        ([SECOND], "ms", [(True, "the newest note.age is from before 1971, when read with unit ms")]),
        ([SECOND * 1000], "s", [(True, "the newest note.age is from after 2160, when read with unit s")]),
    ],
)
@pytest.mark.full_except("ages0-None-said0")
def test_policy_check_reports_sqlite_timestamp_values_that_would_be_misread(
    sqlite: tuple[sa.Engine, str], ages: list[str | int], unit: str | None, said: list[tuple[bool, str]]
) -> None:
    engine, url = sqlite
    with engine.begin() as db:
        db.execute(sa.text("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, age NOT NULL)"))
        db.execute(sa.text("INSERT INTO note (tenant, age) VALUES ('t', :age)"), [{"age": age} for age in ages])
    assert age_findings(url, **({} if unit is None else {"unit": unit})) == said


@pytest.mark.promise("sweep-reads-ages", "retention-check")
@pytest.mark.full
def test_age_column_warns_without_a_time_zone_and_is_rejected_if_numeric_without_a_unit(database: str) -> None:
    engine = sa.create_engine(database.replace("postgresql:", "postgresql+psycopg:"))

    def create_table(kind: str, age: str) -> None:
        with engine.begin() as db:
            db.execute(sa.text("DROP TABLE IF EXISTS note"))
            db.execute(sa.text(f"CREATE TABLE note (id int PRIMARY KEY, tenant text NOT NULL, age {kind} NOT NULL)"))
            db.execute(sa.text(f"INSERT INTO note VALUES (1, 't', {age})"))

    create_table("timestamp", "'2026-02-22 01:59:59'")
    assert [(stops, mentions(text, "note.age", "no time zone", "UTC")) for stops, text in age_findings(database)] == [
        (False, True)
    ]
    create_table("timestamptz", "'2026-02-22 01:59:59+00'")
    assert age_findings(database) == []
    create_table("bigint", str(SECOND))
    assert [(stops, mentions(text, "note.age cannot", "BIGINT")) for stops, text in age_findings(database)] == [
        (True, True)
    ]
    assert age_findings(database, unit="s") == []
    assert [(stops, mentions(text, "note.age", "1971", "ms")) for stops, text in age_findings(database, unit="ms")] == [
        (True, True)
    ]
    engine.dispose()


@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.parametrize("kind", ["DATETIME", "TEXT"])
@pytest.mark.full_except("DATETIME")
def test_sqlite_parses_ages_in_any_timestamp_format(sqlite: tuple[sa.Engine, str], kind: str) -> None:
    engine, url = sqlite
    with engine.begin() as db:
        db.execute(sa.text(f"CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT, age {kind})"))
        rows = [{"tenant": text, "age": text} for text in TEXTS]
        db.execute(sa.text("INSERT INTO note (tenant, age) VALUES ('t' || :tenant, :age)"), rows)
        db.execute(sa.text("INSERT INTO note (tenant, age) VALUES ('number', 2000000), ('none', NULL)"))
    assert eligible_by_tenant(url) == {f"t{text}": 1 for text, is_old in TEXTS.items() if is_old}


@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.parametrize(("unit", "factor"), [("s", 1), ("ms", 1000), ("us", 1_000_000)])
@pytest.mark.full_except("s-1")
def test_numeric_timestamp_columns_are_read_in_the_time_unit_set_in_the_cleanup_policy(
    sqlite: tuple[sa.Engine, str], unit: str, factor: int
) -> None:
    engine, url = sqlite
    with engine.begin() as db:
        db.execute(sa.text("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant INTEGER, age INTEGER)"))
        rows = [{"tenant": 1, "age": (SECOND - 1) * factor}, {"tenant": 2, "age": SECOND * factor}]
        db.execute(sa.text("INSERT INTO note (tenant, age) VALUES (:tenant, :age)"), rows)
    assert eligible_by_tenant(url, unit=unit) == {"1": 1}


@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.parametrize(
    ("key", "tenant", "age", "before", "after"),
    [
        ("uuid", "uuid", "timestamptz", "2026-02-22 01:59:59.999999Z", "2026-02-22 02:00Z"),
        ("text", "integer", "timestamp", "2026-02-22 01:59:59", "2026-02-22 02:00"),
        ("bigint", "varchar(36)", "date", "2026-02-21", "2026-02-22"),
        ("smallint", "smallint", "timestamptz", "1971-01-01", "infinity"),
    ],
)
@pytest.mark.full_except("uuid-uuid-timestamptz-2026-02-22 01:59:59.999999Z-2026-02-22 02:00Z")
def test_sweep_supports_postgresql_key_tenant_and_age_types(
    database: str, key: str, tenant: str, age: str, before: str, after: str
) -> None:
    old_key, young_key = ("'7d444840-9dc0-11d1-b245-5ffdce74fad2'", "'7d444840-9dc0-11d1-b245-5ffdce74fad3'")
    if key not in ("uuid", "text"):
        old_key, young_key = "1", "2"
    tenant_literal = "'7d444840-9dc0-11d1-b245-5ffdce74fad2'" if tenant == "uuid" else "1"
    engine = sa.create_engine(database.replace("postgresql:", "postgresql+psycopg:"))
    with engine.begin() as db:
        db.execute(sa.text(f"CREATE TABLE note (id {key} PRIMARY KEY, tenant {tenant} NOT NULL, age {age} NOT NULL)"))
        db.execute(sa.text("CREATE INDEX ON note (tenant, age)"))
        rows = f"({old_key}, {tenant_literal}, '{before}'), ({young_key}, {tenant_literal}, '{after}')"
        db.execute(sa.text(f"INSERT INTO note VALUES {rows}".replace("Z'", "+00'")))
    assert eligible_by_tenant(database) == {tenant_literal.strip("'"): 1}
    policy = {"table": "note", "tenant": "tenant", "age": "age", "keep": "180d", "holds": False, "partition": 1}
    with Redrive(database, cleanup={"notes": policy | {"timezone": "UTC"}}) as app:
        app.sweeps.run("notes", datetime.fromisoformat(AT))
        app.run(burst=True)
        (sweep,) = app.sweeps.latest()
    with engine.begin() as db:
        assert [str(remaining_key) for remaining_key in db.scalars(sa.text("SELECT id FROM note"))] == [
            young_key.strip("'")
        ]
    assert (sweep.deleted, sweep.open) == (1, 0)
    engine.dispose()


def test_tenant_column_with_a_floating_point_type_is_rejected(database: str) -> None:
    engine = sa.create_engine(database.replace("postgresql:", "postgresql+psycopg:"))
    with engine.begin() as db:
        db.execute(sa.text("CREATE TABLE note (id bigint PRIMARY KEY, tenant real, age timestamptz)"))
    engine.dispose()
    with pytest.raises(ConfigError, match=r"note\.tenant .*REAL"):
        eligible_by_tenant(database)
