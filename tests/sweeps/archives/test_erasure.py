"""Archives are erased after their undo period unless held, and ``after_delete`` jobs follow committed deletions."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import (
    ARCHIVED,
    AT,
    add_lines,
    add_notes,
    end_undo_period,
    run_sweep,
    upkeep,
)

from redrive import Redrive
from redrive.domain.units import DAY, MINUTE
from redrive.errors import Conflict
from redrive.sweeps.deletion.batch import process_batch

pytestmark = pytest.mark.slow

AFTER_DELETE = {"after_delete": {"handler": "remove-files", "columns": ["id", "path"]}}
PLAIN = {**POLICY, "holds": HOLDS}


class Crash(BaseException):
    """Stands for the death of the process."""


def archived_rows(app: Redrive, sweep: str) -> set[tuple[str, int]]:
    return {(row["table"], row["row"]["id"]) for row in app.sweeps.export(sweep)}


def add_files(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    swept.do("ALTER TABLE note ADD COLUMN path TEXT", "UPDATE note SET path = 'files/' || id")


def record_jobs(app: Redrive) -> list[tuple[str, int, str]]:
    jobs = []

    @app.handler("remove-files")
    def remove_files(ctx: Any, payload: Any) -> None:
        jobs.append((ctx.tenant, payload["id"], payload["path"]))

    return jobs


@pytest.mark.full_except("sqlite")
def test_worker_erases_an_expired_archive_after_archiving_is_removed_from_the_policy(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    with swept.app(notes=ARCHIVED) as app:
        assert app.sweeps.impact("notes").archive_us == 30 * DAY
        sweep = run_sweep(app)
        archive = app.sweeps.show(sweep).archive
        assert archive.records == 2
        assert abs(archive.expires_at - app.ledger.estimate() - 30 * DAY) < 5 * MINUTE
    end_undo_period(swept)
    with swept.app(notes=PLAIN) as app:
        app.run(burst=True)
        archive = app.sweeps.show(sweep).archive
        assert (archive.records, archive.erased, archive.expires_at, bool(archive.erased_at)) == (0, 2, None, True)
        with pytest.raises(Conflict):
            app.sweeps.restore(sweep, reason="too late")
    assert swept.count("redrive_archive_part") == 0


@pytest.mark.critical
@pytest.mark.promise("sweep-archive-holds")
@pytest.mark.full_except("sqlite")
def test_legal_hold_placed_after_archiving_keeps_the_archived_record_until_released(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3, 4)
    add_notes(swept, 5, tenant="zenith")
    add_lines(swept, 1, 2, 3, 4, 5)
    swept.do(
        "ALTER TABLE note ADD COLUMN customer TEXT",
        "UPDATE note SET customer = 'customer' || id",
        "CREATE TABLE line_hold (line INTEGER)",
        "CREATE TABLE customer_hold (customer TEXT)",
        "CREATE INDEX line_hold_line ON line_hold (line)",
        "CREATE INDEX customer_hold_customer ON customer_hold (customer)",
    )
    holds = [HOLDS, {"table": "customer_hold", "object": "customer", "names": "customer"}]
    children = [{"table": "line", "column": "note", "holds": {"table": "line_hold", "object": "line"}}]
    with swept.app(notes={**ARCHIVED, "holds": holds, "children": children}) as app:
        sweep = run_sweep(app)
        swept.do(
            "INSERT INTO hold VALUES (1, 'acme', 1, NULL), (2, 'zenith', NULL, NULL), (3, 'acme', 4, '2020-01-01')",
            "INSERT INTO line_hold VALUES (20)",
            "INSERT INTO customer_hold VALUES ('customer3')",
        )
        end_undo_period(swept)
        upkeep(app)
        assert archived_rows(app, sweep) == {row for n in (1, 2, 3, 5) for row in (("note", n), ("line", 10 * n))}
        assert app.sweeps.show(sweep).archive.held == 4
        swept.do("DELETE FROM hold", "DELETE FROM customer_hold")
        end_undo_period(swept)
        upkeep(app)
        assert app.sweeps.restore(sweep, reason="litigation").rows == {"line": 1, "note": 1}
    assert swept.notes() == [2]


@pytest.mark.full
def test_legal_hold_protects_an_archived_row_after_its_key_column_is_renamed(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("ALTER TABLE note RENAME COLUMN id TO number", "INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    end_undo_period(swept)
    with swept.app(notes={**ARCHIVED, "key": "number"}) as app:
        upkeep(app)
        assert app.sweeps.show(sweep).archive.held == 1


@pytest.mark.promise("sweep-archive-holds")
def test_owners_hold_keeps_a_record_whose_reference_was_replaced_by_another_type(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        f"CREATE TABLE matter (id INTEGER PRIMARY KEY, at {swept.time}, is_held BOOLEAN DEFAULT false)",
        "INSERT INTO matter (id) VALUES (1), (2)",
        "ALTER TABLE note ADD matter INTEGER REFERENCES matter",
        "UPDATE note SET matter = id",
    )
    matters = {**POLICY, "table": "matter", "tenant": False, "holds": {"column": "is_held"}}
    with swept.app(notes=ARCHIVED, matters=matters) as app:
        sweep = run_sweep(app)
        swept.do(
            "ALTER TABLE note DROP matter",
            "ALTER TABLE matter ALTER id TYPE text",
            "ALTER TABLE note ADD matter_key TEXT REFERENCES matter",
            "UPDATE matter SET is_held = true WHERE id = '1'",
        )
        app.sweeps.install(forget=["notes"])
        end_undo_period(swept)
        upkeep(app)
        archive = app.sweeps.show(sweep).archive
        assert (archive.held, archive.erased) == (1, 1)


@pytest.mark.full_except("sqlite")
def test_no_archive_is_erased_while_legal_holds_cannot_be_read(swept: Swept, caplog: pytest.LogCaptureFixture) -> None:
    swept.make()
    add_notes(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        caplog.clear()  # the installation warns about partial dumps
        swept.do("ALTER TABLE hold RENAME TO moved")
        end_undo_period(swept)
        upkeep(app)
        assert archived_rows(app, sweep) == {("note", 1)}
    assert [record.levelname for record in caplog.records if record.name == "redrive.cleanup"] == ["WARNING"]


@pytest.mark.critical
@pytest.mark.promise("sweep-archive-holds")
def test_uncommitted_legal_hold_wins_a_race_with_archive_erasure(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2)
    blocked_count_query = sa.text(
        "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
    )
    with swept.app(notes=ARCHIVED) as app, ThreadPoolExecutor(1) as pool:
        sweep = run_sweep(app)
        end_undo_period(swept)
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
            erasing = pool.submit(upkeep, app)
            until(lambda: erasing.done() or db.scalar(blocked_count_query))
        erasing.result()
        end_undo_period(swept)  # the first attempt may have reached its lock timeout
        upkeep(app)
        assert archived_rows(app, sweep) == {("note", 1)}


@pytest.mark.promise("sweep-after-delete")
@pytest.mark.full_except("postgres")
def test_after_delete_jobs_are_enqueued_exactly_when_the_deletion_commits(swept: Swept, monkeypatch: Any) -> None:
    add_files(swept)
    with swept.app(notes=PLAIN | AFTER_DELETE) as app:
        jobs, target, policy = record_jobs(app), app.cleanup_policies._target("notes"), app.sweeps.policy("notes")
        sweep = app.sweeps.run("notes", AT).id
        deliveries, rows = [view.delivery for view in app.sweeps.tenants(sweep)], target.rows(policy)
        with target.dry_run_transaction() as db:  # rolled back
            assert process_batch(db, rows, policy, deliveries[0], 0, 10, app.ledger.estimate).deleted == 2
        assert (swept.count("redrive_outbox"), swept.notes()) == (0, [1, 2, 3])
        for delivery in deliveries:
            with target.write_transaction() as db:
                process_batch(db, rows, policy, delivery, 0, 10, app.ledger.estimate)
        assert app.sweeps.show(sweep).archive.pending_jobs == 3

    # That process ended between the commit and the relay. The next one dies after enqueuing its first jobs.
    with swept.app(notes=PLAIN | AFTER_DELETE) as app:
        record_jobs(app)
        accept = app._accept

        def accept_and_crash(prepared: Any) -> None:
            accept(prepared)
            raise Crash

        monkeypatch.setattr(app, "_accept", accept_and_crash)
        with pytest.raises(Crash):
            upkeep(app)
    end_undo_period(swept)
    with swept.app(notes=PLAIN) as app:
        jobs = record_jobs(app)
        app.run(burst=True)
    assert sorted(jobs) == [("acme", 1, "files/1"), ("acme", 2, "files/2"), ("zenith", 3, "files/3")]
    assert (swept.count("redrive_outbox"), swept.count("redrive_archive_part")) == (0, 0)


@pytest.mark.full_except("sqlite")
def test_after_delete_jobs_wait_for_the_undo_period_and_skip_restored_or_held_rows(swept: Swept) -> None:
    add_files(swept)
    with swept.app(notes=ARCHIVED | AFTER_DELETE) as app:
        jobs, sweep = record_jobs(app), run_sweep(app)
        assert jobs == []
        app.sweeps.restore(sweep, reason="mistake", tenant="zenith")
        swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
        end_undo_period(swept)
        app.run(burst=True)
        assert jobs == [("acme", 2, "files/2")]


@pytest.mark.full_except("sqlite")
def test_after_delete_jobs_that_cannot_be_enqueued_stay_in_the_outbox(swept: Swept) -> None:
    add_files(swept)
    with swept.app(notes=PLAIN | AFTER_DELETE) as app:
        swept.do(f"UPDATE note SET path = '{'x' * app.max_payload_bytes}' WHERE id = 1")
        sweep = run_sweep(app)
        assert app.sweeps.show(sweep).archive.pending_jobs == 3  # no worker has the handler
    with swept.app(notes=PLAIN | AFTER_DELETE) as app:
        jobs = record_jobs(app)
        app.run(burst=True)
        assert (sorted(job[1] for job in jobs), app.sweeps.show(sweep).archive.pending_jobs) == ([2, 3], 1)
    misspelt = {"after_delete": {"handler": "remove-files", "columns": ["pth"]}}
    assert ["pth" in message for message in swept.findings(notes=PLAIN | misspelt)] == [True]


@pytest.mark.full_except("postgres")
def test_legal_hold_on_a_parent_row_keeps_its_archived_children(swept: Swept) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE ticket (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time}, frozen BOOLEAN)",
        "CREATE TABLE ticket_hold (ticket INTEGER)",
        "ALTER TABLE note ADD COLUMN ticket INTEGER REFERENCES ticket (id)",
        "CREATE INDEX note_ticket ON note (ticket)",
        *(f"INSERT INTO ticket VALUES ({n}, 'acme', '2999-01-01', false)" for n in range(1, 5)),
        *(f"INSERT INTO note VALUES ({n}, 'acme', '2020-01-01', {n})" for n in range(1, 5)),
    )
    holds = [{"column": "frozen"}, {"table": "ticket_hold", "object": "ticket"}]
    with swept.app(notes=ARCHIVED, tickets={**POLICY, "table": "ticket", "holds": holds}) as app:
        sweep = run_sweep(app)
        swept.do(
            "UPDATE ticket SET frozen = true WHERE id = 1",
            "DELETE FROM ticket WHERE id = 3",
            "INSERT INTO ticket_hold VALUES (2), (3)",
        )
        end_undo_period(swept)
        upkeep(app)
        assert archived_rows(app, sweep) == {("note", 1), ("note", 2), ("note", 3)}


@pytest.mark.full
@pytest.mark.parametrize("archive", [{}, {"archive": "30d"}], ids=["immediate", "archived"])
def test_after_delete_jobs_run_for_child_rows_deleted_with_their_parent(swept: Swept, archive: dict[str, str]) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_lines(swept, 1, 2, columns=", at TIMESTAMP")
    swept.do("UPDATE line SET at = '2020-01-01'", "INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 2)")
    notes, line_job = {**POLICY, "holds": HOLDS, **archive}, {"handler": "remove-files", "columns": ["id"]}
    lines = {"table": "line", "tenant": False, "age": "at", "keep": "1y", "holds": False, "after_delete": line_job}

    def is_missed(app: Redrive) -> bool:
        return any("remove-files" in finding.what for finding in app.sweeps.check("notes"))

    with swept.app(notes=notes, lines=lines) as app:
        assert is_missed(app)
    assert swept.findings(notes={**notes, "after_delete": {**line_job, "table": "hold"}})

    calls = []
    notes["after_delete"] = [{"handler": "unindex"}, {**line_job, "table": "line"}]
    with swept.app(notes=notes, lines=lines) as app:
        app.handler("unindex")(lambda context, payload: calls.append(("unindex", payload)))
        app.handler("remove-files")(lambda context, payload: calls.append(("remove-files", payload)))
        assert not is_missed(app)
        run_sweep(app)
        assert bool(calls) != bool(archive)
        end_undo_period(swept)
        app.run(burst=True)
    assert sorted(calls) == [("remove-files", {"id": 10}), ("unindex", {"id": 1})]


@pytest.mark.full_except("postgres")
def test_archive_expires_after_its_policy_is_renamed(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    end_undo_period(swept)
    with swept.app(memos=ARCHIVED) as app:
        app.sweeps.install(forget=["notes"])
        upkeep(app)
        assert archived_rows(app, sweep) == {("note", 1)}


def test_check_warns_of_archived_records_that_lack_an_added_job(swept: Swept) -> None:
    add_files(swept)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)

    def warnings(app: Redrive) -> list[tuple[str, bool]]:
        return [(found.what.split()[0], found.stops) for found in app.sweeps.check() if "remove-files" in found.what]

    with swept.app(notes=ARCHIVED | AFTER_DELETE) as app:
        assert warnings(app) == [("3", False)]
        end_undo_period(swept)
        upkeep(app)
        add_notes(swept, 4)
        app.sweeps.run("notes")
        app.run(burst=True)
        assert (swept.notes(), warnings(app)) == ([], [])
