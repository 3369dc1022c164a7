"""Sweeps that the application divides by a function of its own."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, DUE, SWEEP, Shop
from tests.support.cli_rig import ok, spawn, wait_for_exit

from redrive import Redrive
from redrive.errors import InvalidInput

pytestmark = pytest.mark.critical

PAGE = (Path(__file__).resolve().parents[3] / "docs" / "reference" / "sweeps.md").read_text(encoding="utf-8")
NOTES: dict[str, Any] = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "keep": "180d",
    "timezone": "UTC",
    "max_share": "100%",
    "holds": {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"},
}
YEAR = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.slow
@pytest.mark.promise("sweep-divided")
@pytest.mark.parametrize("own_function", [False, True])
@pytest.mark.full_except("sqlite-True", "postgres-False")
def test_sweep_is_split_into_the_jobs_that_a_custom_partitioning_function_yields(
    shop: Shop, own_function: bool
) -> None:
    cutoffs: list[datetime] = []

    def divide(db: sa.Connection, before: datetime) -> Iterator[dict[str, Any]]:
        cutoffs.append(before)
        if db.dialect.name == "postgresql":  # it may ask another system what to yield
            assert db.scalar(sa.text("SHOW idle_in_transaction_session_timeout")) == "10min"
        names = db.scalars(sa.select(shop.note.c.tenant_id).distinct().order_by(shop.note.c.tenant_id)).all()
        for key, bounds in ({"early": {"until": YEAR}, "late": {"since": YEAR}}).items():
            yield from ({"tenant": name, "key": key, **bounds} for name in names if name != "left-out")

    def delete(db: sa.Connection, keys: Any) -> None:
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    (border,) = shop.add("acme", (DUE - YEAR).days, 1)
    shop.do(f"UPDATE note SET created_at = '2026-01-01 00:00:00.000000' WHERE id = {border}")
    early, late, excluded = shop.add("acme", 300, 5), shop.add("acme", 200, 1), shop.add("left-out", 300, 1)
    held, young = shop.add("other", 300, 2)[:1], shop.add("other", 100, 1)
    shop.place("other", held[0])
    policy = {**NOTES, "divide": divide, "partition": 2, **({"function": delete} if own_function else {})}
    with Redrive(shop.url, cleanup={"notes": policy}) as app:
        assert [(row.tenant, row.eligible, row.held) for row in app.sweeps.plan("notes", DUE)] == [
            ("acme", 7, 0),
            ("other", 2, 1),
        ]
        cutoffs.clear()
        app.sweeps.run("notes", DUE)
        app.sweeps.cancel(SWEEP, reason="wait")
        app.run(burst=True)
        assert len(shop.notes()) == 11
        app.sweeps.resume(SWEEP)
        assert app.sweeps.run("notes", DUE).partitions == 6
        app.run(burst=True)
        results = {row.tenant: (row.state, row.deleted, row.held) for row in app.sweeps.tenants(SWEEP)}
        assert [row.tenant for row in app.sweeps.tenants(SWEEP, after="acme")] == ["other"]
        accepted = {view.id: view.key for view in app.operations.search(limit=100).items if view.disposition != "no_op"}
    assert [cutoff.isoformat() for cutoff in cutoffs] == ["2026-02-22T02:00:00+00:00"], (
        "it is asked once for each sweep"
    )
    assert shop.notes() == {*held, *young, *excluded}
    assert (len(early), len(late), results) == (5, 1, {"acme": ("done", 7, 0), "other": ("done", 1, 1)})
    assert set(accepted) <= {row.delivery for row in shop.rows("redrive_partition")}
    keys = {key.removeprefix(f"{SWEEP}/") for key in accepted.values()}
    assert {"early/1", "early+2/1", "early+3/1", "late/1"} <= keys


@pytest.mark.promise("sweep-divided")
@pytest.mark.full
def test_invalid_output_of_a_custom_partitioning_function_starts_no_sweep(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("sweep", "install")
    good = {"tenant": "acme", "key": "all"}
    yielded: list[Any] = []
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "divide": lambda db, before: yielded[-1]}}) as app:
        for partitions, message in (
            (None, "iterable"),
            ([good, {"tenant": "acme"}], "with tenant;"),
            ([{**good, "until_at": YEAR}], "key, tenant, until_at"),
            (["acme"], "yielded str"),
            ([{**good, "key": "a/b"}], "a partition's key may"),
            ([{**good, "key": "k" * 65}], "a partition's key is longer than 64"),
            ([{**good, "tenant": None}], "type NoneType"),
            ([{**good, "since": YEAR.replace(tzinfo=None)}], "a partition's since has no time zone"),
            ([{**good, "since": YEAR, "until": YEAR}], "whose since is not before its until"),
            ([good, {**good, "tenant": "other"}, good], "yielded all of acme twice"),
            ([good, {**good, "key": "late", "since": YEAR}], "late of acme, which overlaps"),
            ([{**good, "key": str(n % 1001)} for n in range(1002)], "yielded 0 of acme twice"),
        ):
            yielded.append(partitions)
            with pytest.raises(InvalidInput) as raised:
                app.sweeps.run("notes", DUE)
            assert message in raised.value.message
        assert (shop.count("redrive_sweep"), shop.count("redrive_partition")) == (0, 0)
        yielded.append([good])
        assert app.sweeps.run("notes", DUE).partitions == 1
    shop.engine.dispose()


@pytest.mark.promise("sweep-divided")
@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_custom_partitioning_function_runs_once_even_if_sweep_run_is_killed_and_rerun(shop: Shop) -> None:
    module = f"divided_{shop.engine.name}"  # one is imported once in a process
    (shop.folder / f"{module}.py").write_text(
        "import uuid\nfrom redrive import Redrive\n"
        "def divide(db, before):\n"
        "    open('asked', 'a').write('x')\n"
        "    yield from ({'tenant': uuid.uuid4().hex, 'key': 'all'} for _ in range(1100))\n"
        f"app = Redrive({shop.url!r}, cleanup={{'notes': {{**{NOTES!r}, 'divide': divide}}}})\n"
    )
    shop.settings("", f'app = "{module}:app"\n')
    begin = ("sweep", "run", "notes", "--at", AT)
    assert wait_for_exit(spawn(*begin, cwd=shop.folder, REDRIVE_FAILPOINT="enqueue.after_commit:1")).code == -9
    ok(*begin)
    assert (shop.folder / "asked").read_text() == "x"
    accepted = {delivery["id"] for delivery in ok("delivery", "list", "--all", "-o", "jsonl").lines}
    assert accepted == {row.delivery for row in shop.rows("redrive_partition")}
    assert len(accepted) == 1100


@pytest.mark.slow
@pytest.mark.promise("sweep-divided")
def test_documented_custom_partitioning_example_works(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.chdir(tmp_path)
    engine = sa.create_engine(f"sqlite:///{tmp_path}/shop.db")
    with engine.begin() as db:
        for statement in (
            "CREATE TABLE agency (id TEXT PRIMARY KEY, region TEXT)",
            "CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP)",
            "CREATE TABLE old_note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP)",
            "CREATE INDEX note_age ON note (tenant_id, created_at)",
            "CREATE TABLE legal_hold (note_id INTEGER, tenant_id TEXT, released_at TIMESTAMP)",
            "CREATE INDEX hold_note ON legal_hold (note_id)",
            "INSERT INTO agency VALUES ('quay', 'eu'), ('harbour', 'uk')",
            "INSERT INTO note VALUES (1, 'quay', '2021-05-05'), (2, 'quay', '2022-01-01')",
            "INSERT INTO note VALUES (3, 'harbour', '2021-05-05')",
            "INSERT INTO legal_hold VALUES (2, 'quay', NULL)",
        ):
            db.execute(sa.text(statement))
    (code,) = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    namespace: dict[str, Any] = {}
    exec(compile(code, "sweeps.md", "exec"), namespace)
    with namespace["app"] as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("notes")
        app.run(burst=True)
    with engine.begin() as db:
        assert db.scalars(sa.text("SELECT id FROM note ORDER BY id")).all() == [2, 3]
        assert db.scalars(sa.text("SELECT id FROM old_note")).all() == [1]
    engine.dispose()
