"""A replay passes over the work that cannot start, names it, and keeps its rate when that work can start again."""

import pytest
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import DestinationSettings
from redrive.domain.limits import Rate
from redrive.domain.units import DAY
from redrive.ledger.stats import replay_scan
from redrive.operations.replays.releases import Releases

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("replay-passes-blocked-work")]
OTHERS = list("abcde")


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with replay_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


def other_tenants(rig):
    return [rig.dead([tenant], tenant=tenant)[0] for tenant in OTHERS]


def obstacles(rig, plan, name):
    return [(obstacle.code, name in obstacle.text) for obstacle in rig.app.releases.obstacles(plan)]


@pytest.mark.parametrize(("canary", "rivals"), [(20, 0), (1, 1)])
@pytest.mark.full_except("sqlite-20-0", "sqlite-1-1", "postgres-20-0")
def test_busy_lock_delays_no_other_tenant(rig, canary, rivals):
    rig.dead(range(12), lock="account:7")
    other_tenants(rig)
    for _ in range(1 + rivals):
        rig.enqueue("new", lock="account:7")
    (running,) = rig.claim()
    plan = rig.replay(canary=canary)
    assert rig.drain(15) == OTHERS
    assert obstacles(rig, plan, "account:7") == [("lock", True)]
    rig.harness.end(running, OK)
    rig.enqueue("newest", lock="account:7")
    assert rig.drain()[: 1 + 2 * rivals] == (["new", 0, "newest"] if rivals else ["newest"])
    assert rig.app.plans.show(plan).delivered == 17


@pytest.mark.full_except("postgres")
def test_stopped_sequence_delays_no_other_tenant(rig):
    (head,), dead = rig.dead(["head"], sequence="order:7"), rig.dead(range(2), sequence="order:7")
    dead += other_tenants(rig)
    rig.app.releases.halt(halted := rig.replay(head), reason="wait")
    plan = rig.replay(*dead, canary=1)
    assert rig.drain() == OTHERS
    assert obstacles(rig, plan, "order:7") == [("sequence", True)]
    rig.app.releases.end(halted, reason="test")
    assert rig.drain() == [0, 1]


@pytest.mark.full_except("sqlite")
def test_retry_in_a_long_sequence_delays_no_other_tenant_whichever_process_steps(rig, monkeypatch):
    monkeypatch.setattr(replay_scan, "_PAGE", 2)
    monkeypatch.setattr(replay_scan, "_PAGES", 2)
    rig.dead(range(12), sequence="order:7")
    other_tenants(rig)
    plan = rig.replay(canary=0)
    rig.step()
    (first,) = rig.claim()
    assert rig.drain(6) == OTHERS
    rig.harness.end(first, BUSY)
    rig.pass_turns()
    assert obstacles(rig, plan, "order:7") == [("sequence", True)]
    rig.harness.pass_time(DAY // 1000)
    assert rig.run() == [0]
    Releases(rig.harness.ledger)._step(plan)
    assert rig.drain() == list(range(1, 12))


@pytest.mark.parametrize("unserved", ["pool", "handler"])
@pytest.mark.full_except("sqlite-pool")
def test_work_without_a_worker_delays_no_other_work(rig, unserved):
    for number in range(3):
        rig.enqueue(number, **{unserved: "other"})
    rig.harness.pass_time(30 * DAY)
    rig.harness.reap()
    other_tenants(rig)
    plan = rig.replay(canary=1)
    rig.harness.register("live")
    assert rig.drain() == OTHERS
    assert obstacles(rig, plan, "other") == [("no_worker", True)]
    assert rig.app.plans.show(plan).progress.in_flight == 1


@pytest.mark.parametrize("key", ["lock", "sequence"])
@pytest.mark.full_except("sqlite-lock")
def test_keys_that_unblock_together_do_not_exceed_the_rate(rig, key):
    for number in range(12):
        rig.enqueue(number, **{key: number // 2}, on_dead="continue")
    assert len(rig.run(REFUSED) + rig.run(REFUSED)) == 12
    for number in range(6):
        rig.enqueue("long", **{key: number})
    running, rate = rig.claim(), Rate.parse("20/s")
    rig.replay(canary=0, rate=rate)
    assert rig.drain(7) == []
    for lease in running:
        rig.harness.end(lease, OK)
    rig.step()
    assert len(rig.run() + rig.run()) == rate.default_burst
    assert len(rig.drain()) == 12 - rate.default_burst


@pytest.mark.parametrize("backfill", [False, True])
@pytest.mark.full_except("sqlite-False")
def test_resend_passes_over_a_busy_sequence(rig, backfill):
    def publish(number, sequence):
        rig.app.publish("order.paid", number, event_id=number, sequence=sequence)

    rig.app.destinations.add("old" if backfill else "crm", DestinationSettings("https://example.com/a"))
    for number in range(5):
        publish(number, "order:7" if number < 4 else "free")
    rig.drain(1)
    if backfill:
        rig.app.destinations.remove("old", reason="moved")
        rig.app.destinations.add("crm", DestinationSettings("https://example.com/b"))
    publish(5, "order:7")
    (running,) = rig.claim()
    plan = rig.app.resend(destination="crm", backfill=backfill, reason="lost").id
    assert rig.drain() == [4]
    assert obstacles(rig, plan, "order:7") == [("sequence", True)]
    assert rig.app.plans.show(plan).progress.in_flight == 1
    rig.harness.end(running, OK)
    assert rig.drain() == [0, 1, 2, 3]
