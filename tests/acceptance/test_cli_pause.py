"""``pause``, ``resume``, ``delivery hold`` and ``delivery release``, and every face that shows what they did."""

from __future__ import annotations

import contextlib
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import APP, finished, ok, run, spawn, until
from tests.acceptance.console_rig import HOUR, UNSURE, night
from tests.wording import mentions

from redrive import Policy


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


def enqueue(key: str, *more: str) -> str:
    return str(ok("enqueue", "work", "{}", "--key", key, "--app", "shop:app", *more, "-o", "json").json["delivery"])


@contextlib.contextmanager
def worker(folder: Path) -> Iterator[None]:
    """A worker of its own process, told to stop at the end."""
    process = spawn("worker", "--app", "shop:app", "--poll", "100ms", cwd=folder)
    try:
        yield
    finally:
        process.terminate()
        assert finished(process).code == 0


def done(delivery: str) -> bool:
    return state(delivery) == "delivered"


def state(delivery: str) -> str:
    return str(ok("delivery", "show", delivery, "-o", "json").json["disposition"])


def test_pause_and_resume_around_a_worker(folder: Path) -> None:
    paused, free = enqueue("a"), enqueue("b", "--tenant", "other")
    said = ok("pause", "--tenant", "default", "--reason", "maintenance", "--for", "2h", "--actor", "ada")
    assert mentions(said.out, "tenant default", "paused", "ada")
    assert "until" in said.out
    assert "maintenance" in said.out
    with worker(folder):
        until(lambda: done(free))
        shown = ok("delivery", "show", paused, "-o", "json").json
        assert (shown["disposition"], shown["attempt"], shown["deferrals"]) == ("waiting", 0, 0)
        ok("resume", "--tenant", "default", "--reason", "done")
        until(lambda: done(paused))
    kinds = [entry["kind"] for entry in ok("delivery", "timeline", paused, "-o", "json").json["entries"]]
    assert kinds.index("paused") < kinds.index("resumed") < kinds.index("reserved")
    assert "paused" not in [e["kind"] for e in ok("delivery", "timeline", free, "-o", "json").json["entries"]]
    assert ok("verify").code == 0


@pytest.mark.promise("pause-in-force-at-once")
@pytest.mark.full
def test_every_face_shows_a_pause(folder: Path) -> None:
    delivery, other = enqueue("a"), enqueue("b", "--tenant", "other")
    made = ok(
        *("pause", "--tenant", "default", "--reason", "why not", "--age", "stop", "--actor", "ada", "-o", "json")
    ).json
    assert (made["kind"], made["name"], made["age"], made["until_at"]) == ("tenant", "default", "stop", None)

    view = ok("status", "-o", "json").json
    (pause,) = view["pauses"]
    assert {k: pause[k] for k in ("actor", "reason", "kind", "name")} == {
        "actor": "ada",
        "reason": "why not",
        "kind": "tenant",
        "name": "default",
    }
    assert pause["paused_at"] == made["paused_at"]
    text = ok("status").out
    assert mentions(text, "tenant default", "paused", "ada")
    assert mentions(text, "until resumed", "why not", "suspended")

    items = {item["id"]: item["paused"] for item in ok("delivery", "list", "-o", "json").json["items"]}
    assert items == {delivery: True, other: False}
    lines = ok("delivery", "list").out.splitlines()
    assert [line.split()[1] for line in lines if line.startswith(delivery)] == ["paused"]
    assert [line.split()[1] for line in lines if line.startswith(other)] == ["waiting"]

    shown = ok("delivery", "show", delivery, "-o", "json").json
    assert shown["paused"] is True
    assert [one["reason"] for one in shown["pauses"]] == ["why not"]
    assert mentions(shown["explanation"], "paused:", at_start=True)
    assert mentions(shown["explanation"], "tenant default", "ada")
    assert "not expire" in shown["explanation"]
    facts = ok("delivery", "show", delivery).out
    assert "paused by ada" in facts
    assert "paused" in next(line for line in facts.splitlines() if line.startswith("state"))
    assert "tenant default paused by ada" in ok("delivery", "timeline", delivery).out

    assert "(paused)" not in ok("envelope", "list").out, "not all of it is"
    for gate in (("--handler", "work"), ("--all",)):
        ok("pause", *gate, "--reason", "x")
        assert " 2 (paused)" in ok("envelope", "list").out
        ok("resume", *gate, "--reason", "x")
    ok("pause", "--handler", "other", "--as-is", "--reason", "x")
    assert "(paused)" not in ok("envelope", "list").out


@pytest.mark.full
def test_destinations_are_marked_and_named(folder: Path) -> None:
    for name in ("orders", "bills"):
        ok("destination", "add", name, "https://example.com/x", "--tenant", "acme")
    said = ok("pause", "--destination", "orders", "--tenant", "acme", "--reason", "x")
    assert "destination orders is paused by" in said.out
    listed = ok("destination", "list", "--tenant", "acme", "-o", "json").json["items"]
    assert {item["name"]: item["paused"] for item in listed} == {"orders": True, "bills": False}
    lines = ok("destination", "list", "--tenant", "acme").out
    assert "paused" in next(line for line in lines.splitlines() if line.startswith("orders"))
    assert ok("destination", "show", "orders", "--tenant", "acme", "-o", "json").json["paused"] is True
    assert "destination orders is paused" in ok("destination", "show", "orders", "--tenant", "acme").out
    assert "destination orders is paused" in ok("status").out
    ok("pause", "--tenant", "acme", "--reason", "x")
    listed = ok("destination", "list", "--tenant", "acme", "-o", "json").json["items"]
    assert {item["name"]: item["paused"] for item in listed} == {"orders": True, "bills": True}


@pytest.mark.full
def test_faces_call_a_destination_by_its_name(folder: Path) -> None:
    orders = ("--destination", "orders", "--tenant", "acme")
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    failed = run("resume", *orders, "--reason", "x")
    assert failed.code == 1
    assert mentions(failed.err, "error:", "destination orders", "not paused", at_start=True)
    ok("publish", "order.paid", "{}", "--event-id", "a", "--tenant", "acme")
    (item,) = ok("delivery", "list", "-o", "json").json["items"]
    ok("pause", *orders, "--reason", "x")
    ok("resume", *orders, "--reason", "y")
    told = ok("delivery", "timeline", item["id"]).out
    assert "destination orders paused by" in told
    assert "destination orders resumed by" in told
    ok("limit", "set", *orders, "--rate", "5/s")
    shown = ok("figures").out
    assert "destination orders " in shown
    assert "dst_" not in shown


@pytest.mark.full
def test_everything_is_paused_and_said_first(folder: Path) -> None:
    paused = enqueue("a")
    ok("pause", "--all", "--reason", "incident 7")
    assert "everything is paused by" in ok("status").out
    ok("pause", "--handler", "work", "--reason", "x")
    ran = ok("resume", "--handler", "work", "--reason", "y")
    assert "everything is still paused" in ran.err
    ok("pause", "--all", "--reason", "a moment more", "--for", "500ms", "--replace")
    with worker(folder):
        until(lambda: done(paused))
    entries = ok("delivery", "timeline", paused, "-o", "json").json["entries"]
    over = next(entry["facts"]["until_at"] for entry in entries if entry["facts"].get("reason") == "a moment more")
    assert min(entry["at"] for entry in entries if entry["kind"] == "reserved") >= over
    assert ok("status", "-o", "json").json["pauses"] == []


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_resuming_tells_what_may_be_done_twice(folder: Path) -> None:
    with night(folder / "night.db") as here:
        here.destination("bank", policy=Policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR))
        here.publish(2)
        here.work(UNSURE)
        here.publish()
        there = {"REDRIVE_LEDGER": here.desk.url, "REDRIVE_ENVIRONMENT": "test"}
        for gate in (["--all"], ["--tenant", "acme"], ["--handler", "webhook"], ["--destination", "bank"]):
            ok("pause", *gate, "--reason", "moving", env=there)
            looked = ok("resume", *gate, "--dry-run", env=there)
            assert "2 of the waiting deliveries" in looked.err
            assert ok("status", "-o", "json", env=there).json["pauses"] != [], "nothing was resumed"
            done = ok("resume", *gate, "--reason", "there", "-o", "json", env=there).json
            assert done["in_doubt"] == {"count": 2, "more": False}
        ok("pause", "--tenant", "zoe", "--as-is", "--reason", "moving", env=there)
        assert "taken effect" not in ok("resume", "--tenant", "zoe", "--reason", "there", env=there).err


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_of_doubts_the_gate_is_asked_that_is_paused(folder: Path) -> None:
    """What handlers call so was paused before a destination was registered by that name."""
    orders = ("--destination", "orders")
    ok("pause", *orders, "--as-is", "--reason", "moving")
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    assert "is not known" in ok("resume", *orders, "--dry-run").out
    assert "is not known" in ok("resume", *orders, "--reason", "there").out
    nothing = run("resume", *orders, "--dry-run")
    assert nothing.code == 1
    assert mentions(nothing.err, "error:", "destination orders", "not paused", at_start=True)


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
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
        (["delivery", "hold", "dlv_0"], 2, "reason"),
        (["delivery", "release", "dlv_0"], 2, "reason"),
        (["delivery", "hold", "dlv_" + "0" * 26, "--reason", "x"], 1, "no delivery"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
@pytest.mark.full_except("pause --all --reason  --")
def test_wrong_command_lines_change_nothing(folder: Path, arguments: list[str], code: int, said: str) -> None:
    ran = run(*arguments, "-o", "json")
    assert (ran.code, ran.out) == (code, "")
    assert said in json.dumps(ran.error)
    assert ok("status", "-o", "json").json["pauses"] == []


def test_a_second_pause_says_by_whom_and_replaces_on_request(folder: Path) -> None:
    ok("pause", "--all", "--reason", "first", "--actor", "ada", "--for", "1h")
    ran = run("pause", "--all", "--reason", "second", "-o", "json")
    assert ran.code == 6
    assert "paused by ada since" in ran.error["message"]
    assert "first" in ran.error["message"]
    assert "--replace" in ran.error["hint"]
    ok("pause", "--all", "--reason", "second", "--replace")
    assert [pause["reason"] for pause in ok("status", "-o", "json").json["pauses"]] == ["second"]


@pytest.mark.promise("one-delivery-held")
@pytest.mark.full
def test_one_delivery_is_held_and_released(folder: Path) -> None:
    suspect, valid = enqueue("a"), enqueue("b")
    held = ok("delivery", "hold", suspect, "--reason", "suspect", "--actor", "ada")
    assert "still expires" in held.out
    with worker(folder):
        until(lambda: done(valid))
    assert state(suspect) == "waiting"
    (item,) = ok("delivery", "list", "--held", "-o", "json").json["items"]
    assert (item["id"], item["hold"]) == (suspect, "operator")
    assert "held by ada since" in ok("delivery", "show", suspect).out
    assert "suspect" in ok("delivery", "show", suspect, "-o", "json").json["explanation"]
    assert "1 is held by an operator" in ok("status").out
    assert run("delivery", "hold", suspect, "--reason", "again").code == 6
    assert run("delivery", "release", valid, "--reason", "x").code == 6
    undo = held.err.partition("undo with: redrive ")[2].split()
    assert undo[:3] == ["delivery", "release", suspect]
    ok(*undo)
    with worker(folder):
        until(lambda: done(suspect))
