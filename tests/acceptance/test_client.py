"""The Python client and the command line at a server's API: the same calls, records and errors as at the ledger."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

import pytest
from tests.acceptance.console_rig import BUSY, OK, Night, night

from redrive import JobSpec, Policy
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.identity import UNIQUE
from redrive.errors import Conflict, Forbidden, LedgerUnavailable, NotFound, Unauthenticated
from redrive.ledger.queries.filters import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import Count
from redrive.recovery.plans import Pacing
from redrive.recovery.preview import Selection


@pytest.fixture
def here(tmp_path: Path) -> Iterator[Night]:
    with night(tmp_path / "l.db", approve_over=2) as made:
        made.destination("hooks", "default")
        yield made


@pytest.fixture
def address(here: Night) -> Iterator[str]:
    server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


@pytest.mark.promise("client-as-library")
def test_it_does_and_tells_what_the_library_does(here: Night, address: str) -> None:
    app = here.app
    with Client(address, here.token("ada")) as far:
        for event_id, payload in (("E", {"n": 1}), (uuid4(), '{"n": 1}'), (("a", 5), b"[]")):
            made = far.publish("order.paid", payload, event_id=event_id)
            assert made.created
            again = app.publish("order.paid", payload, event_id=event_id)
            assert (again.event_id, again.created, again.deliveries) == (made.event_id, False, made.deliveries)
        assert far.publish("order.paid", {}, event_id=UNIQUE).created
        policy = Policy(max_attempts=2, max_age="1h")
        jobs = [
            JobSpec("mail", [1], key=b"k", policy=policy),
            JobSpec("mail", None, key=UNIQUE, policy=policy, delay=60),
        ]
        first, _ = far.enqueue_many(jobs, allow_unknown=True)
        assert app.enqueue_many(jobs[:1], allow_unknown=True)[0].delivery_id == first.delivery_id
        assert app.operations.policy(first.delivery_id) == policy
        with pytest.raises(Conflict, match="type or payload"):
            far.publish("order.paid", {"n": 2}, event_id="E")
        here.work(BUSY)
        far_away, near = far.operations, app.operations
        chosen = DeliveryFilter(handler="webhook")
        assert far_away.search(chosen).items == near.search(chosen).items
        one = made.deliveries[0]
        assert (far_away.show(one), far_away.attempts(one)) == (near.show(one), near.attempts(one))
        assert far_away.dead_letter_counts(DeadLetterFilter(tenant="default")) == near.dead_letter_counts(
            DeadLetterFilter(tenant="default")
        )
        assert [letter.delivery for letter in far_away.dead_letters(DeadLetterFilter(deliveries=[one])).items] == [one]
        for desk in (far_away, near):
            assert (
                desk.dead_letters(DeadLetterFilter(deliveries=[])).items,
                desk.dead_letter_counts(DeadLetterFilter(deliveries=[])),
            ) == ([], [])
        assert (far_away.due(), far_away.workers()) == (near.due(), list(near.workers()))
        assert far_away.payload(one) == near.payload(one)
        assert far.audit.list().items == app.audit.list().items
        assert far.destinations.list()[0].as_dict() == app.destinations.list()[0].as_dict()
        with pytest.raises(NotFound, match="no delivery"):
            far_away.show("dlv_00000000000000000000000000")


@pytest.mark.promise("client-as-library")
def test_two_people_bring_work_back_from_afar(here: Night, address: str) -> None:
    dead = here.publish(3, "default")
    here.work(BUSY)
    ada, ben = Client(address, here.token("ada", Role.OPERATOR)), Client(address, here.token("ben", Role.APPROVER))
    chosen = Selection(DeadLetterFilter(destination=here.ids["hooks"]))
    assert ada.plans.preview(chosen).selected == 3
    plan = ada.plans.create(chosen, reason="mended", pacing=Pacing(rate=Rate(10, 1_000_000), canary=0))
    assert plan.awaits_approval
    with pytest.raises(Forbidden):
        ada.plans.approve(plan.id, reason="fine")
    ben.plans.approve(plan.id, reason="fine", digest=plan.digest)
    ada.releases.start(plan.id)
    assert ada.releases.halt_all(reason="wait") == [plan.id]
    assert ada.releases.resume(plan.id, reason="go on", rate=Rate(5, 1_000_000)).pace == Rate(5, 1_000_000)
    here.release(OK)
    done = ada.releases.watch(plan.id, stop=threading.Event(), wait_s=5, seen=lambda view: None)
    assert (done.state, done.delivered, done.approver) == ("done", 3, "ben")
    ada.operations.pausing.pause(Gate(GateKind.DESTINATION, "hooks"), reason="moving", for_us=60_000_000)
    assert [pause.reason for pause in ben.operations.pausing.active_pauses().pauses] == ["moving"]
    assert ben.operations.pausing.in_doubt(Gate(GateKind.DESTINATION, "hooks"), paused=True) == Count(0)
    assert here.app.operations.show(dead[0]).disposition == "delivered"
    ada.close()
    ben.close()


@pytest.mark.promise("redrive-by-people", "api-recovery")
def test_a_program_brings_nothing_back_twice_that_nobody_has_mended(here: Night, address: str) -> None:
    here.publish(1, "default")
    here.work(BUSY)
    chosen = Selection(DeadLetterFilter(destination=here.ids["hooks"]))
    with Client(address, here.token("ada", Role.OPERATOR)) as ada:
        ada.plans.create(chosen, reason="perhaps now", start=True)
        here.release(BUSY)
        with pytest.raises(Conflict, match="1 of these"):
            ada.plans.create(chosen, reason="perhaps now", start=True)
        plan = ada.plans.create(chosen, reason="perhaps now")
        with pytest.raises(Conflict, match=r"no evidence.* hooks "):
            ada.releases.start(plan.id)
        assert ada.releases.start(plan.id, attended=True).state == "releasing"


@pytest.mark.promise("client-as-library")
def test_nothing_is_planned_or_closed_but_what_was_looked_at(here: Night, address: str) -> None:
    """Also by a token for one tenant, and where as many are dead as before."""
    here.destination("portal", "acme")
    chosen = Selection(DeadLetterFilter(tenant="acme"))
    with Client(address, here.token("ada", Role.OPERATOR, ["acme"])) as ada:

        def one_dies() -> str:
            (delivery,) = here.publish(1, "acme")
            here.work(BUSY)
            return delivery

        first = one_dies()
        plan, letters = ada.plans.preview(chosen), ada.dead_letters.preview(chosen)
        assert (plan.selected, letters.count) == (1, 1)
        here.app.plans.create(chosen, reason="mended", start=True)
        here.release(BUSY)
        with pytest.raises(Conflict, match="selection has changed"):
            ada.plans.create(chosen, reason="mended", seen=plan)  # it has died again, and nobody has looked at that
        here.app.dead_letters.discard(Selection(deliveries=(first,)), reason="a test")
        one_dies()
        with pytest.raises(Conflict, match="selection has changed"):
            ada.plans.create(chosen, reason="mended", seen=plan)
        with pytest.raises(Conflict, match="selection has changed"):
            ada.dead_letters.discard(chosen, reason="a test", seen=letters)
        assert ada.dead_letters.discard(chosen, reason="a test", seen=ada.dead_letters.preview(chosen)) == 1


@pytest.mark.promise("client-as-library")
def test_a_destinations_name_is_of_the_tokens_own_tenant(here: Night, address: str) -> None:
    here.destination("hooks", "acme")
    portal = here.destination("portal", "acme")
    with Client(address, here.token("ada", Role.OPERATOR, ["acme"])) as own, Client(address, here.token("root")) as far:
        assert own.destinations.get("hooks").tenant == "acme"
        assert own.destinations.disable("portal", reason="moving") == 0
        assert far.destinations.get("hooks").tenant == "default"
        with pytest.raises(NotFound, match=r"'default'.* no destination 'portal'"):
            far.destinations.enable("portal")
        assert not far.destinations.get("portal", tenant="acme").enabled
        changed = replace(far.destinations.get(portal).settings, event_types=("order.*",))
        assert far.destinations.update(portal, changed).settings.event_types == ("order.*",)
    assert here.app.destinations.get(portal).settings.url == "https://example.com/hooks", (
        "a path that is not told stays"
    )


def test_it_waits_for_a_server_and_says_who_is_not_there(here: Night) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
    far = Client(f"http://127.0.0.1:{port}", here.token("ada"), patience_s=0)
    with pytest.raises(LedgerUnavailable, match="cannot be reached"):
        far.publish("order.paid", {}, event_id="E")
    patient = Client(f"http://127.0.0.1:{port}", here.token("ada"), patience_s=20)
    with ThreadPoolExecutor(1) as aside:
        made = aside.submit(patient.publish, "order.paid", {}, event_id="E")
        time.sleep(0.1)
        server = AsgiServer(Api(here.app), "127.0.0.1", port, only=True)
        try:
            assert made.result(20).created
            with pytest.raises(Unauthenticated), Client(server.address, "redrive_x") as nobody:
                nobody.operations.due()
        finally:
            patient.close()
            server.close()


@pytest.mark.promise("api-at-once")
def test_two_hundred_clients_at_once_are_all_answered(here: Night, address: str) -> None:
    token, start = here.token("ada"), threading.Barrier(200)

    def publish(number: int) -> bool:
        start.wait(30)
        with Client(address, token) as far:
            return far.publish("order.paid", {"n": number}, event_id=number).created

    with ThreadPoolExecutor(200) as all_at_once:
        assert all(all_at_once.map(publish, range(200)))
