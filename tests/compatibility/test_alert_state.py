"""An upgrade moves the unresolved alerts that releases up to 0.8.0 stored by group to the tracker."""

import json
from datetime import datetime

import pytest
from tests.support import stored
from tests.support.fleet_support import execute

from redrive.alerts.tracking import AlertTracker
from redrive.domain.units import SECOND
from redrive.ledger import opening

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("deploy-earlier-ledger"),
]
OPENED_AT = "2026-12-30T01:57:39.000000Z"
CONDITION = {"first_seen_at": 5, "resolve_after_us": 30 * SECOND, "missing_since": None}
GROUP = {
    "conditions": {"blk_announced": CONDITION | {"alert_id": "alr_old"}, "blk_new": CONDITION | {"alert_id": None}},
    "alerts": {"alr_old": {"id": "alr_old", "status": "opened", "at": OPENED_AT, "summary": "café"}},
}


def read_tracker(url):
    ((text,),) = execute(url, "SELECT tracker FROM {s}alert_group WHERE name = 'tracker'")
    return AlertTracker.from_json(text)


@pytest.mark.full_except("sqlite")
def test_migration_adds_a_groups_alert_to_those_of_the_tracker(url):
    stored.load("1.0.0rc1", url)
    before = read_tracker(url)
    state = json.dumps(GROUP).replace("{", "{{").replace("}", "}}")
    execute(url, f"INSERT INTO {{s}}alert_group (name, state) VALUES ('hanging handler', '{state}')")

    opening.create(url, "development")

    tracker = read_tracker(url)
    condition, alert = tracker.conditions.pop("hanging handler/blk_announced"), tracker.alerts.pop("alr_old")
    assert (condition.key, condition.since_at, condition.alert_id) == ("hanging handler/blk_announced", 5, "alr_old")
    assert alert.notified_at == datetime.fromisoformat(OPENED_AT).timestamp() * SECOND
    assert before.alerts
    assert tracker == before
    ((notice, seq),) = execute(url, "SELECT notice, notice_seq FROM {s}alert_group WHERE name = 'alr_old'")
    assert (json.loads(notice), seq) == (GROUP["alerts"]["alr_old"] | {"update": 0}, None)
