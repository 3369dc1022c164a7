"""A payment webhook that dies, and how an operator has it delivered: over a real receiver, on both ledgers."""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from sqlalchemy import create_engine, text
from tests.acceptance.cli_rig import Receiver, ok, receiver, run

from redrive.receiver import DUPLICATE, Inbox, verify

CONFIGURED = """
allowed_private = ["127.0.0.0/8"]
allowed_ports = [{port}]
allow_http = true
"""
QUICK = ("--allow-http", "--base", "1ms", "--floor", "0", "--cap", "2ms")
PAYMENT = ("publish", "payment.captured", '{"amount": 4200}', "--event-id", "pay-1", "-o", "json")


@pytest.fixture(params=["sqlite", "postgresql"])
def there(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
    url = request.getfixturevalue("database") if request.param == "postgresql" else f"sqlite:///{tmp_path}/shop.db"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    with receiver() as server:
        (tmp_path / "redrive.toml").write_text(CONFIGURED.format(port=server.port))
        ok("init")
        yield server


def attempts(there: Receiver, path: str) -> list[tuple[str, str, bytes]]:
    """What came to a path: delivery ID, number of the attempt, body."""
    return [(head["webhook-id"], head["redrive-attempt"], body) for at, head, body in there.seen if at == path]


def changes() -> list[str]:
    """What a plan gives as proof that something has changed since."""
    return [one["name"] for one in ok("replay", "--destination", "accounting", "-o", "json").json["evidence"]]


def redriven(*selection: str) -> str:
    """Bring back what a selection names, with a worker that runs in between; the report."""
    released = run("replay", *selection, "--reason", "mended", "--rate", "100/s", "--yes", "--wait", "0s", "-o", "json")
    assert released.code == 8, released.err
    ok("up", "--until-idle")
    return ok("release", "report", released.json["id"]).out


@pytest.mark.promise("recovery-whole")
@pytest.mark.full_except("sqlite")
def test_a_payment_reaches_the_corrected_destination_under_its_old_id(there: Receiver) -> None:
    there.answers["/old"] = 503
    ok("destination", "add", "accounting", there.url("/old"), *QUICK, "--max-attempts", "3")
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert [number for _, number, _ in attempts(there, "/old")] == ["0.1", "0.2", "0.3"]

    (letter,) = ok("dead", "list", "-o", "json").json["items"]
    assert (letter["delivery"], letter["cause"], letter["attempts"]) == (payment, "attempts_exhausted", 3)
    assert "may have taken effect" in ok("delivery", "timeline", payment).out, "a router answers 503, too"
    ok("destination", "disable", "accounting", "--yes", "--reason", "to see")
    ok("destination", "enable", "accounting")
    assert changes() == []
    ok("destination", "change", "accounting", "--url", there.url("/new"), "--reason", "they have moved")
    assert changes() == ["changed"]
    assert "1 selected = 1 delivered + 0 failed again" in redriven("--destination", "accounting")

    assert [number for _, number, _ in attempts(there, "/new")] == ["1.1"]
    assert {(one, body) for one, _, body in attempts(there, "/old") + attempts(there, "/new")} == {
        (payment, b'{"amount": 4200}')
    }
    assert ok("verify", "-o", "json").json["ok"] is True


@pytest.mark.promise("recovery-whole", "dead-correct")
@pytest.mark.full_except("sqlite")
def test_a_refused_payment_never_comes_back_by_itself_and_is_corrected_for_that_destination(there: Receiver) -> None:
    there.answers["/strict"] = 400
    ok("destination", "add", "strict", there.url("/strict"), *QUICK)
    ok("destination", "add", "other", there.url("/other"), *QUICK)
    payments = set(ok(*PAYMENT).json["deliveries"])
    ok("up", "--until-idle")
    ok("up", "--until-idle")
    assert len(attempts(there, "/strict")) == len(attempts(there, "/other")) == 1

    (letter,) = ok("dead", "list", "-o", "json").json["items"]
    there.answers["/strict"] = 200
    corrected = ok("dead", "correct", letter["delivery"], '{"amount": 42}', "--reason", "in euros", "-o", "json")
    ok("up", "--until-idle")
    assert attempts(there, "/strict")[1:] == [(corrected.json["delivery"], "0.1", b'{"amount": 42}')]
    assert corrected.json["delivery"] not in payments
    assert len(attempts(there, "/other")) == 1
    assert "cannot be replayed: corrected by" in ok("delivery", "timeline", letter["delivery"]).out


@pytest.mark.promise("dead-correct", "files-as-people-save-them")
def test_a_file_that_is_no_json_is_sent_byte_for_byte_also_as_a_correction(there: Receiver) -> None:
    xml = '<?xml version="1.0" encoding="UTF-16"?><order id="Ä"/>'
    saved = {
        "application/xml": (xml.encode("utf-16"), xml.encode("utf-16")),
        "text/csv": ("order\nÄ\n".encode("utf-8-sig"), "order\nÄ\n".encode("utf-8-sig")),
        "application/json; charset=utf-8": ('{"order": "Ä"}'.encode("utf-8-sig"), '{"order": "Ä"}'.encode()),
        "application/cloudevents+json": ('{"id": "Ä"}'.encode("utf-16"), '{"id": "Ä"}'.encode()),
    }
    there.answers["/strict"] = 400
    ok("destination", "add", "strict", there.url("/strict"), *QUICK)
    dead = {}
    for kind, (data, _) in saved.items():
        Path("order").write_bytes(data)
        published = ok("publish", "order", "@order", "--event-id", kind, "--content-type", kind, "-o", "json")
        (dead[kind],) = published.json["deliveries"]
    ok("up", "--until-idle")
    for kind, (data, _) in saved.items():
        Path("order").write_bytes(data)
        ok("dead", "correct", dead[kind], "@order", "--reason", "they mended it")
    ok("up", "--until-idle")
    for kind, (_, sent) in saved.items():
        assert [body for _, head, body in there.seen if head["content-type"] == kind] == [sent, sent], kind


@pytest.mark.promise("recovery-whole")
@pytest.mark.full_except("sqlite")
def test_where_the_answer_was_lost_the_receiver_can_tell_that_it_is_a_repeat(there: Receiver) -> None:
    there.answers["/hooks"] = 0
    ok("destination", "add", "accounting", there.url("/hooks"), *QUICK, "--max-attempts", "1")
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert "may have taken effect" in ok("delivery", "timeline", payment).out
    assert "unknown outcome: 1 " in ok("replay", payment).err
    assert "may have taken effect" in run("dead", "correct", payment, "{}", "--reason", "empty").err

    there.answers["/hooks"] = 200
    redriven(payment)
    assert [(one, number) for one, number, _ in attempts(there, "/hooks")] == [(payment, "0.1"), (payment, "1.1")]


@pytest.mark.promise("recovery-whole")
def test_an_answer_that_was_lost_after_the_effect_leaves_one_effect_over_a_redrive(
    there: Receiver, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The receiver remembers what it has seen, as docs/receiver.md says."""
    secret = f"whsec_{b64encode(bytes(range(32))).decode()}"
    monkeypatch.setenv("SHOP_SECRET", secret)
    engine, inbox = create_engine(f"sqlite:///{tmp_path}/receiver.db"), Inbox()
    with engine.begin() as connection:
        inbox.create(connection)
        connection.execute(text("CREATE TABLE payment (cents INTEGER)"))

    def act(headers: dict[str, str], body: bytes) -> Mapping[str, str]:
        message = verify(secret, headers, body)
        with engine.begin() as connection:
            first = inbox.record_if_new(connection, message.id)
            if first:
                connection.execute(text("INSERT INTO payment VALUES (:amount)"), message.json())
        return {} if first else DUPLICATE

    there.act = act
    there.answers["/hooks"] = 0
    signed = ("--secret", "env:SHOP_SECRET", "--max-attempts", "1")
    ok("destination", "add", "accounting", there.url("/hooks"), *QUICK, *signed)
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert "may have taken effect" in ok("delivery", "timeline", payment).out

    there.answers["/hooks"] = 200
    assert "1 selected = 1 delivered" in redriven(payment)
    assert [number for _, number, _ in attempts(there, "/hooks")] == ["0.1", "1.1"]
    with engine.begin() as connection:
        assert connection.execute(text("SELECT cents FROM payment")).all() == [(4200,)]
    told = ok("delivery", "timeline", payment).out
    assert "receiver reported duplicate" in told
    assert re.search(r"generation 1: .*, policy \d+", " ".join(told.split()))
    engine.dispose()


@pytest.mark.promise("one-timeline")
@pytest.mark.full_except("sqlite")
def test_one_timeline_for_an_event_a_destination_and_a_redrive(there: Receiver) -> None:
    there.answers["/hooks"] = 400
    ok("destination", "add", "accounting", there.url("/hooks"), *QUICK, "--reason", "new customer")
    ok("destination", "add", "other", there.url("/other"), *QUICK)
    event = ok(*PAYMENT).json["event"]
    ok("up", "--until-idle")
    comes_next = " ".join(ok("timeline", event).err.split())
    assert re.search(r"accounting: dead: .* no replay", comes_next)
    assert re.search(r"other: delivered .* no action", comes_next)
    there.answers["/hooks"] = 200
    ok("pause", "--destination", "accounting", "--reason", "they deploy")
    ok("resume", "--destination", "accounting", "--reason", "they are done")
    redriven("--destination", "accounting")

    def kinds(subject: str) -> list[str]:
        return [entry["kind"] for entry in ok("timeline", subject, "-o", "jsonl").lines]

    told = ok("timeline", event, "-o", "jsonl").lines
    assert {entry["facts"]["destination"][:4] for entry in told} == {"dst_"}
    assert [entry["kind"] for entry in told if entry["text"].startswith("accounting: ")][-3:] == [
        "generation",
        "reserved",
        "attempt",
    ]
    brought = ["redrive.plan", "redrive.start", "redrive.done"]
    assert kinds("accounting") == ["destination.add", "dead_letter", "gate.paused", "gate.resumed", *brought]
    (plan,) = ok("plan", "list", "-o", "json").json["items"]
    assert sorted(kinds(plan["id"])) == sorted([*brought, "delivered"])
    assert "1 were delivered" in ok("timeline", plan["id"]).err
    assert "no event" in run("timeline", "evt_" + "0" * 26).err
