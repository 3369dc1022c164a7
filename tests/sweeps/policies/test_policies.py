"""What policies can say, how sweeps are begun and ended, and what is on record of them."""

import asyncio
import tomllib
from dataclasses import replace
from datetime import timedelta
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, DUE, LINES, POLICY, SHORT_LEASE, SWEEP, Shop, run_worker
from tests.support.cli_rig import ok, run, spawn, wait_for_exit
from tests.support.engine_support import running_worker
from tests.support.waiting import until_async
from tests.support.wording import mentions

from redrive import Redrive
from redrive.domain.units import DAY, SECOND
from redrive.sweeps.deletion.batch import process_batch
from redrive.sweeps.policies.options import parse_policies
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow


def tenants(sweep: str = SWEEP) -> dict[str, Any]:
    """The report's rows by tenant."""
    return {row["tenant"]: row for row in ok("sweep", "report", sweep, "-o", "json").json["tenants"]}


@pytest.mark.promise("sweep-dead-tenant")
@pytest.mark.full_except("sqlite")
def test_failed_sweep_job_of_one_tenant_is_dead_lettered_with_its_reason(shop: Shop) -> None:
    shop.do(*LINES)
    shop.refuse_notes_with_lines()
    bad = shop.add("northgate", 200, 3)
    shop.add("oakfield", 200, 3)
    shop.do(f"INSERT INTO note_line (id, note_id) VALUES (1, {bad[1]})")
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    assert shop.notes() == {bad[1]}
    by_tenant = tenants()
    assert (by_tenant["northgate"]["state"], by_tenant["northgate"]["remaining"], by_tenant["oakfield"]["state"]) == (
        "dead",
        1,
        "done",
    )
    assert "has_lines" in by_tenant["northgate"]["problem"]
    page = shop.folder / "report.html"
    ok("sweep", "report", SWEEP, "--html", str(page))
    assert mentions(page.read_text(), "1 of 2", "no failures", "northgate")
    assert "http" not in page.read_text().replace("http-equiv", "")
    shop.settings(f'{POLICY}children = [{{ table = "note_line", column = "note_id" }}]\n')
    replay = run(
        "replay", by_tenant["northgate"]["delivery"], "--reason", "the lines are declared", "--yes", "--wait", "0s"
    )
    assert replay.code == 8, "a worker has to do it"
    run_worker()
    assert (shop.notes(), shop.count("note_line")) == (set(), 0)
    assert tenants()["northgate"]["state"] == "done"
    assert ok("show", SWEEP, "-o", "json").json["children"] == 1


@pytest.mark.promise("sweep-anonymises")
@pytest.mark.full_except("sqlite")
def test_anonymise_overwrites_columns_and_keeps_the_row(shop: Shop) -> None:
    shop.do("ALTER TABLE note ADD COLUMN mail TEXT", "ALTER TABLE note ADD COLUMN body TEXT")
    old, young = shop.add("acme", 200, 3), shop.add("acme", 100, 1)
    shop.do("UPDATE note SET mail = 'a@example.org', body = 'x'")
    shop.place("acme", old[0])
    shop.settings(f'{POLICY}anonymise = {{ mail = "deleted", body = "" }}\n')
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    with shop.engine.begin() as db:
        mails = {row.id: row.mail for row in db.execute(sa.text("SELECT id, mail FROM note"))}
    assert mails == {old[0]: "a@example.org", old[1]: "deleted", old[2]: "deleted", young[0]: "a@example.org"}
    assert tenants()["acme"]["deleted"] == 2
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    run_worker()
    assert tenants("notes:2026-08-21T02:00:01Z")["acme"]["state"] == "held"


@pytest.mark.promise("sweep-narrows")
@pytest.mark.full
def test_policy_change_during_a_sweep_can_only_reduce_the_rows_deleted(shop: Shop) -> None:
    for tenant in ("a", "b", "c"):
        shop.add(tenant, 400, 2)
        shop.add(tenant, 200, 2)
        shop.add(tenant, 100, 2)
    ok("sweep", "run", "notes", "--at", AT)
    shop.settings(POLICY.replace("180d", "90d"))
    ok("pause", "--tenant", "b", "--reason", "later")
    ok("pause", "--tenant", "c", "--reason", "last")
    run_worker()
    assert len(shop.notes("a")) == 2, "a shorter time waits for the next sweep"
    shop.settings(POLICY.replace("180d", "300d"))
    ok("resume", "--tenant", "b", "--reason", "now")
    run_worker()
    assert (len(shop.notes("b")), tenants()["b"]["narrowed"]) == (4, 2)
    frozen = ok("show", SWEEP, "-o", "json").json["policy_version"]
    versions = [frozen, *(tenants()[name]["policy_version"] for name in ("a", "b"))]
    assert len(set(versions)) == 3, "what was authorised stays on record beside what each batch went by"
    shop.settings(POLICY)
    ok("resume", "--tenant", "c", "--reason", "now")
    run_worker()
    assert len(shop.notes("c")) == 4, "and what was narrowed stays so, also for workers that know nothing of it"


@pytest.mark.promise("sweep-narrows")
@pytest.mark.full_except("sqlite")
def test_policy_change_does_not_turn_an_anonymising_sweep_into_a_delete(shop: Shop) -> None:
    shop.do("ALTER TABLE note ADD COLUMN mail TEXT", "ALTER TABLE note ADD COLUMN body TEXT")
    notes = set(shop.add("acme", 200, 3))
    shop.do("UPDATE note SET mail = 'a@example.org', body = 'x'")
    shop.settings(POLICY + 'anonymise = ["mail"]\n')
    ok("sweep", "run", "notes", "--at", AT)
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    shop.settings()
    ok("pause", "--destination", "notes", "--reason", "one after the other")
    plain = parse_policies(tomllib.loads(POLICY)["cleanup"])["notes"]
    with Redrive(shop.url, cleanup={"notes": replace(plain, function=lambda db, keys: None)}) as app:
        app.sweeps.run("notes", DUE + timedelta(seconds=2))
    ok("resume", "--destination", "notes", "--reason", "now")
    run_worker()
    assert shop.notes() == notes, "a sweep that was to empty a column, or to call a function, deletes nothing"
    shop.settings(POLICY + 'anonymise = ["mail", "body"]\n')
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:03Z")
    shop.settings(POLICY + 'anonymise = { body = "", mail = "deleted" }\n')
    run_worker()
    with shop.engine.begin() as db:
        column_values = set(db.execute(sa.text("SELECT mail, body FROM note")).all())
    assert column_values == {("deleted", "")}, "other values for the same columns are as good"


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full
def test_sweep_job_that_deletes_nothing_reports_why_and_is_not_retried(shop: Shop) -> None:
    shop.add("gone", 200, 2)
    shop.add("kept", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    shop.do("DELETE FROM note WHERE tenant_id = 'gone'")
    shop.settings(POLICY.replace("180d", "300d"))
    run_worker()
    assert {name: row["state"] for name, row in tenants().items()} == {"gone": "empty", "kept": "narrowed"}
    shop.settings()
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    shop.settings(POLICY + "enabled = false\n")
    run_worker()
    assert tenants("notes:2026-08-21T02:00:01Z")["kept"]["state"] == "disabled"
    assert len(shop.notes()) == 2
    deliveries = ok("delivery", "list", "-o", "json").json["items"]
    assert {(delivery["disposition"], delivery["attempt"]) for delivery in deliveries} == {("no_op", 1)}


@pytest.mark.promise("sweep-cancels-at-once")
@pytest.mark.full_except("sqlite")
def test_a_cancelled_sweep_deletes_nothing_more_and_can_be_resumed(shop: Shop) -> None:
    shop.settings(POLICY + "partition = 2\n")
    shop.add("acme", 200, 5)
    ok("sweep", "run", "notes", "--at", AT)
    ok("sweep", "cancel", SWEEP, "--reason", "wait for legal")
    assert run("sweep", "cancel", SWEEP, "--reason", "again").code == 6
    run_worker()
    assert len(shop.notes()) == 5
    assert (tenants()["acme"]["state"], tenants()["acme"]["remaining"]) == ("cancelled", 5)
    assert ok("sweep", "list", "-o", "json").json["items"][0]["cancelled_why"] == "wait for legal"
    assert f"{SWEEP}  cancelled by " in ok("sweep", "list").out
    assert f"sweep resume {SWEEP}" in ok("show", SWEEP).out
    assert ok("sweep", "resume", SWEEP, "-o", "json").json["cancelled_at"] is None
    run_worker()
    assert (shop.notes(), tenants()["acme"]["deleted"]) == (set(), 5)
    actions = [entry["action"] for entry in ok("ledger", "audit", "list", "-o", "json").json["items"]]
    assert [action for action in actions if action.startswith("sweep.")] == [
        "sweep.resumed",
        "sweep.cancelled",
        "sweep.run",
    ]
    shop.add("acme", 200, 1)
    ok("sweep", "run", "notes", "--at", "2026-08-21T03:00Z")
    shop.settings(POLICY + "enabled = false\n")
    run_worker()
    shop.settings()
    ok("sweep", "resume", "notes:2026-08-21T03:00Z")
    run_worker()
    assert shop.notes() == set(), "so can one whose policy was switched off"
    late = run("sweep", "cancel", SWEEP, "--reason", "too late")
    assert (late.code, "has ended" in late.err) == (6, True)
    assert "  done " in ok("sweep", "list").out


@pytest.mark.critical
@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_killed_and_concurrent_sweep_starts_create_one_set_of_partitions(shop: Shop) -> None:
    shop.settings(POLICY + "partition = 10\n")
    shop.add("whale", 200, 45)
    shop.add_tenants([f"t{number:03}" for number in range(1019)] + ["a tenant's name\n"], 200)
    begin = ("sweep", "run", "notes", "--at", AT)
    killed = wait_for_exit(spawn(*begin, cwd=shop.folder, REDRIVE_FAILPOINT="enqueue.after_commit:1"))
    assert killed.code == -9
    interrupted = ok("show", SWEEP, "-o", "json").json
    assert (interrupted["admitted_at"], 0 < interrupted["partitions"] < 1025) == (None, True), (
        "it says how far it has come"
    )
    assert f"{SWEEP}  begun " in ok("sweep", "list").out
    second_process = spawn(*begin, cwd=shop.folder)
    ok(*begin)
    assert wait_for_exit(second_process).code == 0
    assert ok("show", SWEEP, "-o", "json").json["partitions"] == 1025
    accepted = {delivery["id"] for delivery in ok("delivery", "list", "--all", "-o", "jsonl").lines}
    assert accepted == {row.delivery for row in shop.rows("redrive_partition")}


@pytest.mark.promise("sweep-marker")
@pytest.mark.full
def test_retry_after_a_committed_batch_deletes_nothing_more(shop: Shop) -> None:
    shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    killed = wait_for_exit(
        spawn("worker", "--burst", cwd=shop.folder, REDRIVE_FAILPOINT="execute.after:1", **SHORT_LEASE)
    )
    assert (killed.code, shop.notes()) == (-9, set())
    late = shop.add("acme", 200, 3)
    ok("worker", "--until-idle")
    (delivery,) = ok("delivery", "list", "-o", "json").json["items"]
    assert (delivery["disposition"], delivery["attempt"], shop.notes()) == ("delivered", 2, set(late))


def retry_without_backoff() -> None:
    (job,) = ok("delivery", "list", "-o", "json").json["items"]
    ok("delivery", "retry", job["id"], "--reason", "fixed", "--yes")
    ok("worker", "--until-idle")


@pytest.mark.promise("sweep-fails-closed")
@pytest.mark.full_except("sqlite")
def test_nothing_is_deleted_while_the_legal_hold_table_is_unreadable(shop: Shop) -> None:
    notes = shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    shop.do("ALTER TABLE legal_hold RENAME TO cases")
    run_worker()
    assert shop.notes() == set(notes)
    shop.do("ALTER TABLE cases RENAME TO legal_hold")
    retry_without_backoff()
    assert shop.notes() == set()


@pytest.mark.promise("sweep-fails-closed")
def test_nothing_is_deleted_while_the_legal_hold_trigger_is_missing(
    database: str, tmp_path: Any, monkeypatch: Any
) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(database, tmp_path)
    ok("init")
    ok("sweep", "install")
    notes = shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    shop.do("DROP TRIGGER redrive_hold_placed_tenant_id ON legal_hold")
    run_worker()
    assert shop.notes() == set(notes)
    refused = run("sweep", "run", "notes")
    assert (refused.code, "legal_hold lacks the triggers" in refused.err) == (2, True)
    ok("sweep", "install")
    retry_without_backoff()
    assert shop.notes() == set()
    shop.engine.dispose()


@pytest.mark.promise("retention-check")
@pytest.mark.full
def test_missing_indexes_fail_the_check_and_block_the_sweep(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.sweeps.checks.indexes.SMALL_TABLE_ROWS", 0)
    assert "no problems found" in ok("sweep", "check").out
    shop.do(
        "DROP INDEX note_age",
        "DROP INDEX legal_hold_note",
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE)",
    )
    result = run("sweep", "check", "notes", "-o", "json")
    assert result.code == 5
    blockers = [finding["what"] for finding in result.json["items"] if finding["stops"]]
    commands = [
        finding["hint"].partition(": ")[2] for finding in result.json["items"] if "CREATE INDEX" in str(finding["hint"])
    ]
    missing = [("note", "tenant_id, created_at"), ("legal_hold", "note_id"), ("line", "note")]
    for text, (table, columns) in zip(blockers, missing, strict=True):
        assert mentions(text, table, "no index", columns, at_start=True)
    refused = run("sweep", "run", "notes")
    assert (refused.code, "note has no index" in refused.err) == (2, True)
    shop.do(*(command.replace(" CONCURRENTLY", "") for command in commands), "DROP TABLE line")
    assert "no problems found" in ok("sweep", "check").out


@pytest.mark.promise("retention-check")
@pytest.mark.full
def test_policy_check_warns_when_deleting_child_rows_would_cascade_to_another_table(shop: Shop) -> None:
    shop.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id))",
        "CREATE INDEX line_note ON line (note)",
        "CREATE TABLE item (line INTEGER REFERENCES line (id) ON DELETE CASCADE)",
        "CREATE INDEX item_line ON item (line)",
    )
    shop.settings(f'{POLICY}children = [{{ table = "line", column = "note" }}]\n')
    ok("sweep", "install")
    (finding,) = run("sweep", "check", "-o", "json").json["items"]
    assert (finding["stops"], "item" in finding["what"]) == (False, True)


@pytest.mark.promise("sweep-receipts")
@pytest.mark.full_except("postgres")
def test_sweep_verify_detects_changed_and_removed_deletion_receipts(shop: Shop) -> None:
    shop.settings(POLICY + "batch = 2\n")
    shop.add("acme", 200, 6)
    shop.add("other", 200, 1)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    intact = ok("sweep", "verify", SWEEP, "-o", "json").json
    assert (intact["receipts"], intact["deleted"], intact["problems"]) == (4, 7, [])
    shop.do("UPDATE redrive_receipt SET deleted = 1 WHERE partition = 1 AND number = 2")
    changed = run("sweep", "verify", SWEEP)
    assert (changed.code, mentions(changed.out, "partition 1", "acme", "receipt 2", "changed")) == (1, True)
    shop.do("DELETE FROM redrive_receipt WHERE partition = 1 AND number = 3")
    shop.do("UPDATE redrive_receipt SET deleted = 2 WHERE partition = 1 AND number = 2")
    assert "after number 2" in run("sweep", "verify", SWEEP).out


@pytest.mark.promise("sweep-waits-for-health")
@pytest.mark.full
def test_sweep_is_deferred_while_the_health_query_reports_a_problem(shop: Shop) -> None:
    shop.do("CREATE TABLE worry (now BOOLEAN)", "INSERT INTO worry VALUES (TRUE)")
    shop.settings(POLICY + 'health = { query = "SELECT now FROM worry", vacuum = true, replica_lag = "10s" }\n')
    notes = shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    assert shop.notes() == set(notes)
    assert "health query" in tenants()["acme"]["problem"]
    (delivery,) = ok("delivery", "list", "-o", "json").json["items"]
    assert (delivery["disposition"], delivery["attempt"]) == ("waiting", 0), "that costs no attempt"


@pytest.mark.promise("sweep-function")
@pytest.mark.full_except("sqlite")
def test_custom_function_removes_rows_in_the_batch_transaction(shop: Shop) -> None:
    archived: list[int] = []

    def archive(db: sa.Connection, keys: Any) -> None:
        archived.extend(map(int, keys))
        if len(keys) > 1:
            db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    old = shop.add("acme", 200, 3)
    single = shop.add("other", 200, 1)
    shop.place("acme", old[0])
    options = {"table": "note", "tenant": "tenant_id", "age": "created_at", "keep": "180d", "function": archive}
    holds = {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"}
    with Redrive(shop.url, cleanup={"notes": {**options, "holds": holds}}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
        (sweep,) = app.sweeps.latest()
        states = {row.tenant: (row.state, row.problem) for row in app.sweeps.tenants(sweep.id)}
    assert sorted(archived) == sorted(old[1:] + single)
    assert shop.notes() == {old[0], *single}
    state, problem = states.pop("other")
    assert (states, state) == ({"acme": ("done", None)}, "dead")
    assert mentions(problem, "function", "not remove")


@pytest.mark.promise("sweep-fails-closed")
@pytest.mark.parametrize("batch", [1000, 3], ids=["part of a batch", "whole batches"])
@pytest.mark.full
def test_rows_kept_by_a_trigger_are_reported_and_not_retried_forever(
    batch: int, tmp_path: Path, monkeypatch: Any
) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    shop.settings(f"{POLICY}batch = {batch}\n")
    ok("init")
    ok("sweep", "install")
    shop.do("CREATE TRIGGER refuse BEFORE DELETE ON note BEGIN SELECT RAISE(IGNORE); END")
    notes = shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    assert shop.notes() == set(notes)
    assert "trigger" in tenants()["acme"]["problem"]
    shop.engine.dispose()


@pytest.mark.promise("sweep-forecast")
@pytest.mark.full
def test_forecast_estimates_duration_and_warns_of_a_schedule_overrun(shop: Shop) -> None:
    assert "no estimate" in ok("sweep", "forecast", "notes").out
    for number in range(3):
        shop.add(f"t{number}", 200, 1)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    forecast = ok("sweep", "forecast", "notes", "-o", "json").json
    assert (forecast["partitions"], forecast["bound"], forecast["too_long"]) == (3, "no_worker", False)
    shop.settings(
        f'{POLICY}[limits.destination.notes]\nrate = "1/min"\n'
        '[schedules.often]\nevery = "1m"\nhandler = "sweep"\npayload = { policy = "notes" }\n'
    )
    limits = {"destination": {"notes": {"rate": "1/min"}}}

    async def main() -> str:
        with Redrive(shop.url, cleanup=parse_policies(tomllib.loads(POLICY)["cleanup"]), limits=limits) as app:
            async with running_worker(app):
                await until_async(lambda: app.sweeps.forecast("notes").bound == "rate")
                assert app.sweeps.forecast("notes").slots == 12
                return (await asyncio.to_thread(ok, "sweep", "forecast", "notes")).out

    output = asyncio.run(main())
    assert output.startswith("3 partitions take about ")
    assert mentions(output, "1/min", "longer", "1 min")
    for number in range(3):
        shop.add(f"t{number}", 200, 1)
    ok("schedule", "run", "often", "--at", "2026-08-21T02:01Z")
    output = ok("worker", "--burst").err
    assert "notes:2026-08-21T02:01Z is expected to overrun" in output


@pytest.mark.promise("sweep-forecast")
@pytest.mark.full
def test_sweep_duration_is_forecast_from_the_previous_sweep(shop: Shop) -> None:
    shop.add("acme", 200, 1)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    partition_us = ok("sweep", "forecast", "notes", "-o", "json").json["partition_us"]
    assert partition_us > 0
    shop.add("acme", 200, 1)
    shop.add("other", 200, 1)
    started = ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    assert "no running worker" in started.err, "and not that nothing is known"
    forecast = ok("sweep", "forecast", "notes", "-o", "json").json
    assert (forecast["partitions"], forecast["partition_us"]) == (2, partition_us)
    ok("sweep", "cancel", "notes:2026-08-21T02:00:01Z", "--reason", "wait")
    run_worker()
    forecast = ok("sweep", "forecast", "notes", "-o", "json").json
    assert forecast["partition_us"] == partition_us, "what was cancelled took no time"


@pytest.mark.promise("sweep-forecast")
def test_sweep_duration_forecast_excludes_idle_time_between_batches(shop: Shop) -> None:
    shop.add("acme", 200, 3)
    with Redrive(shop.url, cleanup=parse_policies(tomllib.loads(POLICY)["cleanup"])) as app:
        app.sweeps.run("notes")
        (partition,) = shop.rows("redrive_partition")
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        for began_at in (DAY, 4 * DAY):
            clock = count(began_at, SECOND).__next__
            with target.write_transaction() as db:
                process_batch(db, target.rows(rule), rule, partition.delivery, 1, 2, clock)
        assert 2 * SECOND <= (app.sweeps.forecast("notes").partition_us or 0) < 10 * SECOND


@pytest.mark.promise("sweep-forecast")
@pytest.mark.full
def test_queued_sweep_does_not_expire_after_100_days(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop, clock = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path), Clock(DUE)
    shop.add("acme", 200, 3)
    with Redrive(shop.url, clock=clock, cleanup=parse_policies(tomllib.loads(POLICY)["cleanup"])) as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("notes", DUE)
        app.enqueue("sweep", {"policy": "notes", "due": "2026-08-21T01:00Z"}, key="as a schedule does")
        clock.advance("100d")
        app.run(burst=True)
        assert [sweep.open for sweep in app.sweeps.latest()] == [0, 0]
    assert shop.notes() == set()
    shop.engine.dispose()
