"""``worker --burst``, ``worker list``, ``status --due`` and ``worker versions``, on both kinds of ledger."""

import asyncio
import json
import re
import signal
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, call, children, environment, ok, run, spawn, wait_for_exit
from tests.support.fleet_support import execute, insert_unknown_migration, register_worker
from tests.support.waiting import until
from tests.support.wording import mentions

from redrive import Redrive, __version__
from redrive.domain.ports import LIVE_US
from redrive.ledger.stats.fleet import SILENT_US

pytestmark = pytest.mark.slow

DAY_US = 86_400_000_000


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A ledger's URL, in the settings of the working directory, with an application for it."""
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    if request.param == "postgres":
        url = request.getfixturevalue("database").replace("postgres@", "postgres:swordfish@")
    (tmp_path / "shop.py").write_text(APP.replace("Redrive(", f"Redrive({url!r}, ", 1))
    (tmp_path / "redrive.toml").write_text(f'ledger = "{url}"\nenvironment = "development"\n')
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init", "-q")
    return url


JOBS = ("--app", "shop:app")


def enqueue(key: str, *flags: str, handler: str = "work", payload: str = "1") -> str:
    unknown_handler_flags = ("--allow-unknown", "--default-policy")
    delivery_id: str = ok("enqueue", handler, payload, "--key", key, *unknown_handler_flags, *flags, "-o", "json").json[
        "delivery"
    ]
    return delivery_id


@pytest.mark.promise("worker-burst")
@pytest.mark.full_except("sqlite")
def test_burst_worker_exits_0_and_prints_when_the_next_job_is_due(ledger: str, tmp_path: Path) -> None:
    result = call("worker", *JOBS, "--burst", cwd=tmp_path)
    assert (result.code, result.out) == (0, "no pending deliveries\n")
    assert result.err.splitlines()[-1] == "nothing is due"
    assert "swordfish" not in result.err
    enqueue("now")
    enqueue("later", "--delay", "45m")
    result = call("worker", *JOBS, "--burst", "-q", cwd=tmp_path)
    assert (result.code, result.err) == (0, "")
    assert re.fullmatch(r"next due at (\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\dZ, in 4[45] min\n", result.out)
    json_result = call("worker", *JOBS, "--burst", "--linger", "100ms", "-o", "json", cwd=tmp_path)
    assert (json_result.code, json_result.err) == (0, "")
    due = ok("status", "--due", "-o", "json").json
    assert json_result.json["spent"] is True
    assert json_result.out.count("\n") == 1
    assert json_result.json["due_elsewhere"] == {"count": 0, "more": False}
    assert json_result.json["next_due_at"] == due["next_due_at"]
    assert 0 < due["next_due_us"] <= json_result.json["next_due_us"] < 45 * 60_000_000
    counts = ok("status", "-o", "json").json["dispositions"]
    assert (counts["delivered"]["count"], counts["waiting"]["count"]) == (1, 1)


@pytest.mark.promise("worker-burst")
@pytest.mark.full
def test_exiting_worker_reports_work_due_for_other_handlers(ledger: str, tmp_path: Path) -> None:
    for number in range(3):
        enqueue(str(number), handler="else")
    note = f"(3 due for handlers that it does not have: redrive --app {JOBS[1]} worker versions)"
    result = call("worker", *JOBS, "--burst", cwd=tmp_path)
    assert (result.code, result.out.count("\n")) == (0, 1)
    assert result.out.startswith("no pending")
    assert mentions(result.err.splitlines()[-1], "nothing", f"due {note}")
    summary = call("worker", *JOBS, "--burst", "--processes", "2", "-o", "json", cwd=tmp_path).json
    assert (summary["spent"], summary["due_elsewhere"]) == (True, {"count": 3, "more": False})
    with Redrive(ledger) as app:
        worker = register_worker(app, ("work", 1))
        assert mentions(ok("status").out, "partly stopped: no running worker", "else", "3 deliveries", at_start=True)
        asyncio.run(app.ledger.retire_worker(worker))
    result = call("up", *JOBS, "--until-idle", cwd=tmp_path)
    assert mentions(result.err.splitlines()[-1], "nothing", "left", f"{note}")


@pytest.mark.promise("worker-burst")
@pytest.mark.full
def test_burst_worker_with_several_processes_prints_one_summary(ledger: str, tmp_path: Path) -> None:
    for number in range(4):
        enqueue(str(number), handler="hang", payload="0")
    result = call("worker", *JOBS, "--burst", "--processes", "2", "--slots", "1", cwd=tmp_path, HANG_PROCESSES="2")
    assert (result.code, result.out) == (0, "no pending deliveries\n")
    assert len(set((tmp_path / "hanging").read_text().split())) == 2
    assert ok("status", "-o", "json").json["dispositions"]["delivered"]["count"] == 4


@pytest.mark.promise("status-due")
@pytest.mark.full
def test_paused_deliveries_are_reported_as_throttled_not_due(ledger: str, tmp_path: Path) -> None:
    for number in range(3):
        enqueue(str(number), "--tenant", "acme")
    ok("pause", "--tenant", "acme", "--reason", "deploy", "--actor", "ops")
    status = ok("status", "--due", "-o", "json").json
    throttled = {"count": 3, "more": False}
    assert (status["due"]["count"], status["kept_back"], status["next_due_at"]) == (0, throttled, None)
    assert re.fullmatch(r"0 due; 3 more \D+; 0 running; nothing \D+", ok("status", "--due").out)
    result = call("worker", *JOBS, "--burst", cwd=tmp_path)
    assert result.code == 0
    assert re.fullmatch(r"3 due \D+throttled; nothing \D+", result.out)
    assert re.search("3 due .*redrive --app .* why", result.err.splitlines()[-1])
    ok("resume", "--tenant", "acme", "--reason", "done", "--actor", "ops")
    ok("pause", "--tenant", "acme", "--reason", "deploy", "--actor", "ops", "--for", "45m")
    ended = call("worker", *JOBS, "--burst", "--processes", "2", "-o", "json", cwd=tmp_path).json
    assert (ended["spent"], ended["kept_back"]) == (True, throttled)
    assert ended["next_due_at"] == ok("status", "--due", "-o", "json").json["next_due_at"], "when the pause ends"


@pytest.mark.promise("worker-burst")
@pytest.mark.full
def test_until_idle_worker_stopped_by_sigterm_says_it_stopped_and_not_that_the_queue_is_empty(
    ledger: str, tmp_path: Path
) -> None:
    enqueue("a", "--tenant", "acme")
    ok("pause", "--tenant", "acme", "--reason", "deploy", "--actor", "ops")
    process = spawn("worker", *JOBS, "--until-idle", cwd=tmp_path)
    try:
        until(lambda: ok("worker", "list", "-o", "json").json["items"])
        process.send_signal(signal.SIGTERM)
        result = wait_for_exit(process)
    finally:
        process.kill()
    assert (result.code, result.err.splitlines()[-1]) == (0, "drained and stopped")


@pytest.mark.parametrize("processes", ["1", "2"])
@pytest.mark.full
def test_burst_worker_stopped_by_a_signal_reports_no_next_due_time(tmp_path: Path, processes: str) -> None:
    (tmp_path / "shop.py").write_text(APP)
    (tmp_path / "redrive.toml").write_text('app = "shop:app"\n')
    assert call("init", "-q", cwd=tmp_path).code == 0
    command = ("worker", "--burst", "--linger", "60s", "--processes", processes, "-o", "json")
    process = spawn(*command, cwd=tmp_path)
    try:
        until(lambda: call("worker", "list", "-o", "json", cwd=tmp_path).json["items"])
        pids = children(process.pid)
        process.send_signal(signal.SIGTERM)
        result = wait_for_exit(process)
    finally:
        process.kill()
    assert len(pids) == (0 if processes == "1" else 2)
    assert result.out.count("\n") == 1
    assert (result.code, result.json) == (
        0,
        {"spent": False, "next_due_at": None, "next_due_us": None, "due_elsewhere": None, "kept_back": None},
    )


@pytest.mark.promise("worker-burst")
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("--burst", "--until-idle"), "cannot be combined"),
        (("--linger", "3s"), "requires --burst"),
        (("--burst", "--linger", "soon"), "linger"),
        (("--burst", "list"), "No such option: --burst"),
        (("lst",), "No such command 'lst'"),
    ],
)
def test_invalid_worker_options_are_rejected(ledger: str, arguments: tuple[str, ...], expected: str) -> None:
    result = run("worker", *arguments)
    assert (result.code, result.out) == (2, "")
    assert expected in result.err


@pytest.mark.promise("status-due")
@pytest.mark.full_except("sqlite")
def test_status_due_prints_one_line_for_autoscalers(ledger: str) -> None:
    result = ok("status", "--due", "-o", "json")
    assert result.out.count("\n") == 1
    zero = {"count": 0, "more": False}
    status = result.json
    assert status.pop("now_at").endswith("Z")
    assert status == {
        "due": zero,
        "oldest_due_us": None,
        "next_due_at": None,
        "next_due_us": None,
        "kept_back": zero,
        "leased": 0,
        "expired_leases": 0,
        "startable": zero,
    }
    assert re.fullmatch(r"0 due; 0 running; nothing \D+", ok("status", "--due").out)
    enqueue("a")
    enqueue("b", "--delay", "10m")
    assert ok("worker", "list", "-o", "json").json == {"items": []}, "no worker is needed to know"
    status = ok("status", "--due", "-o", "json").json
    assert (status["due"]["count"], status["leased"]) == (1, 0)
    assert status["oldest_due_us"] >= 0
    assert 0 < status["next_due_us"] <= 600_000_000
    line = ok("status", "--due").out
    assert re.fullmatch(r"1 due, the oldest for .+; 0 running; next due at .+Z, in .+\n", line)
    wrong_environment = run("status", "--due", "-o", "json", "--environment", "prod")
    assert (wrong_environment.code, wrong_environment.out) == (4, ""), "what is not known is not 0"
    insert_unknown_migration(ledger, 900, breaking=True)
    broken = run("status", "--due", "-o", "json")
    assert (broken.code, broken.out, broken.error["code"]) == (1, "", "ledger_version")
    assert "swordfish" not in wrong_environment.err + broken.err


@pytest.mark.promise("worker-registry")
@pytest.mark.full
def test_worker_list_marks_a_worker_silent_then_stale_as_its_last_heartbeat_ages(ledger: str, tmp_path: Path) -> None:
    assert ok("worker", "list").out == ""
    enqueue("a", handler="hang", payload="30")
    process = spawn("worker", *JOBS, "--drain", "0s", cwd=tmp_path)
    try:
        until(lambda: (tmp_path / "hanging").exists())
        (worker,) = ok("worker", "list", "-o", "json").json["items"]
        assert (worker["version"], worker["pid"], worker["leases"]) == (__version__, process.pid, 1)
        assert worker["routes"] == [["die", 1], ["hang", 1], ["webhook", 1], ["work", 1]]
        assert (worker["stale"], worker["started_at"] <= worker["seen_at"]) == (False, True)
        assert json.loads(ok("worker", "list", "-o", "jsonl").out)["name"] == worker["name"]
        head, row = ok("worker", "list").out.splitlines()
        assert head.split() == ["WORKER", "STATE", "WHERE", "VERSION", "HANDLERS", "STARTED", "SEEN", "LEASES", "SLOTS"]
        decodes = "die v1, hang v1, webhook v1, work v1"
        where = rf"\S+:{process.pid} +{re.escape(__version__)}"
        assert re.match(rf"wrk_\w+ +running +{where} +{decodes} +.+ 1 +\d+ \+ [\d,]+ for webhooks$", row), row
    finally:
        process.kill()
        process.communicate()
    execute(ledger, f"UPDATE {{s}}worker SET seen_at = seen_at - {SILENT_US + 1_000_000}")
    assert " silent " in ok("worker", "list").out
    execute(ledger, f"UPDATE {{s}}worker SET seen_at = seen_at - {LIVE_US - SILENT_US}")
    assert " stale " in ok("worker", "list").out
    execute(ledger, f"UPDATE {{s}}worker SET seen_at = seen_at - {DAY_US}")
    assert ok("worker", "list").out == ""


@pytest.mark.promise("envelope-list")
@pytest.mark.full_except("sqlite")
def test_cli_lists_the_payload_versions_that_pending_jobs_need(ledger: str) -> None:
    empty = ok("worker", "versions")
    assert (empty.out, "no worker" in empty.err) == ("", True)
    enqueue("a")
    enqueue("b")
    with Redrive(ledger) as app:
        register_worker(app, ("work", 1), ("work", 2), name="wrk_1")
        execute(ledger, "UPDATE {s}worker SET version = '7.0.0'")
        register_worker(app, ("work", 2), name="wrk_2")
        listing = ok("worker", "versions", "-o", "json").json
        assert listing["complete"] is True
        v1, v2 = listing["items"]
        assert (v1["envelope_version"], v1["waiting"]["count"], v1["worker_versions"]) == (1, 2, ["7.0.0"])
        assert (v2["envelope_version"], v2["policy_version"], v2["workers"]) == (2, None, 2)
        assert [json.loads(line) for line in ok("worker", "versions", "-o", "jsonl").out.splitlines()] == [v1, v2]
        result = ok("worker", "versions")
        head, first, second = result.out.splitlines()
        assert head.split()[:6] == ["HANDLER", "ENVELOPE", "POLICY", "WAITING", "LEASED", "HELD"]
        assert re.match(r"work +v1 +\d+ +2 +0 +0 .+ 1 worker \(7\.0\.0\)$", first)
        assert re.match(rf"work +v2 +- +0 +0 +0 +- +2 workers \({re.escape(__version__)}, 7\.0\.0\)$", second), second
        assert "decoders: work v2;" in result.err


@pytest.mark.promise("deploy-old-worker-leaves")
@pytest.mark.full
@pytest.mark.real_migrations
def test_worker_exits_after_a_breaking_migration(ledger: str, tmp_path: Path) -> None:
    process = spawn("worker", *JOBS, "--lease", "1s", cwd=tmp_path)  # each heartbeat checks the schema
    try:
        until(lambda: ok("worker", "list", "-o", "json").json["items"])
        insert_unknown_migration(ledger, 900, breaking=True)
        result = wait_for_exit(process)
    finally:
        process.kill()
    assert (result.code, result.out) == (1, "")
    last = result.err.splitlines()[-2:]
    assert last[0].startswith("error: ledger ")
    assert "900 is not compatible" in last[0]
    assert mentions(last[1], "hint:", "upgrade", "nothing was changed")
    assert "swordfish" not in result.err
    assert execute(ledger, "SELECT count(*) FROM {s}worker WHERE stopped_at IS NULL") == [(0,)], "it ended in order"


@pytest.mark.full
def test_worker_accepts_the_ledger_url_as_a_command_line_flag(ledger: str, tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").unlink()
    enqueue("a", "--ledger", ledger)
    flags = ("--ledger", ledger, *JOBS)
    result = call("worker", *flags, "--burst", "--processes", "2", cwd=tmp_path)
    assert (result.code, result.out) == (0, "no pending deliveries\n")
    status = call("status", "--ledger", ledger, cwd=tmp_path)
    assert "delivered 1" in status.out
    assert "swordfish" not in status.out + status.err + result.err
