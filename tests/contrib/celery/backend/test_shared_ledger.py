"""Two Celery applications on one ledger have the same built-in handlers, and each runs only its own tasks' jobs."""

import pytest
from celery import chord
from tests.support.celery_bridge_rig import BridgeRig, bridge_rig
from tests.support.reads_support import LEDGERS

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.promise("applications-separate")]


@pytest.fixture(params=LEDGERS)
def rigs(request, tmp_path):
    with (
        bridge_rig(request, tmp_path, app_options={"name": "billing"}) as billing,
        Redrive(billing.app.url, environment="test", clock=billing.app._clock, name="shop") as app,
    ):
        yield billing, BridgeRig(billing.harness, app)


def test_built_in_task_is_left_to_the_application_of_the_task_that_it_calls(rigs):
    billing, shop = rigs
    charge = billing.task(lambda amount: billing.calls.append(amount), name="charge")
    billing.work()
    result = charge.map([1, 2]).delay()
    shop.work()
    assert (billing.calls, billing.job(result).disposition) == ([], "waiting")
    billing.work(after_s=5)
    assert billing.calls == [1, 2]


def test_cancellation_is_left_to_the_application_of_its_task(rigs):
    billing, shop = rigs
    charge, errback = (
        billing.task(lambda: None, name="charge"),
        billing.task(lambda task_id: billing.calls.append(task_id), name="errback"),
    )
    billing.work()
    member = charge.s().set(countdown=600)
    member_result = member.freeze()
    chord([member], charge.si().on_error(errback.s())).delay()
    member_result.revoke()
    shop.work()
    assert billing.rows("SELECT count(*) FROM @delivery WHERE handler = 'redrive.celery.chord'") == [(0,)]
    billing.work(after_s=5)
    assert len(billing.calls) == 1
