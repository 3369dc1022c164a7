"""What a plan goes by besides the dead letters themselves: proof that something has changed, and what receivers do."""

import contextlib
import hashlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.ledger_verbs import LedgerVerbs
from tests.support.reads_support import LEDGERS, POLICY, REFUSED, SEEN, UNSURE, LedgerHarness, ledger_location, opened
from tests.support.replay_support import (
    FAST,
    create_dead_letters,
    delivery_id_text,
    selection_of,
    start_replay,
    step_replay,
)

from redrive import DestinationSettings, Redrive
from redrive.access.lookup import can_view_replay
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import HOUR, SECOND, Microseconds
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.health.why import Insight
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.plans import PlanDiff, Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.webhooks.probe import TESTED


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    harness._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    with contextlib.closing(Redrive(harness.url, environment="test", clock=harness.clock)) as application:
        yield application


def record_destination_test(harness: LedgerHarness, *, ok: bool) -> None:
    """As a test of the destination leaves it."""
    harness.pass_time(SECOND)
    details = f'{{"ok": {str(ok).lower()}}}'
    harness.ledger.transact_sync(lambda tx, now: append_audit(tx, now, "ann", TESTED, "billing", None, None, details))


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_replay_requiring_evidence_of_a_fix_accepts_a_url_change_unless_a_later_test_webhook_fails(
    harness: LedgerHarness, app: Redrive
) -> None:
    harness.attempt(REFUSED, harness.publish("a", ["billing"])[0])
    harness.change("UPDATE @destination SET settings = ?", DestinationSettings("https://example.com/")._to_json())
    plans = Plans(harness.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))

    def assert_refused() -> None:
        with pytest.raises(Conflict, match="no evidence that billing"):
            plans.create(Selection(), reason="mended", pacing=FAST)

    assert_refused()
    record_destination_test(harness, ok=False)
    assert_refused()
    harness.pass_time(SECOND)
    app.destinations.update("billing", DestinationSettings("https://example.com/v2"), tenant="acme")
    assert [(evidence.name, evidence.ok) for evidence in plans.preview(Selection()).evidence] == [
        ("changed", True),
        ("tested", False),
    ]
    record_destination_test(harness, ok=False)
    assert_refused()
    record_destination_test(harness, ok=True)
    assert plans.create(Selection(), reason="mended", pacing=FAST).selected == 1


@pytest.mark.slow
@pytest.mark.promise("redrive-by-people")
def test_resuming_a_halted_replay_requires_a_successful_test_webhook_after_its_failures(
    harness: LedgerHarness, app: Redrive
) -> None:
    """What has died since is not looked at: there may be a million of it."""
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    for key in ("a", "b"):
        harness.attempt(REFUSED, harness.publish(key, ["billing"])[0])
    start_replay(harness)
    for _ in range(2):
        harness.attempt(REFUSED)
    plan = plans.create(Selection(), reason="mended", pacing=replace(FAST, canary=1))
    no_evidence = "no evidence that billing has changed since"
    with pytest.raises(Conflict, match=no_evidence):
        releases.start(plan.id)
    record_destination_test(harness, ok=True)
    harness.attempt(REFUSED, harness.publish("c", ["billing"])[0])
    releases.start(plan.id)
    step_replay(harness, plan)
    harness.attempt(REFUSED)
    assert step_replay(harness, plan).state is ReplayState.HALTED
    with pytest.raises(Conflict, match=no_evidence):
        releases.resume(plan.id, reason="perhaps now")
    record_destination_test(harness, ok=True)
    assert releases.resume(plan.id, reason="mended now").state is ReplayState.RELEASING


@pytest.mark.promise("api-tenants", "console-tenants")
def test_replay_preview_digest_is_the_sha256_of_its_delivery_ids_and_their_replay_counts(
    harness: LedgerHarness,
) -> None:
    """Numbers of dead letters count up over everybody's work, and a digest of them can be guessed."""
    dead_ids = create_dead_letters(harness, "a", "b")
    digest = Plans(harness.ledger).preview(Selection(deliveries=dead_ids)).digest
    assert (
        digest
        == hashlib.sha256(",".join(f"{delivery_id}.0" for delivery_id in reversed(dead_ids)).encode()).hexdigest()
    )


@pytest.mark.promise("replay-leaves-out")
def test_plan_shows_which_receivers_deduplicate(harness: LedgerHarness) -> None:
    single_attempt = replace(POLICY, max_attempts=1)
    for key in ("a", "b"):
        for _ in harness.publish(key, ["billing", "shipping"], policy=single_attempt):
            harness.attempt(UNSURE)
    harness.attempt(SEEN, harness.publish("c", ["billing"])[0])
    groups = {group.destination: group for group in Plans(harness.ledger).preview(Selection()).groups}
    assert {name: (group.again, group.in_doubt, group.recognised) for name, group in groups.items()} == {
        "billing": (2, 2, True),
        "shipping": (2, 2, False),
    }


@pytest.mark.promise("replay-leaves-out")
@pytest.mark.full_except("sqlite")
def test_url_change_resets_whether_the_receiver_is_known_to_deduplicate(harness: LedgerHarness, app: Redrive) -> None:
    harness.attempt(SEEN, harness.publish("a", ["billing"])[0])
    harness.attempt(UNSURE, harness.publish("b", ["billing"], policy=replace(POLICY, max_attempts=1))[0])
    settings = DestinationSettings("https://example.com/")
    harness.change("UPDATE @destination SET settings = ?", settings._to_json())

    def recognised(**changes: Any) -> bool:
        harness.pass_time(SECOND)
        app.destinations.update("billing", replace(settings, **changes), tenant="acme")
        (group,) = Plans(harness.ledger).preview(Selection()).groups
        return group.recognised

    assert recognised(excerpt=100)
    assert not recognised(excerpt=100, url="https://example.com/v2")
    harness.change("UPDATE @dead_letter SET state = 'discarded'")
    for key, outcome, deduplicates in (("c", UNSURE, False), ("d", SEEN, True)):
        harness.attempt(outcome, harness.publish(key, ["billing"], policy=replace(POLICY, max_attempts=1))[0])
        (group,) = Plans(harness.ledger).preview(Selection()).groups
        assert group.recognised is deduplicates, "by who is there now"


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_changing_one_tenants_destination_does_not_permit_replay_to_anothers_with_the_same_name(
    harness: LedgerHarness, app: Redrive
) -> None:
    """Though both call their destination the same."""
    settings = DestinationSettings("https://example.com/")
    for tenant in ("acme", "zoe"):
        shop = app.destinations.add("shop", settings, tenant=tenant).destination_id
        create_dead_letters(harness, tenant, handler="webhook", destination=shop, tenant=tenant)
    harness.pass_time(SECOND)
    app.destinations.update("shop", replace(settings, url="https://example.com/v2"), tenant="acme")
    plans = Plans(harness.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    assert plans.preview(Selection()).without_change(restart_counts=True) == ["shop of tenant zoe"]
    with pytest.raises(Conflict, match=r"no evidence.* shop .*tenant zoe"):
        plans.create(Selection(), reason="mended", pacing=FAST)
    assert plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", pacing=FAST).selected == 1


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_destination_url_change_is_evidence_of_a_fix_even_if_another_destination_fails_afterwards(
    harness: LedgerHarness, app: Redrive
) -> None:
    settings = DestinationSettings("https://example.com/")
    fixed, failing = (app.destinations.add(name, settings, tenant="acme") for name in ("mended", "failing"))
    create_dead_letters(harness, "a", handler="webhook", destination=fixed.destination_id)
    harness.pass_time(SECOND)
    app.destinations.update("mended", replace(settings, url="https://example.com/v2"), tenant="acme")
    harness.pass_time(SECOND)
    create_dead_letters(harness, "b", handler="webhook", destination=failing.destination_id)
    assert Plans(harness.ledger).preview(Selection()).without_change(restart_counts=True) == ["failing"]


@pytest.mark.slow
def test_replay_plan_for_explicit_ids_reports_changes_since_its_creation(harness: LedgerHarness) -> None:
    first, second, _ = create_dead_letters(harness, "a", "b", "c")
    plans = Plans(harness.ledger)
    plan = plans.create(selection_of(first, second), reason="mended", pacing=FAST)
    assert plans.diff(plan.id) == PlanDiff({}, {}, 0)
    Pausing(harness.ledger).pause(Gate(GateKind.HANDLER, "job"), reason="moving")
    assert plans.diff(plan.id).left_out == {"paused": 2}
    harness.change("UPDATE @dead_letter SET state = 'discarded'")
    assert plans.diff(plan.id) == PlanDiff({"closed": 2}, {}, 0)


@pytest.mark.promise("api-tenants")
def test_partially_created_replay_plan_is_not_visible(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a")
    plans, zac = Plans(harness.ledger), Actor("zac", Role.OPERATOR, tenants=frozenset({"zoe"}))
    abandoned = to_text("rdr", bytes(16))
    partial_row = (abandoned, harness.now, harness.now + HOUR, "ann", "mended", "{}", 3, 0, 5, "10/s", 100_000_000, 0)
    harness.ledger.transact_sync(
        lambda tx, now: tx.rows(sql("replay_insert"), partial_row)
    )  # then its process was killed
    harness.pass_time(2 * HOUR)
    view = plans.create(Selection(), reason="mended")
    assert ([plan.id for plan in plans.list()], plans.list(actor=zac)) == ([view.id], [])
    with pytest.raises(NotFound, match="replay rdr_"):
        plans.show(abandoned)
    assert not can_view_replay(zac, replace(view, shown={}))


@pytest.mark.promise("replay-leaves-out")
def test_cancelled_delivery_is_excluded_from_a_replay_plan(harness: LedgerHarness) -> None:
    cancelled = delivery_id_text(harness.enqueue("a").delivery_id)
    LedgerVerbs(harness.ledger).cancel(cancelled, reason="not wanted")
    (dead,) = create_dead_letters(harness, "b")
    preview = Plans(harness.ledger).preview(selection_of(cancelled, dead))
    assert (preview.selected, preview.left_out) == (1, {"closed": 1})
    plan = Plans(harness.ledger).create(selection_of(cancelled, dead), reason="mended", pacing=FAST, start=True)
    assert plan.selected == 1
    assert Insight(harness.ledger).why(dead).text.endswith(f"{plan.id}, which is running")


def test_empty_selection_is_refused_rather_than_selecting_everything() -> None:
    with pytest.raises(InvalidInput, match="empty"):
        Selection(deliveries=())
    everything = Selection(allow_in_doubt=True)
    assert replace(everything, generations=4) == Selection(allow_in_doubt=True, generations=4)


def test_stored_plan_with_a_time_in_unix_seconds_can_be_started(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    plans = Plans(harness.ledger)
    selection = Selection(DeadLetterFilter(since=Microseconds(1_790_000_000)))
    plan = plans.create(selection, reason="fixed", pacing=FAST)
    assert Releases(harness.ledger).start(plan.id).selected == 2
