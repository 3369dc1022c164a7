"""What the faces say unasked: of a destination that is gone, of a dead delivery, of attempts, of what was mistyped."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, LOCAL, Receiver, call, ok, receiver, run
from tests.support.reads_support import BUSY, OK, REFUSED, UNSURE, LedgerHarness, opened
from tests.support.wording import mentions

from redrive.app import Redrive
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import HOUR, SECOND
from redrive.health.explanation import ExplanationInput, describe
from redrive.ledger.queries import timeline
from redrive.webhooks import switching

RULED_OUT = Outcome(OutcomeKind.PERMANENT, Category.HTTP_4XX, status=400, flags=Flag.RULED_OUT)
EARLY = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_4XX, status=425)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init")
    return tmp_path


@pytest.fixture
def local_receiver(folder: Path) -> Iterator[Receiver]:
    with receiver() as server:
        (folder / "redrive.toml").write_text(LOCAL.format(port=server.port))
        yield server


def publish(number: int) -> str:
    (delivery,) = ok("publish", "order.paid", "{}", "--event-id", str(number), "-o", "json").json["deliveries"]
    return str(delivery)


# a destination that is gone


@pytest.mark.promise("gone-told")
@pytest.mark.full
def test_destination_disabled_by_http_410_is_shown_in_the_log_status_and_timeline(
    folder: Path, local_receiver: Receiver
) -> None:
    ok("destination", "add", "orders", local_receiver.url("/gone"), "--allow-http", "--event-type", "order.*")
    local_receiver.answers["/gone"] = 410
    delivery = publish(1)
    result = call("up", "--until-idle", cwd=folder)
    warning = r"WARNING redrive\.webhooks: destination dst_\w+ \(orders\) \w+ 410 Gone; disabled; 0 deliveries held"
    assert re.search(warning, result.err), result.err
    assert "attempt 1 ended permanent: gone, 410" in result.err

    status = ok("status")
    assert re.search(r"disabled +orders since 20\S+ \S+Z \(.*\): 410 Gone", status.out), status.out
    assert "held  " not in status.out, "it is told although nothing waits"
    (disabled,) = ok("status", "-o", "json").json["disabled"]
    assert (disabled["name"], disabled["tenant"], disabled["why"]) == ("orders", "default", "410 Gone")
    assert disabled["disabled_at"].endswith("Z")

    timeline = ok("show", "--timeline", delivery)
    assert "410 Gone response disabled destination orders" in timeline.out.splitlines()[0]
    assert mentions(timeline.out, "gone", "410 Gone", "disabled")
    ok("destination", "enable", "orders")
    assert ok("status", "-o", "json").json["disabled"] == []
    assert "410 Gone disabled its destination" in ok("show", "--timeline", delivery).out, "it stays part of the story"


@pytest.mark.promise("gone-told")
@pytest.mark.full
def test_http_410_configured_as_a_permanent_failure_does_not_disable_the_destination(
    folder: Path, local_receiver: Receiver
) -> None:
    ok("destination", "add", "orders", local_receiver.url("/gone"), "--allow-http", "--override", "410=permanent")
    local_receiver.answers["/gone"] = 410
    delivery = publish(1)
    assert "WARNING redrive.webhooks" not in call("up", "--until-idle", cwd=folder).err
    assert "disabled" not in ok("show", "--timeline", delivery).out
    assert ok("status", "-o", "json").json["disabled"] == []


@pytest.mark.slow
@pytest.mark.promise("gone-told")
def test_warning_about_a_destination_disabled_by_http_410_says_how_many_deliveries_are_on_hold(
    folder: Path, local_receiver: Receiver, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    import logging

    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http")
    publish(1)
    publish(2)
    monkeypatch.setattr(logging.getLogger("redrive"), "handlers", [])
    monkeypatch.setattr(logging.getLogger("redrive"), "propagate", True)
    monkeypatch.setattr(logging.getLogger("redrive"), "level", logging.WARNING)
    app = Redrive("sqlite:///redrive.db")
    try:
        (destination,) = app.destinations.list()
        switching.disable_gone(app.ledger, destination.destination_id)
        switching.disable_gone(app.ledger, destination.destination_id)
    finally:
        app.close()
    (message,) = [record.getMessage() for record in caplog.records if record.name == "redrive.webhooks"]
    assert all(
        part in message for part in (destination.destination_id, "(orders)", "410", "disabled", " 2 deliveries held")
    )


# why did it stop, and may it be done again


@pytest.fixture
def ledger_driver(tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(tmp_path / "desk.db") as ledger_rig:
        yield ledger_rig


def explanation(desk: LedgerHarness, seq: int) -> str:
    view, attempts, entries = desk.ledger.read_sync(
        lambda tx: (timeline.load_delivery(tx, seq), timeline.load_attempts(tx, seq), timeline.timeline(tx, seq))
    )
    assert view.disposition == "dead"
    text = str(describe(ExplanationInput(view, attempts, entries, {"dst_1": "orders"}, desk.now)))
    assert text.count(" | ") == 1
    assert f"redrive recover {view.id}" in text or f"redrive cancel {view.id} --resolved applied" in text
    return text


@pytest.mark.promise("cli-dead-verdict")
@pytest.mark.parametrize(
    ("outcomes", "suffix"),
    [
        ((EARLY, EARLY, EARLY), "; no attempt can have taken effect"),
        ((EARLY, BUSY, EARLY), "; attempt 2 may have taken effect: "),
        ((REFUSED,), "; no attempt can have taken effect"),
        ((UNSURE, EARLY, REFUSED), "; attempt 1 may have taken effect: "),
        ((UNSURE, EARLY, UNSURE), "; attempts 1, 3 may have taken effect: "),
        ((UNSURE, RULED_OUT), "; no attempt can have taken effect"),
    ],
)
def test_a_dead_delivery_says_which_attempts_may_have_taken_effect(
    ledger_driver: LedgerHarness, outcomes: tuple[Outcome, ...], suffix: str
) -> None:
    (seq,) = ledger_driver.publish("e1", ["dst_1"])
    for outcome in outcomes:
        ledger_driver.attempt(outcome)
    advice = "check with the receiver, or rely on its deduplication by webhook-id"
    assert suffix + (advice if suffix.endswith(": ") else "") in explanation(ledger_driver, seq)


@pytest.mark.promise("cli-dead-verdict")
def test_timeline_advises_against_resending_a_dead_letter_that_succeeded_after_its_lease_expired(
    ledger_driver: LedgerHarness,
) -> None:
    (seq,) = ledger_driver.publish("e1", ["dst_1"])
    ledger_driver.attempt(EARLY)
    ledger_driver.attempt(EARLY)
    ledger_driver.pass_time(HOUR // 2)
    (lease,) = ledger_driver.reserve(lease_us=SECOND)
    ledger_driver.pass_time(2 * SECOND)
    ledger_driver.reap()
    assert mentions(explanation(ledger_driver, seq), "attempt 3 may", "receiver", "webhook-id")
    ledger_driver.end(lease, OK)
    confirmed = r"cancel .*; the receiver confirmed it late, at 20\S+ \S+Z \(now\): do not send it again"
    assert re.search(confirmed, explanation(ledger_driver, seq))


@pytest.mark.promise("cli-dead-verdict")
def test_dead_lettered_job_explanation_names_the_handler_only_if_the_job_was_attempted(
    ledger_driver: LedgerHarness,
) -> None:
    refused = ledger_driver.enqueue("refused").seq
    ledger_driver.attempt(REFUSED)
    unsure = ledger_driver.enqueue("unsure").seq
    for _ in range(3):
        ledger_driver.attempt(UNSURE)
    aged = ledger_driver.enqueue("aged").seq
    ledger_driver.pass_time(HOUR)
    ledger_driver.reap()
    of_refused, of_unsure, of_aged = (
        explanation(ledger_driver, seq).rpartition("; ")[2] for seq in (refused, unsure, aged)
    )
    assert mentions(of_refused, "no attempt", "effect", "handler job")
    assert mentions(of_unsure, "attempts 1, 2, 3 may", "handler job", "delivery ID")
    assert mentions(of_aged, "no attempt", "effect")
    assert "handler" not in of_aged


# attempts, as they end


@pytest.mark.promise("cli-up-tells")
@pytest.mark.full
def test_redrive_up_command_logs_failed_attempts_unless_output_is_quiet_or_json(folder: Path) -> None:
    (folder / "shop.py").write_text(APP)
    (folder / "redrive.toml").write_text('app = "shop:app"\nledger = "sqlite:///redrive.db"\n')
    for key in ("a", "b"):
        call("enqueue", "work", "1", "--key", key, cwd=folder)
    failing = call("enqueue", "work", '"retry"', "--key", "c", "-o", "json", cwd=folder).json["delivery"]
    result = call("up", "--until-idle", cwd=folder)
    messages = [line.partition("Z ")[2].partition(" (")[0] for line in result.err.splitlines()[1:-1]]
    assert result.err.count("(handler work, tenant default, max_attempts 3), retry in") == 2
    assert messages == [
        *(f"{failing}: attempt {number} ended retryable: retry_requested" for number in (1, 2)),
        f"WARNING redrive.jobs.failures: {failing}: work failed for tenant default on attempt 3 of 3,"
        " now a dead letter",
        "5 attempts ended: 2 delivered, 3 retryable",
    ]
    for number, flags in enumerate((["-q"], ["-o", "json"])):
        call("enqueue", "work", '"retry"', "--key", f"quiet-{number}", cwd=folder)
        assert call("up", "--until-idle", *flags, cwd=folder).err == ""
    call("enqueue", "work", '"retry"', "--key", "d", cwd=folder)
    assert "ended" not in call("worker", "--until-idle", cwd=folder).err, "a service's log says it with -v"


# what was mistyped, or would be stored


@pytest.mark.promise("cli-mistakes-named")
@pytest.mark.full
def test_empty_list_reports_an_unknown_destination_name(folder: Path, local_receiver: Receiver) -> None:
    ok("destination", "add", "orders", local_receiver.url("/ok"), "--allow-http")
    stderr = ok("delivery", "list", "--destination", "ordres").err
    assert mentions(stderr, "no registered", "'ordres'", "orders")
    assert "did you mean" not in ok("delivery", "list", "--destination", "zzz").err
    assert mentions(
        ok("delivery", "list", "--destination", "orders", "--tenant", "other").err, "tenant 'other'", "'orders'"
    )
    assert ok("delivery", "list", "--destination", "orders").err.strip() == "no delivery matches"
    assert ok("delivery", "list").err.strip() == "no delivery matches"
    assert ok("delivery", "list", "--destination", "ordres", "-o", "json").err == ""


@pytest.mark.promise("cli-mistakes-named")
@pytest.mark.parametrize("text", ["NaN", "-Infinity", '{"a": NaN}', "[1,", '"x', "undefined", "None", "01", "+1", ""])
def test_malformed_json_gets_no_text_plain_hint(folder: Path, text: str) -> None:
    result = run("publish", "a.b", text, "--event-id", "1")
    assert result.code == 2
    assert "text/plain" not in result.err


@pytest.mark.promise("cli-mistakes-named")
@pytest.mark.parametrize("text", ["hello", "paid: yes", "<a/>", "nanometre", "nothing"])
def test_plain_text_payload_gets_a_content_type_hint(folder: Path, text: str) -> None:
    assert "--content-type text/plain" in run("publish", "a.b", text, "--event-id", "1").err


@pytest.mark.promise("cli-mistakes-named")
@pytest.mark.full
def test_duplicate_publishes_are_counted_per_delivery(folder: Path, local_receiver: Receiver) -> None:
    for name in ("one", "two"):
        ok("destination", "add", name, local_receiver.url("/ok"), "--allow-http")
    for _ in range(2):
        message = ok("publish", "order.paid", "{}", "--event-id", "1").out.splitlines()[0]
    assert message.endswith("nothing was added (2 deliveries deduplicated)")
    assert mentions(ok("status").out, "deduplicated", "2", "same payload", "0 conflicts")


@pytest.mark.promise("cli-mistakes-named")
@pytest.mark.full
def test_token_in_a_url_triggers_a_warning_and_is_never_echoed(folder: Path, local_receiver: Receiver) -> None:
    url = local_receiver.url("/ok?region=eu&access_token=s3cr3t")
    warned = ok("destination", "add", "orders", url, "--allow-http")
    assert "warning: URL parameter access_token" in warned.err
    assert "s3cr3t" not in warned.err + warned.out
    assert "warning" not in ok("destination", "change", "orders", "--max-attempts", "3").err
    assert "parameter sig looks" in ok("destination", "change", "orders", "--url", local_receiver.url("/ok?sig=1")).err
    assert "warning" not in ok("destination", "add", "plain", local_receiver.url("/ok?region=eu"), "--allow-http").err
    assert "webhook-duplicate" in run("destination", "add", "--help-all", env={"COLUMNS": "200"}).out
