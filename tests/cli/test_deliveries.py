"""Work in and its history out: enqueue, publish, delivery, dead, status, verify, and what their sentences say."""

import contextlib
import json
import os
import re
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, LOCAL, Receiver, call, ok, receiver, run, spawn, wait_for_exit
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


@pytest.fixture
def local_receiver(folder: Path) -> Iterator[Receiver]:
    with receiver() as server:
        (folder / "redrive.toml").write_text(LOCAL.format(port=server.port) + 'app = "shop:app"\n')
        yield server


def work(folder: Path) -> None:
    assert call("up", "--until-idle", "--app", "shop:app", cwd=folder).code == 0


def enqueue(payload: object, key: str, *flags: str) -> str:
    arguments = ("enqueue", "work", json.dumps(payload), "--key", key, "--app", "shop:app", *flags)
    return str(ok(*arguments, "-o", "json").json["delivery"])


# enqueue and publish


@pytest.mark.slow
@pytest.mark.promise("identity-one-delivery", "cli-commands")
def test_enqueuing_the_same_job_twice_creates_one_delivery(folder: Path) -> None:
    first = ok("enqueue", "work", '{"n": 1}', "--key", "a", "--app", "shop:app", "-o", "json").json
    second = ok("enqueue", "work", '{"n":1}', "--key", "a", "--app", "shop:app", "-o", "json").json
    assert (first["created"], second["created"]) == (True, False)
    assert first["delivery"] == second["delivery"]
    result = run("enqueue", "work", '{"n": 2}', "--key", "a", "--app", "shop:app", "-o", "json")
    assert (result.code, result.out, result.error["code"]) == (6, "", "conflict")
    unique = {ok("enqueue", "work", "--unique", "--app", "shop:app", "-o", "json").json["delivery"] for _ in range(2)}
    assert len(unique) == 2


@pytest.mark.slow
@pytest.mark.promise("ledger-duplicates-listed")
def test_timeline_records_the_cli_as_the_source_of_a_duplicate(folder: Path) -> None:
    delivery = enqueue({"n": 1}, "a")
    enqueue({"n": 1}, "a", "--actor", "ann@desk")
    enqueue_args = ("enqueue", "other", "--key", "b", "--allow-unknown", "--default-policy")
    ok(*enqueue_args)
    other_delivery = ok(*enqueue_args, "-o", "json").json["delivery"]
    for delivery_id in (delivery, other_delivery):
        entries = ok("show", "--timeline", delivery_id, "-o", "json").json["entries"]
        assert [entry["facts"]["path"] for entry in entries if entry["kind"] == "duplicate"] == ["cli"]
    assert "(cli, cli:ann@desk)" in ok("show", "--timeline", delivery).out


@pytest.mark.slow
def test_cli_idempotency_keys_match_by_their_text_and_parts(folder: Path) -> None:
    def enqueue_with(*key: str) -> str:
        return str(ok("enqueue", "work", *key, "--app", "shop:app", "-o", "json").json["delivery"])

    assert enqueue_with("--key", "5") == enqueue_with("--key-json", '"5"') == enqueue_with("--key-json", "5")
    assert len({enqueue_with("--key", "5"), enqueue_with("--key", "05"), enqueue_with("--key", "a", "--key", "b")}) == 3
    assert enqueue_with("--key", "a", "--key", "b") == enqueue_with("--key-json", '["a", "b"]')
    for bad in ("1.5", "{}", "null", "[]", "nonsense", '""'):
        assert (run("enqueue", "work", "--key-json", bad, "--app", "shop:app").code, bad) == (2, bad)
    assert run("enqueue", "work", "--key", "", "--app", "shop:app").code == 2


BAD_JSON = [
    '{"a": NaN}',
    '{"a": Infinity}',
    '{"a": -Infinity}',
    '{"a": 1e999}',
    '"\\ud800"',
    '{"\\udfff": 1}',
    "{",
    "",
    "{} {}",
    "[" * 100 + "]" * 100,
]


@pytest.mark.slow
@pytest.mark.promise("bad-json")
@pytest.mark.parametrize("payload", BAD_JSON)
def test_bad_json_is_refused_and_changes_nothing(folder: Path, payload: str) -> None:
    for arguments in (["enqueue", "work", "--app", "shop:app", "--key", "1"], ["publish", "a.b", "--event-id", "1"]):
        for text, stdin in ((payload, None), ("-", payload.encode("utf-8", "surrogatepass"))):
            result = run(*arguments, "-o", "json", "--", text, stdin=stdin)
            assert (result.code, result.out) == (2, "")
            assert result.error["code"] == "payload_invalid"
    assert ok("delivery", "list", "-o", "json").json == {"items": [], "next": None}


@pytest.mark.slow
@pytest.mark.promise("bad-json")
def test_invalid_utf8_and_nul_payloads_are_rejected(folder: Path) -> None:
    for stdin in (b"\xff", b'"\xed\xa0\x80"', b'{"a": "\x00"}'):
        result = run("publish", "a.b", "-", "--event-id", "1", "-o", "json", stdin=stdin)
        assert (result.code, result.error["code"]) == (2, "payload_invalid")
    argument = os.fsdecode(b'"\xff"')
    assert call("publish", "a.b", argument, "--event-id", "1", cwd=folder).code == 2


@pytest.mark.slow
@pytest.mark.promise("payload-limit")
def test_oversized_payloads_are_rejected(folder: Path) -> None:
    big = json.dumps("x" * 2000)
    for text, stdin in ((big, None), ("-", big), ("@big", None)):
        (folder / "big").write_text(big)
        for arguments in (
            ["enqueue", "work", "--app", "shop:app", "--key", "1"],
            ["publish", "a.b", "--event-id", "1"],
        ):
            result = run(*arguments, "--max-payload", "1KiB", "-o", "json", "--", text, stdin=stdin)
            assert (result.code, result.error["code"]) == (2, "payload_too_large")
    assert run("publish", "a.b", "@gone", "--event-id", "1").code == 2
    ok("publish", "a.b", "@big", "--event-id", "1", "--max-payload", "2KiB")


@pytest.mark.promise("bad-names", "bad-times")
@pytest.mark.parametrize(
    "flags",
    [
        ["--delay", "-5"],
        ["--delay", "99999w"],
        ["--delay", "soon"],
        ["--delay", "1s", "--at", "2030-01-01T00:00:00Z"],
        ["--at", "2030-01-01T00:00:00"],
        ["--at", "01/02/2030"],
        ["--at", "9999-01-01T00:00:00Z"],
        ["--priority", "9"],
        ["--tenant", "a\x00b"],
        ["--tenant", ""],
        ["--scope", "a\r\nb"],
        ["--destination", "\x1b[31m"],
    ],
)
def test_enqueue_rejects_invalid_options(folder: Path, flags: list[str]) -> None:
    result = run("enqueue", "work", "null", "--key", "1", "--app", "shop:app", *flags, "-o", "json")
    assert (result.code, result.out) == (2, "")
    assert result.error["message"]
    assert ok("delivery", "list", "-o", "json").json["items"] == []


@pytest.mark.slow
@pytest.mark.promise("job-unknown-handler-enqueue")
def test_enqueue_for_an_unknown_handler_requires_the_allow_unknown_flag_and_a_retry_policy(folder: Path) -> None:
    for flags, expected in (([], "--app MODULE:ATTR"), (["--app", "shop:app"], "shop:app has: die, hang, work")):
        result = run("enqueue", "other", "--key", "1", *flags)
        assert (result.code, result.out) == (2, "")
        assert "handler 'other'" in result.err
        assert expected in result.err
    for flags in ([], ["--app", "shop:app"]):
        result = run("enqueue", "other", "--key", "1", "--allow-unknown", "-o", "json", *flags)
        assert (result.code, result.error["code"], result.error["param"]) == (2, "invalid_input", "policy")
        assert "--default-policy" in result.error["hint"]
    ok("enqueue", "other", "--key", "1", "--allow-unknown", "--default-policy")
    ok(
        "enqueue",
        "other",
        "--key",
        "2",
        "--allow-unknown",
        "--default-policy",
        "--max-attempts",
        "2",
        "--unknown",
        "hold",
    )
    assert budgets() == [(24, "retry"), (2, "hold")]
    assert "webhooks are published" in run("enqueue", "webhook", "--key", "1", "--allow-unknown").err


def budgets() -> list[tuple[int, str]]:
    with contextlib.closing(sqlite3.connect("redrive.db")) as connection:
        rows = connection.execute(
            "SELECT d.max_attempts, p.spec FROM delivery d JOIN policy p ON p.version = d.policy_version ORDER BY d.seq"
        ).fetchall()
    return [(attempts, json.loads(spec)["on_unknown"]) for attempts, spec in rows]


@pytest.mark.slow
def test_policy_options_override_the_handler_policy(folder: Path) -> None:
    enqueue(1, "a")
    enqueue(1, "b", "--unknown", "hold")
    enqueue(1, "c", "--max-attempts", "9", "--max-age", "2h")
    enqueue(1, "d", "--default-policy")
    enqueue(1, "e", "--default-policy", "--unknown", "hold")
    assert budgets() == [(3, "retry"), (3, "hold"), (9, "retry"), (24, "retry"), (24, "hold")]
    for bad in (["--max-attempts", "0"], ["--max-age", "soon"], ["--cap", "1s", "--floor", "2s"], ["--unknown", "x"]):
        assert (run("enqueue", "work", "1", "--key", "f", "--app", "shop:app", *bad).code, bad) == (2, bad)
    result = run("enqueue", "work", "1", "--key", "f", "--app", "shop:app", "--unknown", "confirm", "-o", "json")
    assert (result.code, result.error["param"]) == (2, "policy")
    assert len(budgets()) == 5


@pytest.mark.slow
def test_only_the_unknown_option_replaces_the_handlers_hold(folder: Path) -> None:
    Path("shop.py").write_text(APP.replace('"work", policy=QUICK', '"work", policy=QUICK, unknown="hold"'))
    enqueue(1, "a", "--max-age", "2h")
    enqueue(1, "b", "--default-policy", "--max-age", "2h")
    enqueue(1, "c", "--unknown", "retry")
    ok("worker", "--app", "shop:app", "--burst")
    ok("enqueue", "work", "1", "--key", "d", "--allow-unknown")
    ok("enqueue", "work", "1", "--key", "e", "--allow-unknown", "--default-policy")
    assert budgets() == [(3, "hold"), (24, "hold"), (3, "retry"), (3, "hold"), (24, "hold")]


@pytest.mark.slow
@pytest.mark.promise("ledger-rejected-counted")
def test_rejected_enqueues_and_publishes_are_counted_in_status(folder: Path) -> None:
    assert run("publish", "Order Paid", "{}", "--event-id", "1").code == 2
    assert ok("status", "-o", "json").json["rejections"] == {"invalid_input": 1}
    assert run("publish", "a.b", "{", "--event-id", "1").code == 2
    assert run("publish", "a.b", "[1, 2]", "--event-id", "1", "--max-payload", "2").code == 2
    assert run("enqueue", "work", "{", "--key", "1", "--app", "shop:app").code == 2
    assert run("enqueue", "other", "--key", "1", "--app", "shop:app").code == 2
    counts = {"invalid_input": 1, "payload_invalid": 2, "payload_too_large": 1, "unknown_handler": 1}
    assert ok("status", "-o", "json").json["rejections"] == counts


def test_publish_warns_when_no_destination_subscribes(folder: Path) -> None:
    result = ok("publish", "order.paid", "{}", "--event-id", "1")
    assert "published: 0 deliveries" in result.out
    assert mentions(result.err, "no destination", "'default'", "order.paid")
    assert ok("publish", "order.paid", "{}", "--event-id", "1", "-o", "json").json["created"] is False
    assert run("publish", "order.paid", '{"x": 1}', "--event-id", "1").code == 6
    assert run("publish", "Order Paid", "{}", "--event-id", "2").code == 2


@pytest.mark.slow
@pytest.mark.promise("cli-commands")
def test_published_bytes_arrive_unchanged(local_receiver: Receiver, folder: Path) -> None:
    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http")
    body = b'{ "b":1,\n "a": "\xc3\xa9" }'
    ok("publish", "order.paid", "-", "--event-id", "1", stdin=body)
    ok("publish", "order.paid", "-", "--event-id", "2", "--content-type", "application/octet-stream", stdin=b"\x00\xff")
    work(folder)
    assert sorted(request[2] for request in local_receiver.seen) == sorted([body, b"\x00\xff"])
    assert {request[1]["content-type"] for request in local_receiver.seen} == {
        "application/json",
        "application/octet-stream",
    }


# The first sentence of a timeline: why it stopped, and what happens next.


def explanation(delivery: str) -> str:
    text = ok("show", "--timeline", delivery).out.splitlines()[0]
    assert ok("show", "--timeline", delivery, "-o", "json").json["explanation"].count(" | ") == 1
    return text


@pytest.mark.promise("cancel-waiting", "cli-commands", "cli-dead-verdict")
@pytest.mark.full
def test_timeline_explains_finished_deliveries(folder: Path, local_receiver: Receiver) -> None:
    local_receiver.answers["/down"] = 501
    quick = ("--allow-http", "--max-attempts", "3", "--base", "1ms", "--floor", "0", "--cap", "2ms")
    ok("destination", "add", "orders", local_receiver.url("/down"), *quick)
    (hook,) = ok("publish", "order.paid", "{}", "--event-id", "1", "-o", "json").json["deliveries"]
    jobs = {word: enqueue(word, word) for word in ("fine", "retry", "permanent", "no_op")}
    cancelled = enqueue(None, "c", "--delay", "1h")
    ok("cancel", cancelled, "--reason", "not wanted", "-y", "--actor", "ann@desk")
    work(folder)

    stamp = r"at 20\d\d-\d\d-\d\d \d\d:\d\d:\d\dZ \((now|\d+ s ago)\)"
    exhausted = "dead: attempts_exhausted after 3"
    replay_hint = r"no automatic retries.*: redrive recover dlv_\w+"
    webhook_note = "no attempt can have taken effect"
    job_note = "no attempt can have taken effect, .*handler work"
    for delivery, pattern in (
        (
            hook,
            rf"{exhausted} of 3 attempts, last http_501 from orders {stamp} \| {replay_hint}; {webhook_note}",
        ),
        (
            jobs["retry"],
            rf"dead: attempts_exhausted after 3 .*, last retry_requested .* {stamp} \| {replay_hint}; {job_note}",
        ),
        (
            jobs["permanent"],
            r"dead: permanent after 1 of 3 .*, "
            rf"last policy at shop.py:\d+ .* work {stamp} \| {replay_hint}; {job_note}",
        ),
        (jobs["fine"], rf"delivered at attempt 1 of 3, by handler work {stamp} \| no action.*"),
        (jobs["no_op"], rf"no_op: there was nothing to do at attempt 1 of 3, .* {stamp} \| no action.*"),
        (cancelled, rf"cancelled by ann@desk {stamp}: not wanted, after 0 of 3 attempts \| .*cannot be replayed"),
    ):
        assert re.fullmatch(pattern, explanation(delivery)), explanation(delivery)

    entries = ok("show", "--timeline", hook, "-o", "json").json["entries"]
    assert [entry["kind"] for entry in entries if entry["kind"] in ("accepted", "dead_letter")] == [
        "accepted",
        "dead_letter",
    ]
    assert sum(entry["kind"] == "attempt" for entry in entries) == 3
    assert [line["kind"] for line in ok("show", "--timeline", hook, "-o", "jsonl").lines] == [
        entry["kind"] for entry in entries
    ]
    assert ok("show", "--timeline", hook).out.splitlines()[0].startswith("dead: attempts_exhausted")
    assert "order.paid 1 → orders" in ok("show", "--timeline", hook).out


@pytest.mark.full
def test_timeline_explains_waiting_deliveries(folder: Path, local_receiver: Receiver) -> None:
    later = enqueue(1, "later", "--delay", "1h")
    due = enqueue(1, "due")
    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http")
    (held,) = ok("publish", "order.paid", "{}", "--event-id", "1", "-o", "json").json["deliveries"]
    ok("destination", "disable", "orders", "--reason", "x", "-y")
    assert mentions(explanation(later), "waiting:", "not attempted")
    assert mentions(explanation(later), "scheduled for", "1 of 3")
    assert "(in 59 min" in explanation(later)
    assert "due since" in explanation(due)
    assert mentions(explanation(due), "no worker", "redrive up")
    assert mentions(explanation(held), "held:", "not attempted", at_start=True)
    assert mentions(explanation(held), "orders", "disabled")
    assert "redrive resume --destination orders" in explanation(held)


@pytest.mark.promise("cancel-leased-delivered-wins")
@pytest.mark.full
def test_timeline_explains_a_running_delivery(folder: Path) -> None:
    delivery = ok("enqueue", "hang", "0", "--key", "1", "--app", "shop:app", "-o", "json").json["delivery"]
    worker = spawn("worker", "--app", "shop:app", "--lease", "30s", "--drain", "1m", cwd=folder, HANG_PROCESSES="2")
    until(lambda: (folder / "hanging").exists())
    assert explanation(delivery).startswith("running: 1 of 3 attempts")
    cancellation = ok("cancel", delivery, "--reason", "x", "-y", "-o", "json").json
    assert (cancellation["cancelled"], cancellation["requested"]) == (False, True)
    assert "cancelled unless" in explanation(delivery)
    (folder / "hanging").write_text("two processes")  # lets the job finish
    worker.terminate()
    assert wait_for_exit(worker).code == 0
    assert explanation(delivery).startswith("delivered at attempt 1 of 3")
    assert run("cancel", delivery, "--reason", "x", "-y").code == 6


# Lists


@pytest.mark.promise("search-keyset", "job-scope", "cli-output")
@pytest.mark.full
def test_delivery_list_filters_and_paginates(folder: Path, local_receiver: Receiver) -> None:
    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http", "--tenant", "acme")
    for number in range(3):
        ok("publish", "order.paid", "{}", "--event-id", f"e{number}", "--tenant", "acme", "--scope", "eu")
    for number in range(4):
        enqueue("permanent" if number % 2 else 1, f"k{number}", "--destination", "db")
    work(folder)

    def count(*arguments: str) -> int:
        return len(ok("delivery", "list", "-o", "json", *arguments).json["items"])

    assert count() == 7
    assert count("--tenant", "acme") == count("--destination", "orders") == count("--event-type", "order.paid") == 3
    assert count("--scope", "eu", "--handler", "webhook", "--since", "1h") == 3
    assert count("--event-id", "e1", "--tenant", "acme") == count("--key", "k1") == 1
    assert count("--state", "dead") == count("--category", "policy") == 2
    assert count("--state", "dead,delivered", "--destination", "db") == 4
    assert count("--state", "waiting", "--state", "leased") == count("--until", "1h") == count("--held") == 0
    assert count("--since", "2020-01-01T00:00:00Z", "--until", "2021-01-01T00:00:00+01:00") == 0
    for bad in (["--state", "x"], ["--since", "x"], ["--since", "2020-01-01T00:00:00"], ["--category", "x"]):
        assert run("delivery", "list", *bad).code == 2
    for bad in (["--limit", "0"], ["--limit", "1001"], ["--after", "nonsense"]):
        assert run("delivery", "list", *bad).code == 2

    ids: list[str] = []
    cursor: list[str] = []
    for _ in range(4):
        page = ok("delivery", "list", "--limit", "2", "-o", "json", *cursor).json
        ids += [item["id"] for item in page["items"]]
        cursor = ["--after", page["next"] or ""]
    assert page["next"] is None
    assert ids == [item["id"] for item in ok("delivery", "list", "--all", "-o", "jsonl").lines]
    assert len(set(ids)) == 7
    assert ok("delivery", "list", "--all", "-o", "json").json["next"] is None
    table = ok("delivery", "list", "--limit", "2")
    assert len(table.out.splitlines()) == 3
    assert "--after " in table.err
    delivery = ok("delivery", "list", "--destination", "orders", "-o", "json").json["items"][0]
    assert (delivery["destination_name"], delivery["destination"][:4]) == ("orders", "dst_")


@pytest.mark.promise("cli-commands", "cli-dead-count")
@pytest.mark.full
def test_dead_count_agrees_with_dead_list(folder: Path) -> None:
    for number in range(3):
        enqueue("permanent", f"p{number}", "--destination", "db")
    enqueue("retry", "r", "--destination", "mail")
    work(folder)
    counted = ok("dead", "count", "-o", "json").json
    assert counted["total"] == 4
    assert [
        (group["destination"], group["cause"], group["category"], group["count"]) for group in counted["items"]
    ] == [
        ("db", "permanent", "policy", 3),
        ("mail", "attempts_exhausted", "retry_requested", 1),
    ]
    for flags in ([], ["--destination", "db"], ["--cause", "permanent"], ["--category", "policy"], ["--since", "1h"]):
        listed = ok("dead", "list", "--all", "-o", "jsonl", *flags).lines
        assert len(listed) == ok("dead", "count", "-o", "json", *flags).json["total"] > 0
    assert ok("dead", "count", "--tenant", "other", "-o", "json").json == {"items": [], "total": 0}
    assert "4 dead letters" in ok("dead", "count").err
    assert ok("dead", "count").out.splitlines()[1].split()[:4] == ["3", "db", "permanent", "policy"]
    assert len(ok("dead", "list").out.splitlines()) == 5
    assert run("dead", "count", "--cause", "nonsense").code == 2


@pytest.mark.slow
def test_show_prints_the_payload_only_on_request(folder: Path) -> None:
    delivery = enqueue({"card": "4242 4242"}, "k")
    result = ok("show", delivery)
    assert "4242 4242" not in result.out + ok("show", delivery, "-o", "json").out
    assert call("show", delivery, "--payload", cwd=folder).out == '{"card":"4242 4242"}'
    for bad, code in ((f"{delivery[:-3]}000", 1), ("dlv_x", 2), ("nonsense", 1)):
        assert run("show", bad).code == code


@pytest.mark.promise("cli-terminal-safe")
def test_terminal_control_characters_are_escaped(folder: Path) -> None:
    delivery = enqueue(1, "\x1b[31mred\x07\u202egnp\n")
    for arguments in (["delivery", "list"], ["show", delivery], ["show", "--timeline", delivery]):
        output = ok(*arguments).out
        assert not any(mark in output for mark in ("\x1b", "\x07", "\u202e"))
        assert "\\x1b[31mred\\x07" in output
    assert ok("delivery", "list", "-o", "json").json["items"][0]["key"].startswith("\x1b[31m")


@pytest.mark.slow
@pytest.mark.promise("cli-commands", "cli-exit-codes", "cli-no-prompt")
def test_cancel_requires_confirmation_and_a_reason(folder: Path) -> None:
    delivery = enqueue(1, "k", "--delay", "1h")
    for flags, code in (
        (["--reason", "x"], 3),
        (["--reason", "x", "-o", "json"], 3),
        (["--reason", "x", "--no-input"], 3),
        (["-y"], 2),
        (["-y", "--reason", " "], 2),
    ):
        assert (run("cancel", delivery, *flags).code, flags) == (code, flags)
    assert ok("show", delivery, "-o", "json").json["disposition"] == "waiting"
    assert "is cancelled" in ok("cancel", delivery, "--reason", "x", "-y").out


# status and verify


@pytest.mark.promise("cli-commands")
@pytest.mark.full
def test_status_headline_reports_the_main_problem(folder: Path, local_receiver: Receiver) -> None:
    def headline() -> str:
        assert " | " in ok("status", "-o", "json").json["explanation"]
        return ok("status").out.splitlines()[0]

    assert re.match(r"empty: .*\| .*redrive publish.*redrive enqueue", headline())
    later = enqueue(1, "later", "--delay", "1h")
    assert re.match(r"on time: 1 \D+, 0 running \| no worker", headline())
    enqueue("permanent", "due")
    assert mentions(headline(), "stopped: no worker", "1 delivery", at_start=True)
    assert headline().endswith("redrive up")
    ok("cancel", later, "--reason", "x", "-y")
    work(folder)
    assert re.fullmatch(r"idle: \D+1 open dead letter \| .*redrive failures", headline())
    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http")
    ok("publish", "a.b", "{}", "--event-id", "1")
    ok("destination", "disable", "orders", "--reason", "x", "-y")
    assert mentions(headline(), "partly held:", "disabled", "1 delivery", "1 open dead letter", at_start=True)
    ok("pause", enqueue("permanent", "suspect"), "--reason", "x")
    assert mentions(ok("status").out, "held by an operator", "1 delivery")
    status = ok("status", "-o", "json").json
    assert status["dispositions"]["dead"] == {"count": 1, "more": False}


@pytest.mark.promise("verify-folds", "cli-commands")
@pytest.mark.full
def test_verify_passes_and_then_detects_tampering(folder: Path) -> None:
    delivery = enqueue("permanent", "k")
    work(folder)
    assert "1 delivery verified" in ok("ledger", "verify").out
    clean = ok("ledger", "verify", "-o", "json").json
    assert (clean["ok"], clean["checked"], clean["problems"]) == (True, 1, [])
    connection = sqlite3.connect("redrive.db")
    connection.execute("PRAGMA ignore_check_constraints = ON")
    for (trigger,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'trigger'").fetchall():
        connection.execute(f'DROP TRIGGER "{trigger}"')
    connection.execute("UPDATE delivery_state SET attempt = 2")
    connection.commit()
    connection.close()
    result = run("ledger", "verify")
    assert (result.code, delivery in result.out) == (1, True)
    assert result.out.splitlines()[0].endswith("in 1 delivery")
    broken = run("ledger", "verify", "-o", "json")
    assert (broken.code, broken.json["ok"], broken.err) == (1, False, "")
    assert broken.json["total"] == len(broken.json["problems"]) > 0


def test_repair_clock_does_nothing_when_ledger_time_is_not_ahead(folder: Path) -> None:
    result = ok("ledger", "verify", "--repair-clock")
    assert "ledger time was not ahead" in result.err
    assert "is consistent" in result.out


@pytest.mark.slow
@pytest.mark.promise("ledger-clock-repair")
def test_repair_clock_resets_ledger_time_that_is_in_the_future(folder: Path) -> None:
    import time

    from redrive import Redrive
    from redrive.webhooks.settings import DestinationSettings

    ahead = Redrive(clock=lambda: time.time_ns() // 1000 + 7_200_000_000)
    ahead.destinations.add("later", DestinationSettings("https://example.com/"))
    ahead.close()
    assert ok("status", "-o", "json").json["skew_us"] > 7_000_000_000
    warning = ok("status").err
    assert "ahead of this host's clock" in warning
    assert "SQLite" in warning  # a PostgreSQL ledger refuses the repair, and an API client cannot tell the database
    result = ok("ledger", "verify", "--repair-clock", "--actor", "ann@desk")
    assert "ledger time was 2 h ahead" in result.err or "ledger time was 1 h 59 min" in result.err
    assert "ledger time was not ahead" in ok("ledger", "verify", "--repair-clock").err
    assert ok("status", "-o", "json").json["skew_us"] < 1_000_000
