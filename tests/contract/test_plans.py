"""What a plan goes by besides the dead letters themselves: proof that something has changed, and what receivers do."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import LEDGERS, POLICY, REFUSED, SEEN, UNSURE, Desk, opened, place
from tests.contract.redrive_support import FAST, bury, of, printed, released, stepped

from redrive import DestinationSettings, Redrive
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import HOUR, SECOND
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.insight.why import Insight
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.access import sees_redrive
from redrive.recovery.plans import PlanDiff, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases
from redrive.webhooks.probe import TESTED


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.fixture
def app(desk: Desk) -> Iterator[Redrive]:
    desk._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    with contextlib.closing(Redrive(desk.url, environment="test", clock=desk.clock)) as made:
        yield made


def probed(desk: Desk, *, ok: bool) -> None:
    """As a test of the destination leaves it."""
    desk.pass_time(SECOND)
    told = f'{{"ok": {str(ok).lower()}}}'
    desk.ledger.transact_sync(lambda tx, now: append_audit(tx, now, "ann", TESTED, "billing", None, None, told))


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_a_changed_destination_is_proof_until_a_test_of_it_fails(desk: Desk, app: Redrive) -> None:
    desk.attempt(REFUSED, desk.publish("a", ["billing"])[0])
    desk.change("UPDATE @destination SET settings = ?", DestinationSettings("https://example.com/").to_json())
    plans = Plans(desk.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))

    def refused() -> None:
        with pytest.raises(Conflict, match="no evidence that billing"):
            plans.create(Selection(), reason="mended", pacing=FAST)

    refused()
    probed(desk, ok=False)
    refused()
    desk.pass_time(SECOND)
    app.destinations.update("billing", DestinationSettings("https://example.com/v2"), tenant="acme")
    assert [(one.name, one.ok) for one in plans.preview(Selection()).evidence] == [("changed", True), ("tested", False)]
    probed(desk, ok=False)
    refused()
    probed(desk, ok=True)
    assert plans.create(Selection(), reason="mended", pacing=FAST).selected == 1


@pytest.mark.promise("redrive-by-people")
def test_a_plans_own_deaths_say_since_when_something_must_have_changed(desk: Desk, app: Redrive) -> None:
    """What has died since is not looked at: there may be a million of it."""
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    for key in ("a", "b"):
        desk.attempt(REFUSED, desk.publish(key, ["billing"])[0])
    released(desk)
    for _ in range(2):
        desk.attempt(REFUSED)
    plan = plans.create(Selection(), reason="mended", pacing=replace(FAST, canary=1))
    same = "no evidence that billing has changed since"
    with pytest.raises(Conflict, match=same):
        releases.start(plan.id)
    probed(desk, ok=True)
    desk.attempt(REFUSED, desk.publish("c", ["billing"])[0])
    releases.start(plan.id)
    stepped(desk, plan)
    desk.attempt(REFUSED)
    assert stepped(desk, plan).state is ReplayState.HALTED
    with pytest.raises(Conflict, match=same):
        releases.resume(plan.id, reason="perhaps now")
    probed(desk, ok=True)
    assert releases.resume(plan.id, reason="mended now").state is ReplayState.RELEASING


@pytest.mark.promise("api-tenants", "console-tenants")
def test_the_digest_of_a_plan_is_of_what_whoever_sees_it_knows(desk: Desk) -> None:
    """Numbers of dead letters count up over everybody's work, and a digest of them can be guessed."""
    dead = bury(desk, "a", "b")
    digest = Plans(desk.ledger).preview(Selection(deliveries=dead)).digest
    assert digest == hashlib.sha256(",".join(f"{one}.0" for one in reversed(dead)).encode()).hexdigest()


@pytest.mark.promise("replay-leaves-out")
def test_a_plan_says_whose_receiver_recognises_repeats(desk: Desk) -> None:
    once = replace(POLICY, max_attempts=1)
    for key in ("a", "b"):
        for _ in desk.publish(key, ["billing", "shipping"], policy=once):
            desk.attempt(UNSURE)
    desk.attempt(SEEN, desk.publish("c", ["billing"])[0])
    found = {group.destination: group for group in Plans(desk.ledger).preview(Selection()).groups}
    assert {name: (group.again, group.in_doubt, group.recognised) for name, group in found.items()} == {
        "billing": (2, 2, True),
        "shipping": (2, 2, False),
    }


@pytest.mark.promise("replay-leaves-out")
@pytest.mark.full_except("sqlite")
def test_who_is_at_another_url_since_recognises_nothing_of_what_went_out_before(desk: Desk, app: Redrive) -> None:
    desk.attempt(SEEN, desk.publish("a", ["billing"])[0])
    desk.attempt(UNSURE, desk.publish("b", ["billing"], policy=replace(POLICY, max_attempts=1))[0])
    there = DestinationSettings("https://example.com/")
    desk.change("UPDATE @destination SET settings = ?", there.to_json())

    def recognised(**changes: Any) -> bool:
        desk.pass_time(SECOND)
        app.destinations.update("billing", replace(there, **changes), tenant="acme")
        (group,) = Plans(desk.ledger).preview(Selection()).groups
        return group.recognised

    assert recognised(excerpt=100)
    assert not recognised(excerpt=100, url="https://example.com/v2")
    desk.change("UPDATE @dead_letter SET state = 'discarded'")
    for key, outcome, knows in (("c", UNSURE, False), ("d", SEEN, True)):
        desk.attempt(outcome, desk.publish(key, ["billing"], policy=replace(POLICY, max_attempts=1))[0])
        (group,) = Plans(desk.ledger).preview(Selection()).groups
        assert group.recognised is knows, "by who is there now"


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_one_tenants_change_is_no_proof_for_another(desk: Desk, app: Redrive) -> None:
    """Though both call their destination the same."""
    there = DestinationSettings("https://example.com/")
    for tenant in ("acme", "zoe"):
        shop = app.destinations.add("shop", there, tenant=tenant).destination_id
        bury(desk, tenant, handler="webhook", destination=shop, tenant=tenant)
    desk.pass_time(SECOND)
    app.destinations.update("shop", replace(there, url="https://example.com/v2"), tenant="acme")
    plans = Plans(desk.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    assert plans.preview(Selection()).without_change(restart_counts=True) == ["shop of tenant zoe"]
    with pytest.raises(Conflict, match=r"no evidence.* shop .*tenant zoe"):
        plans.create(Selection(), reason="mended", pacing=FAST)
    assert plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", pacing=FAST).selected == 1


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_a_change_is_proof_though_another_destination_has_failed_since(desk: Desk, app: Redrive) -> None:
    there = DestinationSettings("https://example.com/")
    mended, failing = (app.destinations.add(name, there, tenant="acme") for name in ("mended", "failing"))
    bury(desk, "a", handler="webhook", destination=mended.destination_id)
    desk.pass_time(SECOND)
    app.destinations.update("mended", replace(there, url="https://example.com/v2"), tenant="acme")
    desk.pass_time(SECOND)
    bury(desk, "b", handler="webhook", destination=failing.destination_id)
    assert Plans(desk.ledger).preview(Selection()).without_change(restart_counts=True) == ["failing"]


def test_what_has_changed_is_told_of_a_plan_of_named_deliveries_too(desk: Desk) -> None:
    one, two, _ = bury(desk, "a", "b", "c")
    plans = Plans(desk.ledger)
    plan = plans.create(of(one, two), reason="mended", pacing=FAST)
    assert plans.diff(plan.id) == PlanDiff({}, {}, 0)
    Pausing(desk.ledger).pause(Gate(GateKind.HANDLER, "job"), reason="moving")
    assert plans.diff(plan.id).left_out == {"paused": 2}
    desk.change("UPDATE @dead_letter SET state = 'discarded'")
    assert plans.diff(plan.id) == PlanDiff({"closed": 2}, {}, 0)


@pytest.mark.promise("api-tenants")
def test_a_plan_that_was_never_made_to_its_end_is_nobodys(desk: Desk) -> None:
    bury(desk, "a")
    plans, zac = Plans(desk.ledger), Actor("zac", Role.OPERATOR, tenants=frozenset({"zoe"}))
    abandoned = to_text("rdr", bytes(16))
    begun = (abandoned, desk.now, desk.now + HOUR, "ann", "mended", "{}", 3, 0, 5, "10/s", 100_000_000, 0)
    desk.ledger.transact_sync(lambda tx, now: tx.rows(sql("redrive_insert"), begun))  # then its process was killed
    desk.pass_time(2 * HOUR)
    view = plans.create(Selection(), reason="mended")
    assert ([one.id for one in plans.list()], plans.list(actor=zac)) == ([view.id], [])
    with pytest.raises(NotFound, match="replay rdr_"):
        plans.show(abandoned)
    assert not sees_redrive(zac, replace(view, shown={}))


@pytest.mark.promise("replay-leaves-out")
def test_what_was_cancelled_is_left_out(desk: Desk) -> None:
    cancelled = printed(desk.enqueue("a").delivery_id)
    Operations(desk.ledger).cancel(cancelled, reason="not wanted")
    (dead,) = bury(desk, "b")
    found = Plans(desk.ledger).preview(of(cancelled, dead))
    assert (found.selected, found.left_out) == (1, {"closed": 1})
    plan = Plans(desk.ledger).create(of(cancelled, dead), reason="mended", pacing=FAST, start=True)
    assert plan.selected == 1
    assert Insight(desk.ledger).why(dead).text.endswith(f"{plan.id}, which is running")


def test_a_selection_of_no_deliveries_is_refused_and_not_one_of_all() -> None:
    with pytest.raises(InvalidInput, match="empty"):
        Selection(deliveries=())
    everything = Selection(doubts_settled=True)
    assert replace(everything, generations=4) == Selection(doubts_settled=True, generations=4)
