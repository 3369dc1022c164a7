"""Finding an endpoint's deliveries by type, period and state."""

import html
import itertools
import re
from datetime import UTC, datetime, timedelta

import pytest
from tests.support.endpoints_rig import saas_rig
from tests.support.portal_rig import MOUNT, Visitor

from redrive.ledger.queries import builder
from redrive.portal import pages

pytestmark = [pytest.mark.slow, pytest.mark.full_except("sqlite")]


@pytest.fixture
def shop(url, monkeypatch):
    with saas_rig(url, monkeypatch) as rig:
        rig.configure(policy={"max_attempts": 1})
        yield rig


def listed_pages(visitor, path, filters):
    """Return the delivery IDs on each page of a search."""
    responses = [visitor.get(path, params=filters)]
    while older := re.search(rf'rel="next" href="{MOUNT}([^"]*)"', responses[-1].text):
        responses.append(visitor.get(html.unescape(older[1])))
    assert {response.status_code for response in responses} == {200}
    return [re.findall(r'class="subject"><a href="[^"]*/deliveries/(\w+)', response.text) for response in responses]


def test_filters_combine_and_are_kept_across_pages(shop, monkeypatch):
    monkeypatch.setattr(pages, "PAGE_SIZE", 2)
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    events = {}
    for age in ("old", "new"):
        shop.clock.advance("2h")
        for status, response in (("succeeded", 200), ("failed", 400)):
            shop.hooks.answers["/a"] = response
            for event_type in ("order.paid", "order.refunded"):
                events[shop.publish(event_type).deliveries[0]] = {age, status, event_type, ""}
            shop.work()
    newest_at = datetime.fromtimestamp(shop.acme.deliveries(endpoint).items[0].created_at / 1e6, UTC)
    in_tokyo = f"{newest_at + timedelta(hours=9 - 1):%Y-%m-%dT%H:%M}"
    periods = {"": {}, "new": {"period": "1h"}, "old": {"period": "custom", "until": in_tokyo, "until_offset": "-540"}}
    visitor = Visitor(shop.app)
    for age, status, event_type in itertools.product(periods, ("", "failed"), ("", "order.refunded")):
        filters = {"status": status, "event_type": event_type, **periods[age]}
        expected = [delivery for delivery, facts in reversed(events.items()) if {age, status, event_type} <= facts]
        assert list(itertools.chain(*listed_pages(visitor, f"/endpoints/{endpoint.id}", filters))) == expected, filters

    page = visitor.get(f"/endpoints/{endpoint.id}?status=failed&event_type=order.paid&period=1h").text
    assert '<input type="hidden" name="status" value="failed">' in page
    assert "event_type=order.paid&amp;status=pending&amp;period=1h" in page


@pytest.mark.parametrize("status", ["", "failed"])
def test_search_for_a_rare_type_examines_a_bounded_number_of_deliveries(shop, monkeypatch, status):
    monkeypatch.setattr(pages, "SCAN_LIMIT", 2)
    monkeypatch.setattr(builder, "_SMALL_SCOPE", 1)
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    shop.zenith.create(shop.hooks.url("/a"))
    shop.hooks.answers["/a"] = 400
    (refund,) = shop.publish("order.refunded").deliveries
    for tenant in ("acme", "zenith") * 4:
        shop.publish(tenant=tenant)
    shop.work()
    visitor, path = Visitor(shop.app), f"/endpoints/{endpoint.id}"
    filters = {"event_type": "order.refunded", "status": status}
    assert listed_pages(visitor, path, filters) == [[], [], [refund]]
    assert "data-searched" in visitor.get(path, params=filters).text
    assert [item.id for item in shop.acme.deliveries(endpoint, event_type="order.refunded").items] == [refund]


def test_invalid_filters_are_explained_and_kept(shop):
    visitor, path = Visitor(shop.app), f"/endpoints/{shop.acme.create(shop.hooks.url('/a')).id}"
    for name, value in (("event_type", "order.*"), ("since", "soon"), ("until", "2030-01-01T25:00")):
        page = visitor.get(path, params={"period": "custom", name: value}).text
        assert ('role="alert"' in page, f'name="{name}" value="{value}"' in page) == (True, True)
    extremes = {"period": "custom", "since": "0001-01-02T00:00", "until": "9999-12-31T23:59"}
    assert visitor.get(path, params=extremes).status_code == 200
