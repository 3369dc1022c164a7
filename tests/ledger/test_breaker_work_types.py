"""A circuit breaker tells a broken destination from a broken event type or handler."""

import pytest
from tests.support.duties import run_duties
from tests.support.fleet_support import execute
from tests.support.stepped_traffic import stepped_traffic

from redrive.ledger.limits import probe_search
from redrive.ledger.maintenance.failing_types import POSTPONEMENT_REASON
from redrive.ledger.stats.duties import DutyKind

pytestmark = [pytest.mark.slow, pytest.mark.promise("breaker-work-types")]
PROBE_TIMES_S = [30, 90, 210, 450, 930, 1530, 2130]
"""When a breaker with one type of work probes, counted from its opening."""


@pytest.fixture
def traffic(url):
    with stepped_traffic(url) as traffic:
        traffic.broken.add("digest")
        yield traffic


def open_breaker(traffic):
    """Fail enough attempts to open the breaker, and return the time at which it opened."""
    traffic.capacity = 30
    traffic.run(20, step_s=10)
    traffic.capacity = 100
    assert [view.breaker for view in traffic.app.limits.list()] == ["open"]
    return traffic.now_s - 10


def slow_down_probes(traffic):
    """Run until a probe has just failed, and the next one is eight minutes away."""
    traffic.publish("digest", 100)
    opened_s = open_breaker(traffic)
    traffic.run(20, step_s=10)
    traffic.run(450, step_s=30)
    return opened_s


def probe_times_s(traffic, opened_s):
    return [request.at_s - opened_s for request in traffic.requests if request.at_s > opened_s]


@pytest.mark.parametrize("minutes", [3, pytest.param(24 * 60, marks=pytest.mark.full)])
def test_steady_stream_arrives_within_two_minutes_beside_a_thousand_failing_events(traffic, minutes):
    traffic.publish("digest", 1000)
    for _ in range(2 * minutes):
        traffic.publish("paid")
        traffic.run(30, step_s=5 if traffic.now_s < 3600 else 15)
    traffic.run(30)
    assert traffic.longest_wait_s("paid") <= 120
    assert [(group.state, group.event_types) for group in traffic.app.failures.list().groups] == [
        ("failing", ("digest",))
    ]


@pytest.mark.full_except("16-15-5")
@pytest.mark.parametrize(("slots", "timeout_s", "minutes"), [(16, 15, 5), (16, 15, 60), (100, 30, 60), (4, 15, 20)])
def test_steady_stream_arrives_within_two_minutes_beside_events_that_time_out(traffic, slots, timeout_s, minutes):
    traffic.capacity, traffic.failure_s = slots, timeout_s
    traffic.publish("digest", 1000)
    for _ in range(6 * minutes):
        traffic.publish("paid")
        traffic.run(10)
    traffic.run(120)
    assert traffic.longest_wait_s("paid") <= 120
    traffic.broken.clear()
    traffic.run(timeout_s + 5)
    traffic.capacity = 1000
    traffic.run(4 * 3600, step_s=1200)
    assert len(traffic.delivered("digest")) == 1000
    assert traffic.app.operations.verify().problems == ()


def test_recovery_sends_postponed_events_but_not_delayed_ones(traffic):
    traffic.capacity, traffic.failure_s = 5, 15
    traffic.publish("digest", 30)
    postponed = traffic.app.operations.search().items[0].id
    traffic.publish("paid")
    traffic.publish("reminder", delay=3600)
    traffic.run(45)
    assert POSTPONEMENT_REASON in traffic.app.insight.why(postponed).text
    traffic.broken.clear()
    traffic.capacity = 100
    traffic.app.recover(destination="crm", reason="fixed")
    traffic.run(20)
    assert [len(traffic.delivered(name)) for name in ("digest", "paid", "reminder")] == [30, 1, 0]


@pytest.mark.full_except("sqlite")
@pytest.mark.parametrize("case", ["only-type", "rare-failures"])
def test_events_are_postponed_only_if_they_keep_failing_and_delay_another_type(traffic, case):
    traffic.capacity, traffic.failure_s = 2, 5
    traffic.publish("digest", 100)
    if case == "rare-failures":
        traffic.publish("paid")
    for _ in range(8):
        traffic.run(15)
        if case == "rare-failures":
            traffic.broken ^= {"digest"}
    assert execute(traffic.app.url, "SELECT count(*) FROM {s}transition WHERE kind = 'rescheduled'") == [(0,)]


@pytest.mark.full
@pytest.mark.parametrize("every_s", [170, 1300])
def test_sparse_stream_arrives_beside_several_broken_types(traffic, every_s):
    traffic.broken |= {"export", "report"}
    for event_type in sorted(traffic.broken):
        traffic.publish(event_type, 300)
    while traffic.now_s < 4000:
        traffic.publish("paid")
        traffic.run(every_s)
    assert traffic.longest_wait_s("paid") <= 120


def test_jobs_of_other_handlers_run_and_the_broken_ones_finish_once_fixed(traffic):
    traffic.broken.add("export")
    traffic.enqueue("digest", 60)
    traffic.enqueue("export", 60)
    open_breaker(traffic)
    for _ in range(5):
        traffic.enqueue("mail")
        traffic.run(10)
    assert traffic.longest_wait_s("mail") <= 30
    assert execute(traffic.app.url, "SELECT count(*) FROM {s}gate_event WHERE what LIKE '%opened'") == [(1,)]
    traffic.broken.clear()
    traffic.run(1200, step_s=200)
    assert len(traffic.delivered("digest")) == len(traffic.delivered("export")) == 60


@pytest.mark.parametrize("options", [{}, pytest.param({"delay": 90}, marks=pytest.mark.full)])
def test_type_that_appears_after_probes_have_slowed_down_does_not_wait_for_the_next_one(traffic, options):
    slow_down_probes(traffic)
    traffic.publish("paid", **options)
    traffic.run(30 + options.get("delay", 0), step_s=10)
    assert traffic.longest_wait_s("paid") <= 20


@pytest.mark.full_except("sqlite")
def test_search_reads_a_large_backlog_a_page_at_a_time(traffic, monkeypatch):
    monkeypatch.setattr(probe_search, "PAGE_SIZE", 10)
    slow_down_probes(traffic)
    traffic.publish("paid")
    traffic.publish("digest", 55)
    traffic.run(30, step_s=10)
    assert not traffic.delivered("paid")
    traffic.run(40, step_s=10)
    assert traffic.delivered("paid")


def test_chosen_probe_that_no_worker_can_run_does_not_stop_the_probes(traffic):
    traffic.enqueue("digest", 70)
    opened_s = open_breaker(traffic)
    traffic.enqueue("mail")
    traffic.enqueue("unserved")
    traffic.routes.remove(("unserved", 1))
    traffic.run(100, step_s=10)
    assert probe_times_s(traffic, opened_s) == [40, 100]
    assert traffic.delivered("mail")


def test_probe_never_overtakes_its_sequence(traffic):
    traffic.publish("digest", 70)
    open_breaker(traffic)
    traffic.publish("paid", 3, sequence="healthy")
    traffic.publish("digest", sequence="stopped")
    traffic.publish("shipped", sequence="stopped")
    for _ in range(7):
        run_duties(traffic.app, DutyKind.TURNS)
        traffic.run(10, step_s=10)
    seqs = [request.seq for request in traffic.delivered("paid")]
    assert (len(seqs), seqs) == (3, sorted(seqs))
    assert not traffic.delivered("shipped")


@pytest.mark.promise("breaker-probe-budget")
@pytest.mark.parametrize(
    "types", [pytest.param(1, marks=pytest.mark.full), pytest.param(3, marks=pytest.mark.full), 12]
)
def test_destination_that_is_down_gets_the_same_requests_with_any_number_of_types(traffic, types):
    traffic.publish("digest", 70)
    for number in range(1, types):
        traffic.broken.add(f"type{number}")
        traffic.publish(f"type{number}", 3)
    opened_s = open_breaker(traffic)
    traffic.run(20, step_s=10)
    traffic.run(2130, step_s=30)
    assert probe_times_s(traffic, opened_s) == PROBE_TIMES_S
    assert len(traffic.requests) == 60 + len(PROBE_TIMES_S)
    assert len({request.work_type for request in traffic.requests[60:]}) == min(types, len(PROBE_TIMES_S))


@pytest.mark.promise("breaker-probe-budget")
@pytest.mark.full_except("sqlite")
def test_early_probe_replaces_the_scheduled_one(traffic):
    opened_s = slow_down_probes(traffic)
    for number in range(15):
        traffic.broken.add(f"type{number}")
        traffic.publish(f"type{number}")
        traffic.run(120, step_s=30)
    times_s = probe_times_s(traffic, opened_s)
    assert len(times_s) == len(PROBE_TIMES_S)
    assert times_s[4] < PROBE_TIMES_S[4]
    assert times_s[5] >= PROBE_TIMES_S[5]


@pytest.mark.promise("breaker-probe-budget")
@pytest.mark.full_except("sqlite")
def test_breaker_opens_again_as_soon_as_the_healthy_type_fails_too(traffic):
    traffic.publish("digest", 150)
    open_breaker(traffic)
    traffic.publish("paid")
    traffic.run(40)
    assert not traffic.app.limits.list()
    traffic.broken.add("paid")
    traffic.publish("paid")
    traffic.run(10)
    assert [view.breaker for view in traffic.app.limits.list()] == ["open"]


def test_probes_of_a_disabled_destination_take_turns_among_event_types(traffic):
    traffic.broken.add("paid")
    traffic.publish("digest", 3)
    traffic.publish("paid", 3)
    traffic.app.destinations.disable("crm", reason="failing")
    for _ in range(3):
        execute(traffic.app.url, "UPDATE {s}destination SET probe_at = 1, probe_seq = NULL, announced_at = disabled_at")
        run_duties(traffic.app, DutyKind.HOLDS)
        run_duties(traffic.app, DutyKind.DISABLING)
        traffic.run(600, step_s=600)
    assert [request.work_type for request in traffic.requests] == ["digest", "paid", "digest"]
