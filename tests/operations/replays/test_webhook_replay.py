"""A payment webhook that dies, and how an operator has it delivered: over a real receiver, on both ledgers."""

import re
from base64 import b64encode
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from sqlalchemy import create_engine, text
from tests.support.cli_rig import Receiver, ok, receiver, run

from redrive.receiver import DUPLICATE, Inbox, verify

CONFIGURED = """
allowed_private = ["127.0.0.0/8"]
allowed_ports = [{port}]
allow_http = true
"""
QUICK = ("--allow-http", "--base", "1ms", "--floor", "0", "--cap", "2ms")
PAYMENT = ("publish", "payment.captured", '{"amount": 4200}', "--event-id", "pay-1", "-o", "json")


@pytest.fixture(params=["sqlite", "postgresql"])
def endpoint(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
    url = request.getfixturevalue("database") if request.param == "postgresql" else f"sqlite:///{tmp_path}/shop.db"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    with receiver() as server:
        (tmp_path / "redrive.toml").write_text(CONFIGURED.format(port=server.port))
        ok("init")
        yield server


def attempts(endpoint: Receiver, path: str) -> list[tuple[str, str, bytes]]:
    """What came to a path: delivery ID, number of the attempt, body."""
    return [
        (headers["webhook-id"], headers["redrive-attempt"], body)
        for request_path, headers, body in endpoint.seen
        if request_path == path
    ]


def evidence_names() -> list[str]:
    """What a plan gives as proof that something has changed since."""
    return [evidence["name"] for evidence in ok("replay", "--destination", "accounting", "-o", "json").json["evidence"]]


def replay_and_report(*selection: str) -> str:
    """Bring back what a selection names, with a worker that runs in between; the report."""
    released = run("replay", *selection, "--reason", "mended", "--rate", "100/s", "--yes", "--wait", "0s", "-o", "json")
    assert released.code == 8, released.err
    ok("up", "--until-idle")
    return ok("replay", "report", released.json["id"]).out


@pytest.mark.slow
@pytest.mark.promise("recovery-whole")
@pytest.mark.full_except("sqlite")
def test_replay_after_a_destination_url_change_reaches_the_new_url_with_the_same_delivery_id(
    endpoint: Receiver,
) -> None:
    endpoint.answers["/old"] = 503
    ok("destination", "add", "accounting", endpoint.url("/old"), *QUICK, "--max-attempts", "3")
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert [number for _, number, _ in attempts(endpoint, "/old")] == ["0.1", "0.2", "0.3"]

    (dead_letter,) = ok("dead", "list", "-o", "json").json["items"]
    assert (dead_letter["delivery"], dead_letter["cause"], dead_letter["attempts"]) == (
        payment,
        "attempts_exhausted",
        3,
    )
    assert "may have taken effect" in ok("show", "--timeline", payment).out, "a router answers 503, too"
    ok("destination", "disable", "accounting", "--yes", "--reason", "to see")
    ok("destination", "enable", "accounting")
    assert evidence_names() == []
    ok("destination", "change", "accounting", "--url", endpoint.url("/new"), "--reason", "they have moved")
    assert evidence_names() == ["changed"]
    assert "1 selected = 1 delivered + 0 failed again" in replay_and_report("--destination", "accounting")

    assert [number for _, number, _ in attempts(endpoint, "/new")] == ["1.1"]
    assert {
        (delivery_id, body) for delivery_id, _, body in attempts(endpoint, "/old") + attempts(endpoint, "/new")
    } == {(payment, b'{"amount": 4200}')}
    assert ok("ledger", "verify", "-o", "json").json["ok"] is True


@pytest.mark.slow
@pytest.mark.promise("recovery-whole", "dead-correct")
@pytest.mark.full_except("sqlite")
def test_rejected_payment_is_not_retried_and_is_corrected_for_one_destination(endpoint: Receiver) -> None:
    endpoint.answers["/strict"] = 400
    ok("destination", "add", "strict", endpoint.url("/strict"), *QUICK)
    ok("destination", "add", "other", endpoint.url("/other"), *QUICK)
    payments = set(ok(*PAYMENT).json["deliveries"])
    ok("up", "--until-idle")
    ok("up", "--until-idle")
    assert len(attempts(endpoint, "/strict")) == len(attempts(endpoint, "/other")) == 1

    (dead_letter,) = ok("dead", "list", "-o", "json").json["items"]
    endpoint.answers["/strict"] = 200
    corrected = ok("correct", dead_letter["delivery"], '{"amount": 42}', "--reason", "in euros", "-o", "json")
    ok("up", "--until-idle")
    assert attempts(endpoint, "/strict")[1:] == [(corrected.json["delivery"], "0.1", b'{"amount": 42}')]
    assert corrected.json["delivery"] not in payments
    assert len(attempts(endpoint, "/other")) == 1
    assert "cannot be replayed: corrected by" in ok("show", "--timeline", dead_letter["delivery"]).out


@pytest.mark.slow
@pytest.mark.promise("dead-correct", "files-as-people-save-them")
def test_non_json_file_is_sent_byte_for_byte_when_published_and_corrected(endpoint: Receiver) -> None:
    xml = '<?xml version="1.0" encoding="UTF-16"?><order id="Ä"/>'
    saved = {
        "application/xml": (xml.encode("utf-16"), xml.encode("utf-16")),
        "text/csv": ("order\nÄ\n".encode("utf-8-sig"), "order\nÄ\n".encode("utf-8-sig")),
        "application/json; charset=utf-8": ('{"order": "Ä"}'.encode("utf-8-sig"), '{"order": "Ä"}'.encode()),
        "application/cloudevents+json": ('{"id": "Ä"}'.encode("utf-8-sig"), '{"id": "Ä"}'.encode()),
    }
    endpoint.answers["/strict"] = 400
    ok("destination", "add", "strict", endpoint.url("/strict"), *QUICK)
    dead = {}
    for kind, (data, _) in saved.items():
        Path("order").write_bytes(data)
        published = ok("publish", "order", "@order", "--event-id", kind, "--content-type", kind, "-o", "json")
        (dead[kind],) = published.json["deliveries"]
    ok("up", "--until-idle")
    for kind, (data, _) in saved.items():
        Path("order").write_bytes(data)
        ok("correct", dead[kind], "@order", "--reason", "they mended it")
    ok("up", "--until-idle")
    for kind, (_, sent) in saved.items():
        assert [body for _, head, body in endpoint.seen if head["content-type"] == kind] == [sent, sent], kind


@pytest.mark.slow
@pytest.mark.promise("recovery-whole")
@pytest.mark.full_except("sqlite")
def test_replay_after_a_lost_response_keeps_the_delivery_id(endpoint: Receiver) -> None:
    endpoint.answers["/hooks"] = 0
    ok("destination", "add", "accounting", endpoint.url("/hooks"), *QUICK, "--max-attempts", "1")
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert "may have taken effect" in ok("show", "--timeline", payment).out
    assert "unknown outcome: 1 " in ok("replay", payment).err
    assert "may have taken effect" in run("correct", payment, "{}", "--reason", "empty").err

    endpoint.answers["/hooks"] = 200
    replay_and_report(payment)
    assert [(delivery_id, number) for delivery_id, number, _ in attempts(endpoint, "/hooks")] == [
        (payment, "0.1"),
        (payment, "1.1"),
    ]


@pytest.mark.slow
@pytest.mark.promise("recovery-whole")
def test_replay_after_a_lost_response_takes_effect_once(
    endpoint: Receiver, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The receiver remembers what it has seen, as docs/webhooks/protocol.md says."""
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

    endpoint.act = act
    endpoint.answers["/hooks"] = 0
    signed = ("--secret", "env:SHOP_SECRET", "--max-attempts", "1")
    ok("destination", "add", "accounting", endpoint.url("/hooks"), *QUICK, *signed)
    (payment,) = ok(*PAYMENT).json["deliveries"]
    ok("up", "--until-idle")
    assert "may have taken effect" in ok("show", "--timeline", payment).out

    endpoint.answers["/hooks"] = 200
    assert "1 selected = 1 delivered" in replay_and_report(payment)
    assert [number for _, number, _ in attempts(endpoint, "/hooks")] == ["0.1", "1.1"]
    with engine.begin() as connection:
        assert connection.execute(text("SELECT cents FROM payment")).all() == [(4200,)]
    timeline = ok("show", "--timeline", payment).out
    assert "receiver reported duplicate" in timeline
    assert "generation 1: " in " ".join(timeline.split())
    engine.dispose()


@pytest.mark.slow
@pytest.mark.promise("one-timeline")
@pytest.mark.full_except("sqlite")
def test_timeline_covers_events_destinations_and_replays(endpoint: Receiver) -> None:
    endpoint.answers["/hooks"] = 400
    ok("destination", "add", "accounting", endpoint.url("/hooks"), *QUICK, "--reason", "new customer")
    ok("destination", "add", "other", endpoint.url("/other"), *QUICK)
    event = ok(*PAYMENT).json["event"]
    ok("up", "--until-idle")
    next_steps = " ".join(ok("show", "--timeline", event).err.split())
    assert re.search(r"accounting: dead: .* no replay", next_steps)
    assert re.search(r"other: delivered .* no action", next_steps)
    endpoint.answers["/hooks"] = 200
    ok("pause", "--destination", "accounting", "--reason", "they deploy")
    ok("resume", "--destination", "accounting", "--reason", "they are done")
    replay_and_report("--destination", "accounting")

    def kinds(subject: str) -> list[str]:
        return [entry["kind"] for entry in ok("show", "--timeline", subject, "-o", "jsonl").lines]

    entries = ok("show", "--timeline", event, "-o", "jsonl").lines
    assert {entry["facts"]["destination"][:4] for entry in entries} == {"dst_"}
    assert [entry["kind"] for entry in entries if entry["text"].startswith("accounting: ")][-3:] == [
        "generation",
        "reserved",
        "attempt",
    ]
    replay_actions = ["redrive.plan", "redrive.start", "redrive.done"]
    assert kinds("accounting") == ["destination.add", "dead_letter", "gate.paused", "gate.resumed", *replay_actions]
    (plan,) = ok("replay", "list", "-o", "json").json["items"]
    assert sorted(kinds(plan["id"])) == sorted([*replay_actions, "delivered"])
    assert "1 were delivered" in ok("show", "--timeline", plan["id"]).err
    assert "no event" in run("show", "--timeline", "evt_" + "0" * 26).err
