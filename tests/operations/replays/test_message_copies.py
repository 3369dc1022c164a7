"""Replays to another queue, resends and corrections of imported messages. The test plays the worker and the broker."""

import contextvars
import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.message_copy_rig import ORDERS, QUEUES, TO_SPARE, Queues
from tests.support.plans import preview_replay_or_resend, start_replay_or_resend
from tests.support.reads_support import LEDGERS, REFUSED, ledger_location, opened

from redrive import Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables import foreign_letters
from redrive.operations.dead_letters import export
from redrive.operations.replays.preview import Selection
from redrive.worker.context import HANDLER

pytestmark = pytest.mark.full_except("sqlite")


@pytest.fixture(params=LEDGERS)
def queues(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Queues]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock, queues=QUEUES) as app,
    ):
        yield Queues(harness, app)
        assert verify(harness.ledger).problems == ()


@pytest.mark.slow
@pytest.mark.promise("replay-to-watched")
def test_replay_to_another_queue_waits_for_the_canary_in_that_queues_dead_letter_queue(queues: Queues) -> None:
    app = queues.app
    queues.fail(b"1", b"2", b"3", origin="unconfigured", trace=b"\xff", **{"x-original-queue": "unconfigured"})
    assert app.plans.preview(ORDERS).left_out == {"unknown_origin": 3}
    assert app.plans.preview(TO_SPARE).left_out == {"in_doubt": 3}
    replay = queues.start(replace(TO_SPARE, allow_in_doubt=True))
    canary = queues.publish(replay)
    assert sorted(message.body for message in canary.values()) == [b"1", b"2"]
    for copy_id, message in canary.items():
        assert (message.origin["queue"], message.origin["routing_key"]) == ("spare", "order.paid")
        assert (message.headers["trace"], "x-original-queue" in message.headers) == (b"\xff", False)
        assert app.operations.show(copy_id).destination == "spare"
    queues.outlast_watch("orders")
    assert queues.publish(replay) == {}
    queues.outlast_watch("spare")
    assert [message.body for message in queues.publish(replay).values()] == [b"3"]
    queues.outlast_watch("spare")
    queues.publish(replay)
    view = app.plans.show(replay)
    assert (view.state, view.delivered, queues.open_dead_letters()) == ("done", 3, {})
    assert {item.delivery for item in app.plans.items(replay)[0]} > canary.keys()


@pytest.mark.slow
@pytest.mark.promise("replay-to-watched")
def test_replay_to_a_broken_queue_halts_and_leaves_one_dead_letter_per_message(queues: Queues) -> None:
    queues.fail(b"1", b"2", b"3", b"4")
    replay = queues.start(TO_SPARE)
    for copy_id, message in queues.publish(replay).items():
        queues.fail(message.body, queue="spare", **{"redrive-id": copy_id})
    assert queues.publish(replay) == {}
    view = queues.app.plans.show(replay)
    assert (view.state, view.failed, queues.open_dead_letters()) == ("halted", 2, {"orders": 2, "spare": 2})
    assert queues.app.plans.preview(Selection(DeadLetterFilter(destination="spare"))).returning == 2


@pytest.mark.slow
def test_halting_cancels_unstarted_copies_and_keeps_their_dead_letters(queues: Queues) -> None:
    app = queues.app
    newest = queues.fail(b"1", b"2")
    replay = queues.start(TO_SPARE)
    assert app.plans.preview(ORDERS).left_out == {"elsewhere": 2}
    app.releases._step(replay)
    assert app.plans.preview(TO_SPARE).left_out == {"elsewhere": 2}
    with pytest.raises(Conflict):
        app.correct(newest, b"3", reason="typo", allow_in_doubt=True)
    app.releases.halt(replay, reason="wrong queue")
    assert (queues.publish(replay), queues.open_dead_letters()) == ({}, {"orders": 2})
    app.cancel([newest], dead=True, reason="obsolete")
    assert app.plans.diff(replay).gone == {"closed": 1}
    app.releases.resume(replay, reason="right after all")
    assert [message.body for message in queues.publish(replay, REFUSED).values()] == [b"1"]
    queues.publish(replay)
    view = app.plans.show(replay)
    assert (view.failed, view.skipped, queues.open_dead_letters()) == (1, 1, {"spare": 1})
    (failed_copy,) = queues.publish(queues.start(Selection(DeadLetterFilter(destination="spare"))))
    seq = queues.harness.ask("SELECT max(seq) FROM @delivery")[0][0]
    assert app.ledger.read_sync(lambda tx: foreign_letters.find(tx, [seq]))[seq].origin == "spare", failed_copy


def test_target_queue_is_part_of_the_digest_the_approval_and_the_audit_log(queues: Queues) -> None:
    app = queues.app
    queues.fail(b"1")
    previews = {to: app.plans.preview(replace(ORDERS, to=to)) for to in (None, "spare", "small")}
    assert len({preview.digest for preview in previews.values()}) == 3
    for to, seen in ((None, "spare"), ("spare", None), ("spare", "small")):
        with pytest.raises(InvalidInput):
            app.plans.create(replace(ORDERS, to=to), reason="fixed", seen=previews[seen])
    app.plans.set_approval_threshold(0, reason="policy")
    plan = app.plans.create(TO_SPARE, reason="fixed", actor="ann", start=True)
    assert (plan.awaits_approval, plan.shown["to"], plan.digest) == (True, "spare", previews["spare"].digest)
    with pytest.raises(Conflict):
        app.plans.create(replace(ORDERS, to="small"), reason="fixed", seen=previews["small"])
    with pytest.raises(Conflict):
        app.plans.approve(plan.id, reason="ok", actor="bob", digest=previews[None].digest)
    app.plans.approve(plan.id, reason="ok", actor="bob", digest=plan.digest)
    app.releases.start(plan.id)
    entries = queues.harness.ask("SELECT after FROM @audit WHERE target = ?", plan.id)
    assert [json.loads(after)["to"] for (after,) in entries] == ["spare"] * 3


@pytest.mark.slow
def test_replay_to_another_queue_respects_that_queues_limits(queues: Queues) -> None:
    app = queues.app
    newest = queues.fail(b"123", b"1234")
    queues.harness.enqueue("job")
    queues.harness.attempt(REFUSED)
    preview = app.plans.preview(Selection(DeadLetterFilter(), to="small"))
    assert (preview.selected, preview.left_out) == (1, {"too_large": 1, "not_imported": 1})
    for name in ("missing", "unwatched", "cloud"):
        with pytest.raises(InvalidInput) as refusal:
            app.plans.preview(replace(ORDERS, to=name))
        assert refusal.value.param == "to"
    with pytest.raises(TypeError, match="no option 'to'"):
        app.preview_recovery(tenant="default", to="spare")
    with pytest.raises(NotFound):
        app.plans.preview(
            Selection(deliveries=(newest,), to="spare"), actor=Actor("eve", Role.OPERATOR, "api").within("acme")
        )
    app.pause(destination="orders", as_is=True, reason="broken")
    assert app.plans.preview(TO_SPARE).selected == 2
    replay = queues.start(TO_SPARE)
    app.releases._step(replay)
    app.pause(destination="spare", as_is=True, reason="maintenance")
    assert [obstacle.code for obstacle in app.releases.obstacles(replay)] == ["paused"]
    app.releases.end(replay, reason="later")
    assert app.plans.preview(TO_SPARE).left_out == {"paused": 2}


def test_imported_message_can_be_resent_before_and_after_it_counts_as_delivered(queues: Queues) -> None:
    app = queues.app
    delivered = queues.fail(b"delivered")
    replay = queues.start(ORDERS)
    queues.publish(replay)
    queues.outlast_watch("orders")
    queues.publish(replay)
    assert app.plans.show(replay).delivered == 1
    discarded, dead = queues.fail(b"discarded"), queues.fail(b"dead")
    app.cancel([discarded], dead=True, reason="obsolete")
    selection = {"deliveries": (delivered, discarded, dead)}
    assert app.preview_resend(**selection).left_out == {"closed": 1}
    resend = queues.start(selection)
    copies = queues.publish(resend)
    assert sorted((item.body, item.origin["queue"]) for item in copies.values()) == [
        (b"dead", "orders"),
        (b"delivered", "orders"),
    ]
    assert app.preview_resend(**selection).left_out == {"closed": 1, "elsewhere": 2}
    queues.outlast_watch("orders")
    queues.publish(resend)
    assert (app.plans.show(resend).delivered, queues.open_dead_letters()) == (2, {})
    assert app.preview_resend((delivered, *copies)).selected == 3
    with pytest.raises(InvalidInput):
        app.preview_resend(destination="orders")
    with pytest.raises(InvalidInput):
        app.preview_resend((delivered, to_text("dlv", queues.harness.enqueue("job").delivery_id)))


def test_correction_replaces_only_the_body_of_an_imported_message(queues: Queues) -> None:
    app = queues.app
    lost, original = queues.fail(b"lost", origin="unconfigured"), queues.fail(b"bad", trace=b"\xff")
    for delivery_id, is_settled in ((original, False), (lost, True)):
        with pytest.raises(Conflict):
            app.correct(delivery_id, b"good", reason="typo", allow_in_doubt=is_settled)
    corrected = app.correct(original, b"\x00good", reason="typo", allow_in_doubt=True).id
    message = queues.publish()[corrected]
    assert (message.body, message.headers["trace"]) == (b"\x00good", b"\xff")
    assert (message.origin["queue"], message.origin["routing_key"]) == ("orders", "order.paid")
    assert queues.open_dead_letters() == {"orders": 1}
    assert queues.harness.ask("SELECT target FROM @audit WHERE action = 'dead.corrected'") == [(original,)]


@pytest.mark.slow
def test_job_corrects_an_imported_message_without_changing_it_three_times(queues: Queues) -> None:
    def correct(delivery_id: str) -> str:
        job = contextvars.copy_context()
        job.run(HANDLER.set, "nightly")
        return job.run(queues.app.correct, delivery_id, b"bad", reason="again", allow_in_doubt=True).id

    dead_letter = queues.fail(b"bad")
    for _ in range(3):
        copy_id = correct(dead_letter)
        queues.publish()
        dead_letter = queues.fail(b"bad", **{"redrive-id": copy_id})
    with pytest.raises(Conflict, match="nightly"):
        correct(dead_letter)


@pytest.mark.slow
def test_client_exports_corrects_resends_and_replays_to_another_queue(
    queues: Queues, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = queues.app
    moved, corrected, resent = (queues.fail(body) for body in (b"moved", b"\xff", b"resent"))
    monkeypatch.setattr(export, "PAGE_SIZE", 2)
    with (
        closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, app.tokens.create("ops", Role.OPERATOR)[0]) as client,
    ):
        exported = list(client.dead_letters.export())
        assert (exported, len(exported)) == (list(app.dead_letters.export()), 3)
        client.correct(corrected, b"\xfe", reason="typo", allow_in_doubt=True)
        for selection in (Selection(deliveries=(moved,), to="spare"), {"deliveries": (resent,)}):
            preview = preview_replay_or_resend(client, selection)
            plan = start_replay_or_resend(client, selection, reason="fixed", seen=preview)
            assert (preview.copies_messages, plan.target_queue) == (True, preview.to)
            app.releases._step(plan.id)
    published = {message.body: message.origin["queue"] for message in queues.publish().values()}
    assert published == {b"moved": "spare", b"\xfe": "orders", b"resent": "orders"}


@pytest.mark.slow
def test_repeating_a_paused_resend_selects_none_of_its_messages(queues):
    app, messages = queues.app, (queues.fail(b"first"), queues.fail(b"second"))

    def finish(plan):
        queues.publish(plan)
        queues.outlast_watch("orders")

    replay = queues.start(ORDERS)
    finish(replay)
    queues.publish(replay)
    resend = app.resend(messages, canary=1, reason="lost", attended=True).id
    finish(resend)
    app.releases.halt(resend, reason="too fast")
    queues.publish(resend)
    assert app.plans.show(resend).delivered == 1
    assert app.preview_resend(messages).left_out == {"elsewhere": 2}
