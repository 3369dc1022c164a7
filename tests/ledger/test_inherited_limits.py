"""Limits that each tenant or webhook destination inherits from a scope named ``*``."""

from collections import Counter

import pytest
from tests.support.fair_support import JOB, LEASE, QueueHarness
from tests.support.reads_support import LEDGERS, POLICY, ledger_location, opened

from redrive.domain.limits import Gate, GateKind, Limit, Rate
from redrive.domain.selectors import without_none
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.errors import InvalidInput
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.why import Insight
from redrive.ledger.limits import adaptive_rate, limit_scopes
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing

pytestmark = pytest.mark.promise("limits-inherited")
EACH_TENANT, EACH_DESTINATION = Gate.for_tenant("*"), Gate(GateKind.DESTINATION, "*")
EXPORT, WEBHOOK = ("export", 1), ("webhook", 1)


@pytest.fixture(params=LEDGERS)
def harness(request, tmp_path):
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture
def queue(harness):
    return QueueHarness(harness)


@pytest.fixture
def limits(harness):
    return Limits(harness.ledger)


def claim_all(queue, routes=(JOB,)):
    leases = []
    while claimed := queue.claim(100, routes=routes).leases:
        leases += claimed
    return leases


def by_tenant(leases):
    return dict(Counter(lease.tenant for lease in leases))


def add(queue, count, *tenants, **fields):
    for tenant in tenants:
        queue.add(count, tenant=tenant, destination="", **fields)


def test_each_tenant_has_its_own_concurrency_from_its_first_job_except_default_and_alerts(queue, limits):
    limits.set(EACH_TENANT, concurrency=2)
    add(queue, 5, "acme", "globex", "default", "redrive.alerts")
    leases = claim_all(queue)
    assert by_tenant(leases) == {"acme": 2, "globex": 2, "default": 5, "redrive.alerts": 5}
    add(queue, 5, "late")
    queue.end([next(lease for lease in leases if lease.tenant == "acme")])
    assert by_tenant(claim_all(queue)) == {"acme": 1, "late": 2}


def test_each_tenant_has_its_own_token_bucket_which_cleanup_does_not_refill(harness, queue, limits):
    limits.set(EACH_TENANT, rate="1/min", burst=2)
    add(queue, 5, "acme", "globex")
    queue.end(leases := claim_all(queue))
    assert by_tenant(leases) == {"acme": 2, "globex": 2}
    harness.pass_time(MINUTE)
    clean_up(harness.ledger)
    assert by_tenant(claim_all(queue)) == {"acme": 1, "globex": 1}


def test_named_tenant_inherits_the_fields_that_it_omits_unless_it_is_exempt(queue, limits):
    limits.set(EACH_TENANT, concurrency=2, rate="1/h", burst=4)
    limits.set(Gate.for_tenant("gold"), concurrency=20)
    limits.set(Gate.for_tenant("fast"), rate="1/s", burst=50)
    limits.set(Gate.for_tenant("heavy"), weight=3)
    limits.set(Gate.for_tenant("free"), exempt=True)
    add(queue, 9, "gold", "fast", "heavy", "free")
    assert by_tenant(claim_all(queue)) == {"gold": 4, "fast": 2, "heavy": 2, "free": 9}
    gold = next(view for view in limits.list() if view.name == "gold")
    assert (gold.rate, gold.tokens, gold.in_use, gold.inherited) == ("1/h", 0, 4, ("rate",))
    assert gold.limit == Limit(concurrency=20)
    assert [view.name for view in limits.list()] == ["*", "fast", "free", "gold", "heavy"]


def test_handlers_limit_for_each_tenant_leaves_other_handlers_alone(queue, limits):
    limits.set(Gate.for_tenant("*", handler="export"), concurrency=1)
    limits.set(Gate.for_tenant("gold", handler="export"), concurrency=2)
    add(queue, 3, "acme", "globex", "gold", handler="export")
    add(queue, 3, "acme")
    started = Counter((lease.handler, lease.tenant) for lease in claim_all(queue, (JOB, EXPORT)))
    assert started == {("export", "acme"): 1, ("export", "globex"): 1, ("export", "gold"): 2, ("job", "acme"): 3}


def test_each_webhook_destination_keeps_its_limit_beside_an_adaptive_rate_and_jobs_have_none(harness, queue, limits):
    limits.set(EACH_DESTINATION, concurrency=2)
    harness._subscribe("acme", ["dst_a", "dst_b"], "order.paid", POLICY, None)
    for number in range(4):
        harness.publish(f"event{number}", ["dst_a", "dst_b"])
    queue.add(4, destination="crm")
    change = {Gate(GateKind.DESTINATION, "dst_a"): adaptive_rate.RateChange(Rate.parse("900/s"), is_new=True)}
    harness.ledger.transact_sync(lambda tx, now: adaptive_rate.apply(tx, now, change))
    started = Counter(lease.destination for lease in claim_all(queue, (JOB, WEBHOOK)))
    assert started == {"dst_a": 2, "dst_b": 2, "crm": 4}
    view = harness.ledger.read_sync(lambda tx: limit_scopes.find(tx, harness.now, *change))
    assert (view.rate, view.origin, view.in_use, view.inherited) == ("900/s", "answers", 2, ("concurrency",))


@pytest.mark.parametrize("handler", [None, "job"])
def test_changes_count_the_running_attempts_and_wake_the_waiting_ones(harness, queue, limits, handler):
    template, acme = (
        Gate.for_tenant("*", **without_none(handler=handler)),
        Gate.for_tenant("acme", **without_none(handler=handler)),
    )
    add(queue, 20, "acme")
    running = queue.claim(3).leases

    def count_started():
        harness.pass_time(SECOND)
        running.extend(started := claim_all(queue))
        return len(started)

    limits.set(template, concurrency=4)
    assert [count_started(), count_started()] == [1, 0]
    limits.set(template, concurrency=5)
    assert [count_started(), count_started()] == [1, 0]
    limits.set(acme, concurrency=7)
    assert count_started() == 2
    queue.end(running[:3])
    limits.clear(acme)
    assert [count_started(), count_started()] == [1, 0]
    limits.clear(template)
    assert count_started() == 12


def test_pause_removes_no_ceiling(harness, queue, limits):
    limits.set(EACH_TENANT, concurrency=2)
    add(queue, 5, "acme")
    assert len(queue.claim(1).leases) == 1
    Pausing(harness.ledger).pause(Gate.for_tenant("acme"), reason="test")
    assert claim_all(queue) == []
    Pausing(harness.ledger).resume(Gate.for_tenant("acme"), reason="test")
    clean_up(harness.ledger)
    assert len(claim_all(queue)) == 1


def test_idle_tenants_leave_no_gate_or_permit(harness, queue, limits):
    limits.set(EACH_TENANT, concurrency=2, rate="10/s", burst=5)
    limits.set(Gate.for_tenant("gold"), concurrency=9)
    add(queue, 1, "acme", "gold", "busy")
    queue.end(lease for lease in claim_all(queue) if lease.tenant != "busy")
    harness.pass_time(SECOND)
    assert clean_up(harness.ledger)
    assert sorted(name.strip("\x1e") for (name,) in harness.ask("SELECT name FROM @gate")) == ["*", "busy", "gold"]
    assert harness.ask("SELECT count(*) FROM @permit") == [(1,)]
    assert not clean_up(harness.ledger)


def test_expired_lease_that_lost_its_place_cannot_be_extended_after_cleanup(harness, queue, limits):
    limits.set(EACH_TENANT, concurrency=1)
    add(queue, 2, "acme")
    (stale,) = claim_all(queue)
    harness.pass_time(LEASE + SECOND)
    queue.end(claim_all(queue))
    clean_up(harness.ledger)
    assert queue.extend(stale) == {stale.seq}


def test_each_tenant_has_its_own_queue_depth_limit(harness, queue, limits):
    limits.set(EACH_TENANT, max_waiting=2)
    limits.set(Gate.for_tenant("gold"), max_waiting=3)
    limits.set(Gate.for_tenant("heavy"), weight=2)
    limits.set(Gate.for_tenant("free"), exempt=True)
    for _ in range(5):
        add(queue, 1, "acme", "globex", "gold", "heavy", "free", "default")
    accepted = dict(harness.ask("SELECT tenant, count(*) FROM @delivery GROUP BY tenant"))
    assert accepted == {"acme": 2, "globex": 2, "gold": 3, "heavy": 2, "free": 5, "default": 5}


@pytest.mark.parametrize("limit", [{"concurrency": 2}, {"rate": "1/h", "burst": 2}], ids=["concurrency", "rate"])
@pytest.mark.parametrize("handler", [None, "job"])
def test_throttled_work_is_explained_and_is_not_startable(harness, queue, limits, limit, handler):
    template = Gate.for_tenant("*", **without_none(handler=handler))
    limits.set(template, **limit)
    add(queue, 6, "acme")
    add(queue, 1, "small")

    def due():
        return harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))

    assert due().startable == Count(3)
    leases = queue.claim(10, lease_us=HOUR).leases
    queue.end(lease for lease in leases if lease.tenant == "small" or "rate" in limit)
    harness.pass_time(25 * MINUTE if "rate" in limit else 40 * MINUTE)
    harness.register("later")
    assert (due().startable, due().oldest_due_us) == (Count(0), None)

    insight = Insight(harness.ledger)
    blockers = [blocker for blocker in insight.health().blockers if blocker.code is not BlockerCode.HANGING]
    assert [(blocker.code.value, blocker.severity, blocker.tenant) for blocker in blockers] == [
        (next(iter(limit)), BlockerSeverity.INFO if "rate" in limit else BlockerSeverity.INCIDENT, "acme")
    ]
    assert str(template) in blockers[0].summary
    assert str(template) in str(insight.why(tenant="acme").as_dict())


@pytest.mark.parametrize("limit", [{"concurrency": 2}, {"rate": "2/s"}], ids=["concurrency", "rate"])
@pytest.mark.parametrize("handler", [None, "job"])
def test_limit_is_named_between_two_attempts(harness, queue, limits, limit, handler):
    template = Gate.for_tenant("*", **without_none(handler=handler))
    limits.set(template, **limit)
    add(queue, 6, "acme", "default")
    queue.take(4)
    harness.pass_time(SECOND)
    insight = Insight(harness.ledger)
    assert str(template) in insight.why(tenant="acme").text
    assert str(template) not in insight.why(tenant="default").text


@pytest.mark.parametrize(
    ("rate", "interval_us", "grace_us"), [("2/s", 500_000, 500_000), ("1/min", MINUTE, SECOND)], ids=["fast", "slow"]
)
def test_oldest_due_age_omits_a_paced_backlog_until_a_token_stays_unused(
    harness, queue, limits, rate, interval_us, grace_us
):
    limits.set(EACH_TENANT, rate=rate)
    add(queue, 6, "acme")
    harness.pass_time(30 * SECOND)
    assert len(queue.take()) == 1

    def due():
        view = harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))
        return view.startable, view.oldest_due_us

    harness.pass_time(interval_us + grace_us - 1000)
    assert due() == (Count(1), None)
    harness.pass_time(2000)
    assert due() == (Count(1), pytest.approx(30 * SECOND + interval_us + grace_us, abs=10_000))


@pytest.mark.parametrize("name", ["*", "acme"], ids=["inherited", "named"])
@pytest.mark.parametrize(
    ("limit", "kept_back"),
    [({"concurrency": 1}, 0), ({"rate": "2/s"}, 0), ({"rate": "1/min"}, 5)],
    ids=["concurrency", "fast-rate", "slow-rate"],
)
@pytest.mark.full_except("sqlite-concurrency-inherited", "sqlite-fast-rate-inherited")
def test_only_a_wait_of_over_a_second_for_a_token_counts_as_kept_back(harness, queue, limits, name, limit, kept_back):
    limits.set(Gate.for_tenant(name), **limit)
    add(queue, 6, "acme")
    assert len(claim_all(queue)) == 1
    view = harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))
    assert (view.due, view.kept_back, view.startable) == (Count(5 - kept_back), Count(kept_back), Count(0))
    assert (view.oldest_due_us is None) == (name == "*" or kept_back > 0)


def test_expiry_behind_an_inherited_limit_is_an_incident(harness, queue, limits):
    limits.set(EACH_TENANT, rate="1/d")
    for key in "abc":
        harness.enqueue(key, tenant="acme", destination="")
    assert len(queue.take()) == 1
    assert claim_all(queue) == []
    harness.pass_time(POLICY.max_age + SECOND)
    harness.reap()
    (blocker,) = Insight(harness.ledger).health().problems
    assert (blocker.code, blocker.severity) == (BlockerCode.DEAD_LETTERS, BlockerSeverity.INCIDENT)
    assert blocker.waiting == Count(2)


def test_backlog_between_two_attempts_is_not_blamed_on_workers_with_free_slots(harness, queue, limits):
    limits.set(EACH_TENANT, concurrency=2)
    add(queue, 6, "acme")
    harness.pass_time(4 * MINUTE)
    harness.change("UPDATE @worker SET slots = 10, seen_at = ?", harness.now)
    queue.end(claim_all(queue)[:1])
    (blocker,) = Insight(harness.ledger).health().blockers
    assert (blocker.severity, blocker.command) == (BlockerSeverity.INFO, f"redrive why {blocker.delivery}")


def test_remedy_for_a_named_rate_does_not_restore_the_lower_inherited_one(harness, queue, limits):
    gold = Gate.for_tenant("gold")
    limits.set(EACH_TENANT, rate="1/d")
    limits.set(gold, rate="1/h")
    add(queue, 3, "gold")
    queue.end(claim_all(queue))
    harness.pass_time(6 * MINUTE)
    harness.register("later")
    (blocker,) = Insight(harness.ledger).health().blockers
    assert blocker.command.endswith("--rate 2/h")


@pytest.mark.parametrize(
    ("gate", "limit", "param"),
    [
        (EACH_TENANT, Limit(weight=2), "weight"),
        (EACH_TENANT, Limit(exempt=True), "exempt"),
        (EACH_DESTINATION, Limit(max_waiting=5), "max_waiting"),
        (Gate.for_tenant("*", handler="job"), Limit(max_waiting=5), "max_waiting"),
        (Gate.for_tenant("*", handler="django.default"), Limit(concurrency=1), "handler"),
        (Gate.for_tenant("\x1eacme"), Limit(concurrency=1), "tenant"),
    ],
)
def test_limit_that_would_not_be_enforced_is_refused(gate, limit, param):
    with pytest.raises(InvalidInput) as error:
        limit_scopes.validate_limit(gate, limit)
    assert error.value.param == param


@pytest.mark.parametrize("rate", [None, "50/s"])
@pytest.mark.parametrize("gate", [EACH_TENANT, Gate.for_tenant("slow")], ids=["inherited", "named"])
def test_long_attempts_withdraw_the_estimate_and_date_the_wait(harness, queue, limits, gate, rate):
    limits.set(gate, concurrency=2, rate=rate)
    harness.change("UPDATE @worker SET slots = 10")
    add(queue, 2, "slow")
    assert len(queue.claim(10, lease_us=HOUR).leases) == 2
    harness.pass_time(SECOND // 10)
    waiting_since_at, insight = harness.now, Insight(harness.ledger)
    add(queue, 4, "slow")
    harness.change(
        "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
        " VALUES (?, 1, 1, 0, 0, 1, ?)",
        harness.now - harness.now % MINUTE,
        SECOND // 5,
    )
    assert insight.why(tenant="slow").load.drain_us is not None
    harness.pass_time(4 * MINUTE)
    harness.change("UPDATE @worker SET seen_at = ?", harness.now)
    explanation = insight.why(tenant="slow")
    assert (explanation.load.drain_us, explanation.load.per_second, explanation.load.attempt_us) == (None, None, None)
    (blocker,) = (blocker for blocker in explanation.blockers if blocker.code is BlockerCode.CONCURRENCY)
    assert blocker.since_at == pytest.approx(waiting_since_at, abs=SECOND // 20)


def test_tenant_that_is_not_text_is_converted_or_refused(limits):
    assert limits.set(Gate.for_tenant(42), concurrency=1).name == "42"
    for name in (42, None):
        with pytest.raises(InvalidInput):
            limits.set(Gate(GateKind.TENANT, name), concurrency=1)
    with pytest.raises(InvalidInput):
        Gate.for_tenant(None, handler="export")
