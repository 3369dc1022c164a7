"""The limit on the new retry budgets that jobs and hooks can give to the same work."""

import asyncio
from contextlib import suppress

import pytest
from tests.support.endpoints_rig import CUSTOMER

from redrive import UNIQUE, Conflict, Permanent
from redrive.operations.replays.preview import Selection

pytestmark = [pytest.mark.slow, pytest.mark.promise("renewals-bounded")]


def in_job(saas, function):
    """Call a function in a job, ignoring a refusal, and run the work that it starts."""
    if "nightly" not in saas.app._handlers:
        saas.calls = []

        @saas.app.handler("nightly")
        def nightly(ctx, payload):
            with suppress(Conflict):
                saas.calls.pop()()

    saas.calls.append(function)
    saas.app.enqueue("nightly", {}, key=UNIQUE)
    saas.work(1)
    assert not saas.calls


def poison_job(saas):
    """Enqueue a job that always fails, and return the payloads of its runs."""
    runs = []

    @saas.app.handler("poison")
    async def poison(ctx, payload):
        runs.append(payload)
        raise Permanent

    saas.app.enqueue("poison", {"a": 1, "b": 2}, key="order")
    return runs


def open_id(saas):
    (dead_letter,) = saas.app.operations.dead_letters().items
    return dead_letter.delivery


def replay(saas):
    saas.app.recover((open_id(saas),), reason="fixed", attended=True)
    for running in saas.app.releases.list_running():
        saas.clock.advance(1)
        saas.app.releases._step(running.id)
        saas.work(1)
        saas.app.releases._step(running.id)


@pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])
@pytest.mark.full_except("sqlite-sync", "sqlite-async")
def test_dead_letter_hook_corrects_an_unchanged_payload_three_times(saas, is_async):
    runs, refusals = poison_job(saas), []

    def correct(dead_letter):
        try:
            if len(runs) < 10:
                saas.app.correct(dead_letter.delivery, {"b": 2, "a": 1}, reason="again")
        except Conflict as error:
            refusals.append(error)

    async def correct_async(dead_letter):
        await asyncio.to_thread(correct, dead_letter)

    saas.app.hooks.on_dead_letter(correct_async if is_async else correct)
    saas.work()
    assert (len(runs), len(refusals), len(saas.app.operations.search().items)) == (4, 1, 4)


@pytest.mark.full_except("sqlite")
def test_replays_and_unchanged_corrections_share_one_count(saas):
    runs = poison_job(saas)

    def correct(payload=None):
        saas.app.correct(open_id(saas), payload or runs[-1], reason="again")

    def preview():
        return saas.app.plans.preview(Selection(deliveries=(open_id(saas),)))

    saas.work()
    replay(saas)
    in_job(saas, correct)
    assert (preview().returning, preview().last_replay) == (1, 1)
    replay(saas)
    in_job(saas, correct)
    assert (len(runs), preview().left_out) == (4, {"generations_spent": 1})
    correct()  # a person
    saas.work(1)
    in_job(saas, correct)
    assert len(runs) == 5
    in_job(saas, lambda: correct({"a": 3}))
    assert (len(runs), preview().selected, preview().returning) == (6, 1, 0)


@pytest.mark.parametrize("call", ["recover", "resume", "resend", "correct", "mixed"])
@pytest.mark.full_except("sqlite-recover", "sqlite-resume", "sqlite-resend", "postgres-mixed")
def test_job_sends_a_failed_event_three_times_and_then_needs_a_person_or_evidence(saas, call):
    saas.configure(policy={"max_attempts": 1}, recover_limit="100/h")
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    saas.hooks.answers |= {"/acme": 422, "/moved": 422}
    saas.publish()
    saas.work()
    calls = {
        "recover": lambda: saas.acme.recover(endpoint, since="1h"),
        "correct": lambda: saas.app.correct(open_id(saas), b'{ "order": 1 }', reason="again"),
        "resume": lambda: saas.acme.resume(endpoint),
        "resend": lambda: saas.acme.resend(open_id(saas)),
    }
    for renew in calls.values() if call == "mixed" else [calls[call]] * 4:
        in_job(saas, renew)
    assert len(saas.received()) == 4
    for actor in (CUSTOMER, "library"):  # the portal, and the application's own web request
        assert saas.acme.recover(endpoint, since="1h", actor=actor).replayed == 1
        saas.work(1)
    saas.clock.advance(1)
    saas.acme.update(endpoint, url=saas.hooks.url("/moved"))
    for _ in range(2):
        in_job(saas, renew)
    assert (len(saas.received("/acme")), len(saas.received("/moved"))) == (6, 1)
