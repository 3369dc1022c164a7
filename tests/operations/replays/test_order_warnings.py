"""Commands say when work will run out of order, or despite a cancellation."""

import re
import shlex

import pytest
from tests.support.cli_rig import run
from tests.support.endpoints_rig import KEY
from tests.support.reads_support import LEDGERS, REFUSED, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import AddressPolicy
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow

JOBS = Selection(DeadLetterFilter(handler="job"))


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    policy = AddressPolicy.build(["127.0.0.0/8"], [443])
    options = {"secret_keys": ["env:REDRIVE_SECRET_KEY"], "address_policy": policy, "endpoint_address_policy": policy}
    with replay_rig(ledger_location(request, tmp_path), **options) as rig:
        yield rig


def cli(rig, command):
    result = run(*shlex.split(command), env={"REDRIVE_LEDGER": rig.app.url, "REDRIVE_ENVIRONMENT": "test"})
    return result.out + result.err


@pytest.mark.full_except("sqlite")
def test_cancel_by_sequence_withdraws_replayed_work(rig):
    rig.dead(range(3), sequence="acct 1")
    rig.replay()
    rig.app.cancel(sequence="acct 1", reason="test")  # on PostgreSQL, the CLI does not see the rig's clock
    assert rig.drain() == []


def test_preview_warns_of_a_later_success(rig):
    rig.dead(range(3), sequence="s")
    assert "order:" not in cli(rig, "replay --handler job")
    rig.enqueue(3, sequence="s")
    assert rig.drain() == [3]
    assert "order: at least 3 " in cli(rig, "replay --handler job")
    assert rig.app.preview_recovery(handler="job").replay.order_warnings


@pytest.mark.full_except("sqlite")
def test_preview_warns_of_excluded_dead_letters(rig):
    rig.dead([0], sequence="s")
    rig.app.pause(handler="job", as_is=True, reason="bug")
    assert "will pass 1 " in rig.app.preview_recovery(handler="job").replay.order_warnings[0]


@pytest.mark.full_except("sqlite")
def test_resend_warns_only_of_sequenced_events(rig):
    rig.app.endpoints("acme").create("https://127.0.0.1/hooks")
    for sequence in (None, "s"):
        (delivery,) = rig.app.publish("paid", [0], event_id=str(sequence), tenant="acme", sequence=sequence).deliveries
        assert rig.drain()
        assert ("order:" in cli(rig, f"resend {delivery}")) == bool(sequence)


@pytest.mark.full_except("sqlite")
def test_halted_replay_names_the_way_to_keep_the_order(rig, monkeypatch):
    # The command would use PostgreSQL's clock, and ignore failures that the test's clock has dated in the future.
    monkeypatch.setattr("redrive.operations.bulk.run.ledger_now", lambda tx, estimate: rig.harness.now + 1000)
    rig.dead(range(3), sequence="s")
    replay = rig.replay()
    rig.step()
    assert rig.run(REFUSED)
    rig.step()
    rig.app.releases.halt(replay, reason="test")
    rig.enqueue(3, sequence="s")
    output = cli(rig, f"replay report {replay}")
    assert output.index("order:") < output.index("redrive resume")
    assert "1 delivery would be replayed" in cli(rig, re.search(r"again: redrive (.*) --reason", output)[1])
    rig.app.plans.create(Selection(DeadLetterFilter(redrive=replay)), reason="fixed", start=True, attended=True)
    rig.app.releases.resume(replay, reason="fixed")
    assert rig.drain() == [0, 1, 2, 3]
