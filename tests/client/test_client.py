"""The Python client and the command line at a server's API: the same calls, records and errors as at the ledger."""

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from uuid import uuid4

import pytest
from tests.support.console_rig import BUSY, OK, ConsoleRig, console_rig
from tests.support.policies import UNUSUAL, full_policy
from tests.support.waiting import DEADLINE_S

from redrive import InvalidInput, JobSpec, Policy, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.identity import UNIQUE
from redrive.domain.limits import Rate
from redrive.domain.policy import JOBS, policy_table
from redrive.errors import Conflict, Forbidden, LedgerUnavailable, NotFound, Unauthenticated
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import Count
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing import Sandbox


@pytest.fixture
def testbed(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "l.db", approve_over=2) as rig:
        rig.destination("hooks", "default")
        yield rig


@pytest.fixture
def address(testbed: ConsoleRig) -> Iterator[str]:
    server = AsgiServer(Api(testbed.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


@pytest.mark.slow
@pytest.mark.promise("client-as-library")
def test_client_returns_the_same_results_as_the_library(testbed: ConsoleRig, address: str) -> None:
    app = testbed.app
    with Client(address, testbed.token("ada")) as client:
        for event_id, payload in (("E", {"n": 1}), (uuid4(), '{"n": 1}'), (("a", 5), b"[]")):
            publication = client.publish("order.paid", payload, event_id=event_id)
            assert publication.created
            duplicate = app.publish("order.paid", payload, event_id=event_id)
            assert (duplicate.event_id, duplicate.created, duplicate.deliveries) == (
                publication.event_id,
                False,
                publication.deliveries,
            )
        assert client.publish("order.paid", {}, event_id=UNIQUE).created
        policy = full_policy(max_attempts=2, max_age="1h")
        jobs = [
            JobSpec("mail", [1], key=b"k", policy=policy),
            JobSpec("mail", None, key=UNIQUE, policy=policy, delay=60),
        ]
        first, _ = client.enqueue_many(jobs, allow_unknown=True)
        assert app.enqueue_many(jobs[:1], allow_unknown=True)[0].delivery_id == first.delivery_id
        assert app.operations.policy(first.delivery_id) == policy
        with pytest.raises(Conflict, match="already published"):
            client.publish("order.paid", {"n": 2}, event_id="E")
        testbed.work(BUSY)
        remote_ops, local_ops = client.operations, app.operations
        webhooks = DeliveryFilter(handler="webhook")
        assert remote_ops.search(webhooks).items == local_ops.search(webhooks).items
        delivery_id = publication.deliveries[0]
        assert (remote_ops.show(delivery_id), remote_ops.attempts(delivery_id)) == (
            local_ops.show(delivery_id),
            local_ops.attempts(delivery_id),
        )
        assert remote_ops.dead_letter_counts(DeadLetterFilter(tenant="default")) == local_ops.dead_letter_counts(
            DeadLetterFilter(tenant="default")
        )
        assert [
            dead_letter.delivery
            for dead_letter in remote_ops.dead_letters(DeadLetterFilter(deliveries=[delivery_id])).items
        ] == [delivery_id]
        for operations in (remote_ops, local_ops):
            assert (
                operations.dead_letters(DeadLetterFilter(deliveries=[])).items,
                operations.dead_letter_counts(DeadLetterFilter(deliveries=[])),
            ) == ([], [])
        assert (remote_ops.due(), remote_ops.workers()) == (local_ops.due(), list(local_ops.workers()))
        assert remote_ops.payload(delivery_id) == local_ops.payload(delivery_id)
        assert client.audit.list().items == app.audit.list().items
        assert client.destinations.list()[0].as_dict() == app.destinations.list()[0].as_dict()
        with pytest.raises(NotFound, match="no delivery"):
            remote_ops.show("dlv_00000000000000000000000000")


@pytest.mark.slow
@pytest.mark.promise("client-as-library")
def test_replay_is_planned_and_approved_through_the_client(testbed: ConsoleRig, address: str) -> None:
    dead = testbed.publish(3, "default")
    testbed.work(BUSY)
    ada, ben = (
        Client(address, testbed.token("ada", Role.OPERATOR)),
        Client(address, testbed.token("ben", Role.APPROVER)),
    )
    selection = Selection(DeadLetterFilter(destination=testbed.ids["hooks"]))
    assert ada.plans.preview(selection).selected == 3
    plan = ada.plans.create(selection, reason="mended", pacing=Pacing(rate=Rate(10, per_us=1_000_000), canary=0))
    assert plan.awaits_approval
    with pytest.raises(Forbidden):
        ada.plans.approve(plan.id, reason="fine")
    ben.plans.approve(plan.id, reason="fine", digest=plan.digest)
    ada.releases.start(plan.id)
    assert ada.releases.halt_all(reason="wait") == [plan.id]
    assert ada.releases.resume(plan.id, reason="go on", rate=Rate(5, per_us=1_000_000)).pace == Rate(
        5, per_us=1_000_000
    )
    testbed.release(OK)
    replay = ada.releases.watch(plan.id, stop=threading.Event(), wait_s=5, seen=lambda view: None)
    assert (replay.state, replay.delivered, replay.approver) == ("done", 3, "ben")
    ada.pause(destination="hooks", reason="moving", duration="1m")
    assert [pause.reason for pause in ben.list_pauses()] == ["moving"]
    assert ben.preview_resume(destination="hooks").in_doubt == Count(0)
    assert testbed.app.operations.show(dead[0]).disposition == "delivered"
    ada.close()
    ben.close()


@pytest.mark.promise("redrive-by-people", "api-recovery")
def test_client_refuses_an_unattended_second_replay_without_evidence_of_a_fix(
    testbed: ConsoleRig, address: str
) -> None:
    testbed.publish(1, "default")
    testbed.work(BUSY)
    selection = Selection(DeadLetterFilter(destination=testbed.ids["hooks"]))
    with Client(address, testbed.token("ada", Role.OPERATOR)) as ada:
        ada.plans.create(selection, reason="perhaps now", start=True)
        testbed.release(BUSY)
        with pytest.raises(Conflict, match="1 of these"):
            ada.plans.create(selection, reason="perhaps now", start=True)
        plan = ada.plans.create(selection, reason="perhaps now")
        with pytest.raises(Conflict, match=r"no evidence.* hooks "):
            ada.releases.start(plan.id)
        assert ada.releases.start(plan.id, attended=True).state == "releasing"


@pytest.mark.slow
@pytest.mark.promise("client-as-library")
def test_replay_and_discard_are_rejected_if_the_selection_changed_since_the_preview(
    testbed: ConsoleRig, address: str
) -> None:
    """Also by a token for one tenant, and where as many are dead as before."""
    testbed.destination("portal", "acme")
    selection = Selection(DeadLetterFilter(tenant="acme"))
    with Client(address, testbed.token("ada", Role.OPERATOR, ["acme"])) as ada:

        def make_dead_letter() -> str:
            (delivery,) = testbed.publish(1, "acme")
            testbed.work(BUSY)
            return delivery

        first = make_dead_letter()
        plan, discard_preview = ada.plans.preview(selection), ada.preview_cancellation(tenant="acme", dead=True)
        assert (plan.selected, discard_preview.count) == (1, 1)
        testbed.app.plans.create(selection, reason="mended", start=True)
        testbed.release(BUSY)
        with pytest.raises(Conflict, match="selection has changed"):
            ada.plans.create(selection, reason="mended", seen=plan)  # it has died again, and nobody has looked at that
        testbed.app.cancel([first], dead=True, reason="a test")
        make_dead_letter()
        with pytest.raises(Conflict, match="selection has changed"):
            ada.plans.create(selection, reason="mended", seen=plan)
        with pytest.raises(Conflict, match="selection has changed"):
            ada.cancel(tenant="acme", dead=True, reason="a test", seen=discard_preview)
        assert (
            ada.cancel(
                tenant="acme", dead=True, reason="a test", seen=ada.preview_cancellation(tenant="acme", dead=True)
            ).cancelled
            == 1
        )


@pytest.mark.promise("client-as-library")
def test_destination_name_resolves_in_the_tokens_tenant(testbed: ConsoleRig, address: str) -> None:
    testbed.destination("hooks", "acme")
    portal = testbed.destination("portal", "acme")
    with (
        Client(address, testbed.token("ada", Role.OPERATOR, ["acme"])) as tenant_client,
        Client(address, testbed.token("root")) as admin_client,
    ):
        assert tenant_client.destinations.get("hooks").tenant == "acme"
        assert tenant_client.destinations.disable("portal", reason="moving") == 0
        assert admin_client.destinations.get("hooks").tenant == "default"
        with pytest.raises(NotFound, match=r"'default'.* no destination 'portal'"):
            admin_client.destinations.enable("portal")
        assert not admin_client.destinations.get("portal", tenant="acme").enabled
        changed = replace(admin_client.destinations.get(portal).settings, event_types=("order.*",))
        assert admin_client.destinations.update(portal, changed).settings.event_types == ("order.*",)
    assert testbed.app.destinations.get(portal).settings.url == "https://example.com/hooks", (
        "a path that is not told stays"
    )


def test_client_retries_until_the_server_is_reachable(testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch) -> None:
    backing_off, listening = threading.Event(), threading.Event()

    def back_off(seconds: float) -> None:
        backing_off.set()
        assert listening.wait(60)

    monkeypatch.setattr("redrive.client.http.time", SimpleNamespace(monotonic=time.monotonic, sleep=back_off))
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    client = Client(f"http://127.0.0.1:{port}", testbed.token("ada"), patience_s=0)
    with pytest.raises(LedgerUnavailable, match="cannot be reached"):
        client.publish("order.paid", {}, event_id="E")
    retrying_client = Client(f"http://127.0.0.1:{port}", testbed.token("ada"), patience_s=20)
    with ThreadPoolExecutor(1) as executor:
        future = executor.submit(retrying_client.publish, "order.paid", {}, event_id="E")
        assert backing_off.wait(60)
        server = AsgiServer(Api(testbed.app), "127.0.0.1", port, only=True)
        listening.set()
        try:
            assert future.result(DEADLINE_S).created
            with pytest.raises(Unauthenticated), Client(server.address, "redrive_x") as unauthenticated:
                unauthenticated.operations.due()
        finally:
            retrying_client.close()
            server.close()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("api-at-once")
def test_two_hundred_concurrent_clients_all_succeed(testbed: ConsoleRig, address: str) -> None:
    token, start = testbed.token("ada"), threading.Barrier(200)

    def publish(number: int) -> bool:
        start.wait(DEADLINE_S)
        with Client(address, token) as client:
            return client.publish("order.paid", {"n": number}, event_id=number).created

    with ThreadPoolExecutor(200) as pool:
        assert all(pool.map(publish, range(200)))


@pytest.mark.promise("policy-overlay")
def test_policy_of_a_call_changes_only_the_fields_that_it_sets(testbed: ConsoleRig, address: str) -> None:
    app = testbed.app
    app.handler("pay", policy=UNUSUAL)(lambda context, payload: None)
    with Client(address, testbed.token("ada")) as client:
        for name, value in policy_table(JOBS).items():
            job = client.enqueue("pay", policy=Policy(**{name: value}))
            assert app.operations.policy(job.delivery_id) == replace(UNUSUAL, **{name: value})


@pytest.mark.slow
def test_client_in_a_tenants_job_follows_the_librarys_rules(testbed: ConsoleRig, address: str) -> None:
    testbed.app.handler("child")(lambda ctx, payload: None)
    with Client(address, testbed.token("ada")) as client, Sandbox(Redrive()) as sandbox:

        @sandbox.app.handler("parent")
        def parent(ctx: object, payload: None) -> None:
            client.enqueue("child")
            client.batch([JobSpec("child")])
            with pytest.raises(InvalidInput):
                client.publish("order.paid", {})
            with pytest.raises(InvalidInput):
                client.tenant_schedules.set("digest", "child", every="1d")

        sandbox.app.enqueue("parent", tenant="acme")
        sandbox.drain()
    assert [view.tenant for view in testbed.app.operations.search(DeliveryFilter()).items] == ["acme"] * 2


@pytest.mark.slow
def test_state_of_a_clients_job_is_current(testbed: ConsoleRig, address: str) -> None:
    testbed.app.handler("mail")(lambda ctx, payload: None)
    with Client(address, testbed.token("ada")) as client:
        job = client.enqueue("mail")
        assert job.state == "waiting"
        testbed.app.cancel(job.id, reason="not needed")
        assert (job.state, job.state_at_enqueue) == ("cancelled", "waiting")
