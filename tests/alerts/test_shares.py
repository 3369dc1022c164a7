"""Which histories of failures end in a surge."""

import random

import pytest

from redrive.alerts.surges.shares import Period, find_rise, find_whole_rise

pytestmark = pytest.mark.promise("alerts-surges")


def history(*stretches, jobs=200):
    """Return periods of ``jobs`` each, given each stretch's number of periods and share of failures."""
    shares = [share for count, share in stretches for _ in range(count)]
    return [Period(at, round(share * jobs), jobs - round(share * jobs)) for at, share in enumerate(shares)]


@pytest.mark.parametrize(
    ("stretches", "start_at"),
    [
        pytest.param([(20, 0.005), (1, 0.1)], 20, id="twentyfold"),
        pytest.param([(20, 0.4), (1, 0.8)], 20, id="halfway to all"),
        pytest.param([(5, 0.01), (30, 1), (2, 0.01), (1, 0.2)], 37, id="after a longer outage"),
        pytest.param([(20, 0.005), (5, 0.1), (1, 1)], 25, id="outage during a surge"),
        pytest.param([(20, 0.005), (2, 1), (3, 0.3)], 22, id="partial recovery"),
        pytest.param([(20, 0.05), (5, 0.15)], None, id="threefold"),
        pytest.param([(20, 0.01), (3, 1), (1, 0.01)], None, id="ended"),
        pytest.param([(20, 1)], None, id="always failing"),
        pytest.param([(20, 0.05), (8, 0), (10, 0.05)], None, id="after a night without failures"),
        pytest.param([(5, 0), (20, 0.05), (1, 1), (2, 0.05)], None, id="lasting change"),
    ],
)
def test_surge_begins_at_the_last_rise_above_the_usual_share(stretches, start_at):
    rise = find_rise(history(*stretches))
    assert (rise and rise[0].start_at) == start_at


@pytest.mark.parametrize(
    ("stretches", "share"),
    [
        pytest.param([(60, 0.35), (3, 0.6)], 0.36, id="briefly over half"),
        pytest.param([(50, 0.035), (50, 0.3)], 0.3, id="large after small"),
        pytest.param([(900, 0.035), (1, 0.3)], 0.3, id="short after long"),
        pytest.param([(5, 0.05), (5, 0.2), (5, 1)], 1, id="three steps"),
        pytest.param([(2, 1), (3, 0.3)], 0.3, id="partial recovery"),
    ],
)
def test_rise_has_the_start_and_usual_share_of_its_first_step_and_the_share_of_its_last(stretches, share):
    rise = find_whole_rise(history((100, 0.005), *stretches), lambda step: True, max_age_us=1000)
    assert (rise.since_at, rise.usual.share, round(rise.recent.share, 2)) == (100, 0.005, share)


def test_rise_does_not_begin_with_a_change_that_has_become_normal():
    periods = history((100, 0.005), (900, 0.035), (1, 0.3))
    rise = find_whole_rise(periods, lambda step: step.recent.start_at > 500, max_age_us=500)
    assert (rise.since_at, rise.usual.share) == (1000, 0.035)


@pytest.mark.parametrize("share", [0.001, 0.05, 0.5])
def test_chance_causes_no_surge(share):
    rng = random.Random(1)
    counts = [sum(rng.random() < share for _ in range(60)) for _ in range(100)]
    periods = [Period(at, failed, 60 - failed) for at, failed in enumerate(counts)]
    assert not any(find_rise(periods[:end]) for end in range(len(periods)))
