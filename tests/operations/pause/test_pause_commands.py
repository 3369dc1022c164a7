"""``pause``, ``resume``, ``pause`` and ``resume``, and every face that shows what they did."""

import contextlib
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, ok, run, spawn, wait_for_exit
from tests.support.console_rig import HOUR, UNSURE, console_rig
from tests.support.policies import full_policy
from tests.support.waiting import until
from tests.support.wording import mentions


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "shop.py").write_text(APP)
    sys.modules.pop("shop", None)
    ok("init")
    yield tmp_path
    sys.modules.pop("shop", None)


def enqueue(key: str, *flags: str) -> str:
    return str(ok("enqueue", "work", "{}", "--key", key, "--app", "shop:app", *flags, "-o", "json").json["delivery"])


@contextlib.contextmanager
def worker(folder: Path) -> Iterator[None]:
    """A worker of its own process, told to stop at the end."""
    process = spawn("worker", "--app", "shop:app", "--poll", "100ms", cwd=folder)
    try:
        yield
    finally:
        process.terminate()
        assert wait_for_exit(process).code == 0


def is_delivered(delivery: str) -> bool:
    return state(delivery) == "delivered"


def state(delivery: str) -> str:
    return str(ok("show", delivery, "-o", "json").json["disposition"])


@pytest.mark.slow
def test_running_worker_skips_a_paused_tenants_job_until_the_tenant_is_resumed(folder: Path) -> None:
    paused, free = enqueue("a"), enqueue("b", "--tenant", "other")
    result = ok("pause", "--tenant", "default", "--reason", "maintenance", "--for", "2h", "--actor", "ada")
    assert mentions(result.out, "tenant default", "paused", "ada")
    assert "until" in result.out
    assert "maintenance" in result.out
    with worker(folder):
        until(lambda: is_delivered(free))
        view = ok("show", paused, "-o", "json").json
        assert (view["disposition"], view["attempt"], view["deferrals"]) == ("waiting", 0, 0)
        ok("resume", "--tenant", "default", "--reason", "done")
        until(lambda: is_delivered(paused))
    kinds = [entry["kind"] for entry in ok("show", "--timeline", paused, "-o", "json").json["entries"]]
    assert kinds.index("paused") < kinds.index("resumed") < kinds.index("reserved")
    assert "paused" not in [event["kind"] for event in ok("show", "--timeline", free, "-o", "json").json["entries"]]
    assert ok("ledger", "verify").code == 0


@pytest.mark.promise("pause-in-force-at-once")
@pytest.mark.full
def test_active_pause_is_shown_in_status_and_list_commands(folder: Path) -> None:
    delivery, unpaused = enqueue("a"), enqueue("b", "--tenant", "other")
    created = ok(
        *("pause", "--tenant", "default", "--reason", "why not", "--age", "stop", "--actor", "ada", "-o", "json")
    ).json
    assert (created["kind"], created["name"], created["age"], created["until_at"]) == (
        "tenant",
        "default",
        "stop",
        None,
    )

    view = ok("status", "-o", "json").json
    (pause,) = view["pauses"]
    assert {k: pause[k] for k in ("actor", "reason", "kind", "name")} == {
        "actor": "ada",
        "reason": "why not",
        "kind": "tenant",
        "name": "default",
    }
    assert pause["paused_at"] == created["paused_at"]
    text = ok("status").out
    assert mentions(text, "tenant default", "paused", "ada")
    assert mentions(text, "why not", "resumed manually", "still expire")

    items = {item["id"]: item["paused"] for item in ok("delivery", "list", "-o", "json").json["items"]}
    assert items == {delivery: True, unpaused: False}
    lines = ok("delivery", "list").out.splitlines()
    assert [line.split()[1] for line in lines if line.startswith(delivery)] == ["paused"]
    assert [line.split()[1] for line in lines if line.startswith(unpaused)] == ["waiting"]

    details = ok("show", delivery, "-o", "json").json
    assert details["paused"] is True
    assert [entry["reason"] for entry in details["pauses"]] == ["why not"]
    assert mentions(details["explanation"], "paused:", at_start=True)
    assert mentions(details["explanation"], "tenant default", "ada")
    assert "still expire" in details["explanation"]
    facts = ok("show", delivery).out
    assert "paused by ada" in facts
    assert "paused" in next(line for line in facts.splitlines() if line.startswith("state"))
    assert "tenant default paused by ada" in ok("show", "--timeline", delivery).out

    assert "(paused)" not in ok("worker", "versions").out, "not all of it is"
    for gate in (("--handler", "work"), ("--all",)):
        ok("pause", *gate, "--reason", "x")
        assert " 2 (paused)" in ok("worker", "versions").out
        ok("resume", *gate, "--reason", "x")
    ok("pause", "--handler", "other", "--as-is", "--reason", "x")
    assert "(paused)" not in ok("worker", "versions").out


@pytest.mark.full
def test_paused_destinations_are_marked_in_listings(folder: Path) -> None:
    for name in ("orders", "bills"):
        ok("destination", "add", name, "https://example.com/x", "--tenant", "acme")
    result = ok("pause", "--destination", "orders", "--tenant", "acme", "--reason", "x")
    assert "destination orders is paused by" in result.out
    listed = ok("destination", "list", "--tenant", "acme", "-o", "json").json["items"]
    assert {item["name"]: item["paused"] for item in listed} == {"orders": True, "bills": False}
    lines = ok("destination", "list", "--tenant", "acme").out
    assert "paused" in next(line for line in lines.splitlines() if line.startswith("orders"))
    assert ok("show", "orders", "--tenant", "acme", "-o", "json").json["paused"] is True
    assert "destination orders is paused" in ok("show", "orders", "--tenant", "acme").out
    assert "destination orders is paused" in ok("status").out
    ok("pause", "--tenant", "acme", "--reason", "x")
    listed = ok("destination", "list", "--tenant", "acme", "-o", "json").json["items"]
    assert {item["name"]: item["paused"] for item in listed} == {"orders": True, "bills": True}


@pytest.mark.full
def test_commands_show_a_destination_name_instead_of_its_id(folder: Path) -> None:
    orders = ("--destination", "orders", "--tenant", "acme")
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    failed = run("resume", *orders, "--reason", "x")
    assert failed.code == 1
    assert mentions(failed.err, "error:", "destination orders", "not paused", at_start=True)
    ok("publish", "order.paid", "{}", "--event-id", "a", "--tenant", "acme")
    (item,) = ok("delivery", "list", "-o", "json").json["items"]
    ok("pause", *orders, "--reason", "x")
    ok("resume", *orders, "--reason", "y")
    timeline = ok("show", "--timeline", item["id"]).out
    assert "destination orders paused by" in timeline
    assert "destination orders resumed by" in timeline
    ok("limit", "set", *orders, "--rate", "5/s")
    statistics = ok("status", "stats").out
    assert "destination orders " in statistics
    assert "dst_" not in statistics


@pytest.mark.full
def test_pause_all_is_shown_in_status_and_expires(folder: Path) -> None:
    paused = enqueue("a")
    ok("pause", "--all", "--reason", "incident 7")
    assert "everything is paused by" in ok("status").out
    ok("pause", "--handler", "work", "--reason", "x")
    result = ok("resume", "--handler", "work", "--reason", "y")
    assert "everything is still paused" in result.err
    ok("pause", "--all", "--reason", "a moment more", "--for", "500ms", "--replace")
    with worker(folder):
        until(lambda: is_delivered(paused))
    entries = ok("show", "--timeline", paused, "-o", "json").json["entries"]
    pause_end = next(entry["facts"]["until_at"] for entry in entries if entry["facts"].get("reason") == "a moment more")
    assert min(entry["at"] for entry in entries if entry["kind"] == "reserved") >= pause_end
    assert ok("status", "-o", "json").json["pauses"] == []


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_resume_warns_about_possible_duplicates(folder: Path) -> None:
    with console_rig(folder / "night.db") as rig:
        rig.destination("bank", policy=full_policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR))
        rig.publish(2)
        rig.work(UNSURE)
        rig.publish()
        env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
        for gate in (["--all"], ["--tenant", "acme"], ["--handler", "webhook"], ["--destination", "bank"]):
            ok("pause", *gate, "--reason", "moving", env=env)
            preview = ok("resume", *gate, "--dry-run", env=env)
            assert "2 of the waiting deliveries" in preview.err
            assert ok("status", "-o", "json", env=env).json["pauses"] != [], "nothing was resumed"
            resumed = ok("resume", *gate, "--reason", "there", "-o", "json", env=env).json
            assert resumed["in_doubt"] == {"count": 2, "more": False}
        ok("pause", "--tenant", "zoe", "--as-is", "--reason", "moving", env=env)
        assert "taken effect" not in ok("resume", "--tenant", "zoe", "--reason", "there", env=env).err


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_resume_warns_about_unknown_outcomes_when_a_webhook_reuses_the_paused_name(folder: Path) -> None:
    """What handlers call so was paused before a destination was registered by that name."""
    orders = ("--destination", "orders")
    ok("pause", *orders, "--as-is", "--reason", "moving")
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    assert "is not known" in ok("resume", *orders, "--dry-run").out
    assert "is not known" in ok("resume", *orders, "--reason", "there").out
    not_paused = run("resume", *orders, "--dry-run")
    assert not_paused.code == 1
    assert mentions(not_paused.err, "error:", "destination orders", "not paused", at_start=True)


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        (["pause", "--all"], 2, "reason"),
        (["pause", "--all", "--reason", " "], 2, "a reason is required"),
        (["pause", "--reason", "x"], 2, "no limit scope"),
        (["pause", "--all", "--tenant", "a", "--reason", "x"], 2, "more than one"),
        (["pause", "--all", "--reason", "x", "--for", "soon"], 2, "--for is not a duration"),
        (["pause", "--all", "--reason", "x", "--for", "0s"], 2, "greater than zero"),
        (["pause", "--all", "--reason", "x", "--age", "slow"], 2, "age"),
        (["resume", "--all"], 2, "reason"),
        (["resume", "--all", "--reason", "x"], 1, "not paused"),
        (["pause", "dlv_0"], 2, "reason"),
        (["resume", "dlv_0"], 2, "reason"),
        (["pause", "dlv_" + "0" * 26, "--reason", "x"], 1, "no delivery"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
@pytest.mark.full_except("pause --all --reason  --")
def test_invalid_pause_and_resume_arguments_change_nothing(
    folder: Path, arguments: list[str], code: int, expected: str
) -> None:
    result = run(*arguments, "-o", "json")
    assert (result.code, result.out) == (code, "")
    assert expected in json.dumps(result.error)
    assert ok("status", "-o", "json").json["pauses"] == []


def test_second_pause_conflicts_unless_replace_is_passed(folder: Path) -> None:
    ok("pause", "--all", "--reason", "first", "--actor", "ada", "--for", "1h")
    result = run("pause", "--all", "--reason", "second", "-o", "json")
    assert result.code == 6
    assert "paused by ada since" in result.error["message"]
    assert "first" in result.error["message"]
    assert "--replace" in result.error["hint"]
    ok("pause", "--all", "--reason", "second", "--replace")
    assert [pause["reason"] for pause in ok("status", "-o", "json").json["pauses"]] == ["second"]


@pytest.mark.promise("one-delivery-held")
@pytest.mark.full
def test_held_delivery_is_not_run_until_it_is_released(folder: Path) -> None:
    suspect, valid = enqueue("a"), enqueue("b")
    held = ok("pause", suspect, "--reason", "suspect", "--actor", "ada")
    with worker(folder):
        until(lambda: is_delivered(valid))
    assert state(suspect) == "waiting"
    (item,) = ok("delivery", "list", "--held", "-o", "json").json["items"]
    assert (item["id"], item["hold"]) == (suspect, "operator")
    assert "held by ada since" in ok("show", suspect).out
    assert "suspect" in ok("show", suspect, "-o", "json").json["explanation"]
    assert mentions(ok("status").out, "held by an operator", "1 delivery")
    assert run("pause", suspect, "--reason", "again").code == 6
    assert run("resume", valid, "--reason", "x").code == 6
    undo = held.err.partition("undo with: redrive ")[2].split()
    assert undo[:2] == ["resume", suspect]
    ok(*undo)
    with worker(folder):
        until(lambda: is_delivered(suspect))
