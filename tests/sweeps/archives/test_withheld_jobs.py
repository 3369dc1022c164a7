"""An ``after_delete`` job whose values belong to another row waits for an operator."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.broker_rig import connect, new_queue
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_lines, add_notes, blocked, end_undo_period, run_sweep, upkeep

from redrive import Permanent, Redrive, Retry
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.operations.replays.preview import Selection
from redrive.sweeps.database.archive_tables import OUTBOX
from redrive.sweeps.policies.options import parse_policies

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-after-delete")]
JOB = {"handler": "remove", "columns": ["path"]}
FILES = {**ARCHIVED, "after_delete": JOB}
PLAIN = {**POLICY, "holds": HOLDS}


def add_files(swept: Swept, count: int = 2) -> None:
    swept.make()
    add_notes(swept, *range(1, count + 1))
    swept.do("ALTER TABLE note ADD path TEXT", "UPDATE note SET path = 'f' || id")


def upload_again(swept: Swept, *numbers: int, at: str = "2999-01-01") -> None:
    swept.do(
        *(f"INSERT INTO note (id, tenant, at, path) VALUES ({100 + n}, 'zenith', '{at}', 'f{n}')" for n in numbers)
    )


def record_jobs(app: Redrive, handler: str = "remove") -> list[Any]:
    """Return a list that receives the first value of each job that runs."""
    values = []
    app.handler(handler)(lambda context, payload: values.append(next(iter(payload.values()))))
    return values


def expire(swept: Swept, app: Redrive) -> None:
    end_undo_period(swept)
    app.run(burst=True)


def enqueue_jobs(swept: Swept, app: Redrive) -> None:
    """Delete and erase the rows, but do not run their jobs."""
    run_sweep(app)
    end_undo_period(swept)
    upkeep(app)


class Clock:
    offset_us = 0

    def __call__(self) -> int:
        return time.time_ns() // 1000 + self.offset_us


@contextmanager
def table_searches() -> Iterator[list[str]]:
    searches = []

    def record(db: Any, cursor: Any, statement: str, *args: Any) -> None:
        if '"note"."path"' in statement:
            searches.append(statement)

    sa.event.listen(sa.Engine, "before_cursor_execute", record)
    try:
        yield searches
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", record)


def withheld(app: Redrive) -> list[str]:
    return [view.id for view in app.operations.search(DeliveryFilter(held=True, destination="redrive.withheld")).items]


def test_job_of_a_reused_path_is_reported_and_runs_only_when_released(swept: Swept, caplog: Any) -> None:
    swept.ledger = swept.url
    add_files(swept, 6)
    with swept.app(notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        upload_again(swept, 1, 2, 3, 4, 5)
        caplog.clear()
        expire(swept, app)
        assert removed == ["f6"]
        assert [blocked(app, "held", tenant) for tenant in (None, "acme", "zenith")] == [[5], [5], []]
        assert [record.levelname for record in caplog.records if record.name == "redrive.cleanup"] == ["WARNING"]
        assert not app.operations.verify().problems
        app.resume(withheld(app)[0], reason="checked")
        app.run(burst=True)
        assert (len(removed), blocked(app, "held")) == (2, [4])


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_withheld_job_outlasts_its_max_age_a_recovery_and_a_repeated_relay(swept: Swept, monkeypatch: Any) -> None:
    add_files(swept)
    upload_again(swept, 1)
    offset_us = 0
    with swept.app(lambda: time.time_ns() // 1000 + offset_us, notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        swept.do("CREATE TRIGGER fail BEFORE DELETE ON redrive_outbox BEGIN SELECT RAISE(ABORT, 'crash'); END")
        expire(swept, app)
        swept.do("DROP TRIGGER fail", "DELETE FROM note")
        offset_us = 365 * DAY
        expire(swept, app)
        app.recover(handler="remove", reason="incident")
        app.run(burst=True)
        assert (removed, len(withheld(app)), swept.count("redrive_outbox")) == (["f2"], 1, 0)


@pytest.mark.parametrize("scope", [{"handler": "remove"}, {"tenant": "acme"}, {"everything": True}], ids=min)
def test_path_that_is_reused_while_its_job_is_paused_keeps_its_file(swept: Swept, scope: dict[str, Any]) -> None:
    add_files(swept)
    with swept.app(notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        app.pause(**scope, reason="storage is down")
        app.sweeps.erase("acme", reason="request")
        app.run(burst=True)
        upload_again(swept, 1)
        app.resume(**scope, reason="storage is back")
        app.run(burst=True)
        assert (removed, len(withheld(app))) == (["f2"], 1)


@pytest.mark.parametrize("policy", [PLAIN, ARCHIVED], ids=["immediate", "archived"])
def test_only_values_that_name_something_withhold_a_job(swept: Swept, policy: dict[str, Any]) -> None:
    add_files(swept, 10)
    upload_again(swept, 1)
    add_lines(swept, *range(1, 11), 101, columns=", path TEXT")
    is_postgres = swept.url.startswith("postgres")
    swept.do(
        "CREATE TABLE folder (id INTEGER PRIMARY KEY)",
        "INSERT INTO folder VALUES (1)",
        *(f"ALTER TABLE note ADD {column}" for column in ("bucket TEXT", "size INTEGER", "thumb TEXT", "meta JSON")),
        "ALTER TABLE note ADD folder INTEGER REFERENCES folder (id)",
        f"ALTER TABLE note ADD digest {'BYTEA' if is_postgres else 'BLOB'}",
        f"UPDATE note SET digest = CAST(path AS {'BYTEA' if is_postgres else 'BLOB'})",
        f"UPDATE note SET meta = {'json_build_array' if is_postgres else 'json_array'}(path)",
        "UPDATE note SET tenant = 'acme', bucket = 'eu', size = 7, folder = 1",
        "UPDATE note SET thumb = 't' WHERE id IN (2, 101)",
        "UPDATE line SET path = (SELECT path FROM note WHERE id = line.note)",
    )
    cases = {
        "key": ({"columns": ["id", "path"]}, 1),
        "tenant": ({"columns": ["tenant", "path"]}, 1),
        "references": ({"columns": ["tenant", "folder"], "check_reuse": False}, 0),
        "only-tenant": ({"columns": ["tenant"], "check_reuse": ["tenant"]}, 10),
        "named-reference": ({"columns": ["folder", "path"], "check_reuse": ["folder", "path"]}, 10),
        "attributes": ({"columns": ["bucket", "size", "at", "path"], "check_reuse": ["path"]}, 1),
        "two-files": ({"columns": ["path", "thumb"]}, 2),
        "shared-by-all": ({"columns": ["id", "bucket"], "check_reuse": ["id", "bucket"]}, 10),
        "binary": ({"columns": ["digest"]}, 1),
        "json": ({"columns": ["meta"], "check_reuse": ["meta"]}, 1),
        "child": ({"columns": ["note", "path"], "table": "line"}, 1),
        "chosen": ({"columns": ["path", "thumb"], "check_reuse": ["thumb"]}, 1),
        "opted-out": ({"columns": ["path"], "check_reuse": False}, 0),
    }
    jobs = [{"handler": name, **job} for name, (job, _) in cases.items()]
    with swept.app(notes={**policy, "after_delete": jobs}) as app:
        runs = {name: record_jobs(app, name) for name in cases}
        run_sweep(app)
        expire(swept, app)
        expected = {name: count for name, (_, count) in cases.items()}
        assert {name: 10 - len(values) for name, values in runs.items()} == expected
        assert len(withheld(app)) == sum(expected.values())


@pytest.mark.parametrize("archive", ["indexed", "unindexed"])
def test_file_of_a_restorable_row_stays_until_that_row_expires(swept: Swept, archive: str, monkeypatch: Any) -> None:
    if archive == "unindexed":  # as 0.8.0 installed it
        monkeypatch.setattr("redrive.sweeps.setup.archive_ddl.reuse_lookups", lambda *args: ())
    add_files(swept)
    upload_again(swept, 1, at="2021-01-01")
    with swept.app(notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        assert app.sweeps.erase("acme", reason="request").withheld_jobs == 1
        app.run(burst=True)
        assert removed == ["f2"]
        expire(swept, app)
        assert removed == ["f2", "f1"]


def test_shared_file_is_skipped_without_an_incident_until_its_last_row_is_erased(swept: Swept) -> None:
    swept.ledger, clock = swept.url, Clock()
    add_files(swept, 4)
    upload_again(swept, 1)
    upload_again(swept, 2, at="2021-01-01")
    with swept.app(clock, notes={**ARCHIVED, "after_delete": {**JOB, "skip_if_in_use": True}}) as app:
        assert not [finding for finding in app.sweeps.check() if "note(path)" in finding.what]
        removed, _ = record_jobs(app), run_sweep(app)
        assert app.sweeps.erase("acme", reason="request").withheld_jobs == 0
        upkeep(app)
        upload_again(swept, 3)  # only the check of late jobs sees this row
        clock.offset_us += HOUR
        app.run(burst=True)
        skipped = app.operations.search(DeliveryFilter(destination="redrive.withheld")).items
        assert [view.disposition for view in skipped] == ["cancelled"] * 3
        assert (removed, blocked(app, "held")) == (["f4"], [])
        expire(swept, app)
        assert (removed, app.operations.verify().problems) == (["f4", "f2"], ())


def test_job_is_skipped_only_if_one_row_has_all_of_its_values(swept: Swept) -> None:
    add_files(swept, 5)
    upload_again(swept, 1, 2, 3, 4)
    swept.do(
        "ALTER TABLE note ADD bucket TEXT DEFAULT 'eu'",
        "ALTER TABLE note ADD thumb TEXT",
        "UPDATE note SET bucket = 'us' WHERE id = 102",
        "UPDATE note SET thumb = 't' WHERE id = 3",
        "UPDATE note SET path = 'F4' WHERE id = 5",
    )
    jobs = [
        {
            "handler": "all",
            "columns": ["path", "bucket", "thumb"],
            "check_reuse": ["path", "thumb"],
            "skip_if_in_use": True,
        },
        {"handler": "chosen", "columns": ["id", "path"], "check_reuse": ["path"], "skip_if_in_use": True},
    ]
    with swept.app(notes={**PLAIN, "after_delete": jobs}) as app:
        runs = [record_jobs(app, job["handler"]) for job in jobs]
        run_sweep(app)
        expire(swept, app)
        held = app.operations.search(DeliveryFilter(held=True)).items
        assert (runs, sorted(view.handler for view in held)) == ([[], []], ["all", "all", "all", "chosen"])


@pytest.mark.parametrize("is_declared", [True, False], ids=["declared", "undeclared"])
def test_job_of_a_replaced_column_runs_only_if_the_policy_names_the_new_one(swept: Swept, is_declared: bool) -> None:
    add_files(swept)
    upload_again(swept, 1)
    swept.do("ALTER TABLE note ADD bucket TEXT DEFAULT 'eu'")
    job = {**JOB, "columns": ["bucket", "path"], "check_reuse": ["path"]}
    with swept.app(notes={**FILES, "after_delete": job}) as app:
        run_sweep(app)
    swept.do(
        "ALTER TABLE note ADD location VARCHAR(9)", "UPDATE note SET location = path", "ALTER TABLE note DROP path"
    )
    job = {**JOB, "columns": ["bucket", "location"], "check_reuse": ["location"]}
    declaration = {"renamed_columns": {"path": "location"}} if is_declared else {}
    with swept.app(notes={**FILES, "after_delete": {**job, **declaration}}) as app:
        removed = []
        app.handler("remove")(lambda context, payload: removed.append(payload["path"]))
        expire(swept, app)
        assert (removed, len(withheld(app))) == ((["f2"], 1) if is_declared else ([], 2))


def test_job_is_still_checked_after_check_reuse_names_only_a_newer_column(swept: Swept) -> None:
    add_files(swept)
    upload_again(swept, 1)
    with swept.app(notes=FILES) as app:
        run_sweep(app)
    swept.do("ALTER TABLE note ADD blob_id TEXT")
    job = {**JOB, "columns": ["path", "blob_id"], "check_reuse": ["blob_id"]}
    with swept.app(notes={**FILES, "after_delete": job}) as app:
        removed = record_jobs(app)
        expire(swept, app)
        assert (removed, len(withheld(app))) == (["f2"], 1)


def test_jobs_of_a_dropped_column_are_withheld(swept: Swept) -> None:
    add_files(swept)
    with swept.app(notes=FILES) as app:
        run_sweep(app)
    swept.do("CREATE TABLE file AS SELECT 'f1' AS path", "ALTER TABLE note DROP path")
    with swept.app(notes=ARCHIVED) as app:
        removed = record_jobs(app)
        expire(swept, app)
        assert (removed, len(withheld(app))) == ([], 2)


@pytest.mark.parametrize("column", ["thumb_type TEXT", "thumb TEXT REFERENCES blob (id)"], ids=["name", "reference"])
def test_column_that_only_looks_descriptive_keeps_its_file_and_needs_a_declaration(swept: Swept, column: str) -> None:
    add_files(swept)
    upload_again(swept, 1)
    name = column.split()[0]
    swept.do(
        "CREATE TABLE blob (id TEXT PRIMARY KEY)",
        "INSERT INTO blob VALUES ('f1'), ('f2')",
        f"ALTER TABLE note ADD {column}",
        f"UPDATE note SET {name} = path, path = 'p' || id",
    )
    job = {**JOB, "columns": ["path", name]}
    with swept.app(notes={**FILES, "after_delete": {**job, "check_reuse": ["path", name]}}) as app:
        run_sweep(app)
    with swept.app(notes={**FILES, "after_delete": job}) as app:
        with pytest.raises(ConfigError) as refusal:
            app.sweeps.run("notes")
        assert 'check_reuse = ["path"]' in refusal.value.hint
        assert f'check_reuse = ["path", "{name}"]' in refusal.value.hint
        removed = record_jobs(app)
        expire(swept, app)
        assert (removed, len(withheld(app))) == (["p2"], 1)


def test_key_is_compared_within_its_tenant(swept: Swept) -> None:
    swept.do(f"CREATE TABLE note (id INTEGER, tenant INTEGER, at {swept.time}, PRIMARY KEY (tenant, id))")
    add_notes(swept, 1, 2, tenant="7")
    job = {"handler": "remove", "columns": ["id"]}
    with swept.app(notes={**ARCHIVED, "holds": False, "key": ["tenant", "id"], "after_delete": job}) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        add_notes(swept, 1, tenant="7")
        add_notes(swept, 2, tenant="8")
        expire(swept, app)
        assert (removed, len(withheld(app))) == ([2], 1)


def test_batches_of_several_tenants_share_one_search_of_the_table(swept: Swept) -> None:
    add_files(swept, 30)
    swept.do("UPDATE note SET tenant = 't' || (id / 10)")
    with swept.app(notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        with table_searches() as searches:
            expire(swept, app)
    assert (len(removed), len(searches)) == (30, 1)


@pytest.mark.parametrize("delay", ["no worker", "retry", "replay"])
def test_late_jobs_share_a_second_check_and_a_released_one_runs(swept: Swept, delay: str) -> None:
    swept.ledger, clock = swept.url, Clock()
    add_files(swept, 12)
    swept.do("UPDATE note SET tenant = 't' || (id / 5)")
    removed, failures = [], [Retry(after=600) if delay == "retry" else Permanent()]

    def remove(context: Any, payload: Any) -> None:
        if failures:
            raise failures[0]
        removed.append(payload["path"])

    with swept.app(clock, notes=FILES) as app:
        app.handler("remove")(remove)
        enqueue_jobs(swept, app)
        if delay != "no worker":
            app.run(burst=True)
        upload_again(swept, 1, 12)
        failures.clear()
        clock.offset_us += HOUR
        with table_searches() as searches:
            if delay == "replay":
                replay = app.plans.create(Selection(), reason="storage is back", start=True)
                for _ in range(6):
                    app.releases._step(replay.id)
                    app.run(burst=True)
                    clock.offset_us += MINUTE // 2
            app.run(burst=True)
        assert (set(removed), len(searches), blocked(app, "held")) == ({f"f{n}" for n in range(2, 12)}, 1, [2])
        assert not app.operations.verify().problems
        assert app.erase_tenant("t0", reason="closed", wait=0).waiting_for
        for job in withheld(app):
            app.resume(job, reason="checked")
        clock.offset_us += HOUR
        app.run(burst=True)
        assert removed.count("f12") == 1


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_late_message_is_checked_before_it_is_published(swept: Swept, request: pytest.FixtureRequest) -> None:
    add_files(swept)
    clock, queue = Clock(), new_queue(request, "redis-stream")
    cleanup = {"notes": {**FILES, "database": swept.url, "after_delete": {**JOB, "handler": "queue.files"}}}
    with Redrive(swept.ledger, cleanup=cleanup, queues={"files": queue}, clock=clock) as app, connect(queue) as broker:
        app.init()
        app.sweeps.install()
        broker.setup()
        enqueue_jobs(swept, app)
        upload_again(swept, 1)
        clock.offset_us += HOUR
        app.run(burst=True)
        assert broker.depth().ready == 1
        app.resume(*withheld(app), reason="checked")
        app.run(burst=True)
        assert [item.message.body for item in broker.take(2)] == [b'{"path":"f2"}', b'{"path":"f1"}']


def test_second_check_expires_too(swept: Swept) -> None:
    add_files(swept, 1)
    clock, attempts = Clock(), []

    def remove(context: Any, payload: Any) -> None:
        attempts.append(context.attempt)
        raise Retry(after=60)

    with swept.app(clock, notes=FILES) as app:
        app.handler("remove")(remove)
        enqueue_jobs(swept, app)
        clock.offset_us += HOUR
        app.run(burst=True)
        upload_again(swept, 1)
        clock.offset_us += 6 * MINUTE
        app.run(burst=True)
        assert (attempts, len(withheld(app))) == ([1], 1)


@pytest.mark.parametrize("access", ["reachable", "unreachable"])
def test_worker_without_the_policy_checks_late_jobs_or_requests_the_check(
    swept: Swept, access: str, monkeypatch: Any, caplog: Any
) -> None:
    add_files(swept)
    swept.do("ALTER TABLE note ADD title TEXT DEFAULT 'shared'")
    monkeypatch.setenv("SWEPT_URL", swept.url)
    clock, job = Clock(), {**JOB, "columns": ["path", "title"], "check_reuse": ["path"]}
    policy = {**FILES, "database": "env:SWEPT_URL", "after_delete": job}
    with swept.app(clock, notes=policy) as app, Redrive(swept.ledger, clock=clock) as worker:
        removed, _ = record_jobs(worker), record_jobs(app)
        enqueue_jobs(swept, app)
        upload_again(swept, 1)
        clock.offset_us += HOUR
        if access == "unreachable":
            monkeypatch.delenv("SWEPT_URL")
            for _ in range(4):
                worker.run(burst=True)
                clock.offset_us += MINUTE
            assert (removed, blocked(app, "failing")) == ([], [2])
            assert any("remove" in message and "SWEPT_URL" in message for message in caplog.messages)
            with monkeypatch.context() as patch:
                patch.setenv("SWEPT_URL", swept.url)
                upkeep(app)
        worker.run(burst=True)
        assert (removed, len(withheld(app))) == (["f2"], 1)


def test_jobs_that_cannot_be_checked_wait_and_are_reported(swept_postgres: Swept, monkeypatch: Any) -> None:
    swept = swept_postgres
    monkeypatch.setattr("redrive.sweeps.reports.overdue.GRACE_US", 0)
    add_files(swept)
    with swept.app(notes={**PLAIN, "after_delete": JOB}) as app:
        run_sweep(app)
        removed = record_jobs(app)
        with swept.engine.begin() as db:
            db.exec_driver_sql("LOCK note")
            upkeep(app)
        assert blocked(app, "erasure_overdue") == [2]
        upload_again(swept, 1)
        expire(swept, app)
        assert (removed, blocked(app, "erasure_overdue")) == (["f2"], [])


def test_tenant_erasure_waits_for_a_decision_on_another_tenants_file(swept: Swept) -> None:
    add_files(swept)
    upload_again(swept, 1)
    with swept.app(notes=FILES) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        app.erase_tenant("acme", reason="closed", wait=0)
        app.run(burst=True)
        assert app.erase_tenant("acme", reason="closed", wait=0).waiting_for
        app.cancel(*withheld(app), reason="in use")
        assert (app.erase_tenant("acme", reason="closed", wait=0).state, removed) == ("done", ["f2"])


def test_path_that_most_rows_share_is_protected_and_check_warns_of_it(swept: Swept, caplog: Any) -> None:
    add_files(swept, 30)
    upload_again(swept, 1)
    swept.do("ALTER TABLE note ADD title TEXT")
    job = {"handler": "remove", "columns": ["path", "title"]}
    swept.do("UPDATE note SET title = path, path = 'stock'")
    with swept.app(notes={**ARCHIVED, "after_delete": job}) as app:
        assert [finding.stops for finding in app.sweeps.check() if "note(path)" in str(finding)] == [False]
        removed, _ = record_jobs(app), run_sweep(app)
        expire(swept, app)
        assert (removed, len(withheld(app))) == ([], 30)
    assert any("note(path)" in message and "note(title)" in message for message in caplog.messages)


def test_check_warns_of_a_large_table_without_an_index(swept: Swept, monkeypatch: Any) -> None:
    monkeypatch.setattr("redrive.sweeps.setup.archive_check._SMALL_TABLE_ROWS", 1)
    add_files(swept)
    with swept.app(notes=FILES) as app:
        before = set(app.sweeps.check())
        swept.do("CREATE INDEX note_path ON note (path)")
        assert [finding.stops for finding in before - set(app.sweeps.check())] == [False]


def test_opting_out_keeps_the_policy_version_and_rejects_unknown_columns() -> None:
    def parse(**options: Any) -> tuple[str, str]:
        policy = parse_policies({"notes": {**FILES, "after_delete": JOB | options}})["notes"]
        return policy.version, policy.subject

    assert parse(check_reuse=False) == parse(skip_if_in_use=True) == parse()
    with pytest.raises(InvalidInput):
        parse(check_reuse=False, skip_if_in_use=True)
    for invalid in (["pth"], "false", [], 0):
        with pytest.raises(InvalidInput):
            parse(check_reuse=invalid)


def test_unstamped_job_is_checked_even_if_it_arrives_after_a_check(swept: Swept) -> None:
    swept.ledger = swept.url
    add_files(swept)
    with swept.app(notes=FILES) as app:
        removed = record_jobs(app)
        for number in (1, 3, 2):
            app.enqueue(
                "remove", {"path": f"f{number}"}, key=f"notes:2026-08-21T02:00Z/{'a' * 32}/{number}", tenant="acme"
            )
            app.run(burst=True)
        assert (removed, len(withheld(app))) == (["f3"], 2)
        for job in withheld(app):
            app.resume(job, reason="checked")
        app.enqueue("remove", {"path": "f1"}, key="the application's own", tenant="acme")
        with table_searches() as searches:
            app.run(burst=True)
        assert (sorted(removed), searches) == (["f1", "f1", "f2", "f3"], [])
        assert app.operations.verify().ok


@pytest.mark.full_except("sqlite")
def test_jobs_of_an_outbox_entry_without_lookups_share_a_check(swept: Swept) -> None:
    add_files(swept, 3)
    with swept.app(notes=FILES) as app:
        enqueue_jobs(swept, app)
        with swept.engine.begin() as db:
            assert db.execute(sa.update(OUTBOX).values(payloads={})).rowcount
        removed = record_jobs(app)
        upload_again(swept, 1)
        with table_searches() as searches:
            app.run(burst=True)
        assert (sorted(removed), len(withheld(app)), len(searches)) == (["f2", "f3"], 1, 1)


@pytest.mark.full_except("sqlite")
def test_check_counts_the_repeated_values(swept: Swept) -> None:
    add_files(swept)
    upload_again(swept, 1)
    with swept.app(notes=FILES) as app:
        assert any("in 1 of 3 sampled rows" in finding.what for finding in app.sweeps.check())


@pytest.mark.parametrize("policy", [PLAIN, ARCHIVED], ids=["immediate", "archived"])
@pytest.mark.parametrize(
    ("option", "held"), [({"skip_if_in_use": True}, 0), ({"check_reuse": ["blob"]}, 1)], ids=["skipped", "chosen"]
)
def test_foreign_key_is_compared_on_request(swept: Swept, policy: Any, option: Any, held: int) -> None:
    add_files(swept)
    upload_again(swept, 1)
    swept.do(
        "CREATE TABLE blob (id TEXT PRIMARY KEY)",
        "INSERT INTO blob VALUES ('f1'), ('f2')",
        "ALTER TABLE note ADD blob TEXT REFERENCES blob (id)",
        "UPDATE note SET blob = path",
    )
    with swept.app(notes={**policy, "after_delete": {"handler": "remove", "columns": ["blob"], **option}}) as app:
        removed, _ = record_jobs(app), run_sweep(app)
        expire(swept, app)
        assert (removed, len(withheld(app))) == (["f2"], held)


@pytest.mark.parametrize(
    ("policy", "skips", "handler", "expected"),
    [
        (ARCHIVED, True, "remove", (["f2"], 0)),
        (PLAIN, False, "remove", (["f2"], 1)),
        (PLAIN, False, "other", (["f1", "f2"], 0)),
    ],
    ids=["skipped", "withheld", "other-handler"],
)
def test_file_stays_while_another_table_with_the_same_handler_uses_it(
    swept: Swept, policy: Any, skips: bool, handler: str, expected: Any
) -> None:
    add_files(swept)
    swept.do(
        f"CREATE TABLE document (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time}, path TEXT)",
        "INSERT INTO document VALUES (1, 'acme', '2999-01-01', 'f1')",
    )
    documents = {**POLICY, "table": "document", "holds": False, "after_delete": {**JOB, "handler": handler}}
    with swept.app(notes={**policy, "after_delete": {**JOB, "skip_if_in_use": skips}}, documents=documents) as app:
        removed, _ = record_jobs(app), record_jobs(app, "other")
        run_sweep(app)
        expire(swept, app)
        assert (sorted(removed), len(withheld(app))) == expected


@pytest.mark.parametrize("kind", ["JSON", "TEXT"])
def test_job_with_a_json_list_is_withheld_unless_check_reuse_is_explicit(swept: Swept, kind: str) -> None:
    add_files(swept)
    upload_again(swept, 1)
    swept.do("ALTER TABLE note ADD files TEXT", """UPDATE note SET files = '["' || id || '", "logo"]'""")
    job = {"handler": "remove", "columns": ["files"]}
    jobs = [job, {**job, "handler": "explicit", "check_reuse": ["files"]}]
    with swept.app(notes={**ARCHIVED, "after_delete": jobs}) as app:
        removed, explicit, _ = record_jobs(app), record_jobs(app, "explicit"), run_sweep(app)
        swept.do(f"ALTER TABLE note ADD copy {kind}", f"UPDATE note SET copy = CAST(files AS {kind})")
        swept.do("ALTER TABLE note DROP files", "ALTER TABLE note RENAME copy TO files")
        expire(swept, app)
        assert (removed, len(withheld(app)), len(explicit)) == ([], 2, 2)


def test_job_with_a_json_column_needs_an_explicit_check_reuse(swept: Swept) -> None:
    add_files(swept)
    swept.do("ALTER TABLE note ADD files JSON")
    job = {**JOB, "columns": ["path", "files"]}
    with swept.app(notes={**FILES, "after_delete": job}) as app, pytest.raises(ConfigError, match=r"note\(files\)"):
        app.sweeps.run("notes")
    for setting in (False, ["path"], ["path", "files"]):
        assert not swept.findings(notes={**FILES, "after_delete": {**job, "check_reuse": setting}})


def test_job_with_an_array_needs_an_explicit_check_reuse(swept_postgres: Swept) -> None:
    add_files(swept_postgres)
    swept_postgres.do("ALTER TABLE note ALTER path TYPE text[] USING ARRAY[path, 'logo']")
    with swept_postgres.app(notes=FILES) as app, pytest.raises(ConfigError, match=r"note\(path\)"):
        app.sweeps.run("notes")
    for setting in (False, ["path"]):
        assert not swept_postgres.findings(notes={**FILES, "after_delete": {**JOB, "check_reuse": setting}})
