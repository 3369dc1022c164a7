"""``cancel`` and its preview behave alike in the library and the client."""

import pytest
from tests.support.bulk_rig import address as address
from tests.support.bulk_rig import testbed as testbed
from tests.support.console_rig import BUSY, INVALID, SECOND

from redrive import Conflict, InvalidInput, Permanent, Redrive
from redrive.client import Client
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow
WHY = {"reason": "withdrawn"}


@pytest.fixture(params=["library", "client"])
def backend(request, testbed, address):
    with Client(address, testbed.token("ann")) as client:
        yield testbed.app if request.param == "library" else client


def test_finished_delivery_is_a_conflict_by_itself_and_skipped_in_a_list(testbed, backend):
    (dead,) = testbed.publish()
    testbed.work(INVALID)
    for delivery in (dead, *testbed.publish()):
        assert backend.cancel(delivery, **WHY).cancelled == 1
        with pytest.raises(Conflict):
            backend.cancel(delivery, **WHY)
        assert backend.cancel([delivery], **WHY).skipped == {"finished": 1}


def test_dead_letters_created_after_the_preview_stay_open(testbed, backend):
    testbed.publish(2)
    testbed.work(INVALID)
    preview = backend.preview_cancellation(tenant="acme", dead=True)
    testbed.desk.pass_time(SECOND)
    later = testbed.publish()
    testbed.work(INVALID)
    with pytest.raises(InvalidInput):
        backend.cancel(tenant="acme", seen=preview, **WHY)
    assert backend.cancel(tenant="acme", dead=True, seen=preview, **WHY).cancelled == preview.count == 2
    assert [letter.delivery for letter in testbed.app.operations.dead_letters().items] == later


def test_due_leaves_the_deliveries_in_backoff(testbed, backend):
    (in_backoff,) = testbed.publish()
    testbed.work(BUSY)
    (due,) = testbed.publish()
    assert backend.cancel(destination="crm", due=True, **WHY).summary.sample == (due,)
    assert backend.show(in_backoff).disposition == "waiting"


def test_only_a_jobs_own_handle_closes_its_dead_letter_without_approval(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/shop.db", recovery={"approve_discard_over": 0}) as app:
        app.init()

        @app.task(name="charge")
        def charge(order: int) -> None:
            raise Permanent("declined")

        own, approved = charge.enqueue(1), charge.enqueue(2)
        app.run(burst=True)
        assert own.cancel()
        with pytest.raises(Conflict) as refusal:
            app.cancel(approved.delivery_id, actor="ann", **WHY)
        assert f"approve-discard {approved.delivery_id}" in refusal.value.hint
        app.dead_letters.approve_discard(Selection(deliveries=(approved.delivery_id,)), actor="bob", **WHY)
        assert app.cancel(approved.delivery_id, actor="ann", **WHY).cancelled == 1


def test_filter_reports_the_matching_events_that_a_resend_has_yet_to_send(testbed, backend):
    delivered = testbed.publish(3)
    testbed.work()
    resend = backend.resend(delivered, reason="lost")
    report = backend.cancel(tenant="acme", **WHY)
    assert (report.cancelled, report.skipped, report.summary.resends) == (0, {"unsent": 3}, {resend.id: 3})
    assert resend.id in report.summary.skips()[0][1]
    for filters, count in (
        ({"event_id": f"E-{testbed.events}"}, 1),
        ({"destination": "crm", "handler": "webhook"}, 3),
        ({"event_type": "lease.ended"}, 0),
        ({"status": 503}, 0),
    ):
        assert backend.preview_cancellation(**filters).summary.skipped.get("unsent", 0) == count
    backend.cancel(resend.id, **WHY)
    assert backend.cancel(tenant="acme", **WHY).skipped == {}
