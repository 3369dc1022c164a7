"""The console's search for an idempotency key or event ID, as it was typed."""

import re
import threading

import pytest
from tests.support.console_forms import link
from tests.support.console_rig import console_rig

from redrive.app import JobSpec
from redrive.console.key_search import look_up_key
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS

pytestmark = pytest.mark.slow

TIME_LIMIT = "redrive.ledger.queries.text_search._TIME_LIMIT_S"
STRINGS = ("welcome:917", "customer:5", "tenant:7:welcome", "mail  dead 7", "evt_1Nx4", "ann@example.com", "/")
KEYS = {"welcome/917": ("welcome", 917), "1001": 1001, '["receipt",1001]': ("receipt", 1001), '["a", "b"]': ("a", "b")}
KEYS |= {"['b', 3]": ("b", 3), r"""[ 'o\'b', "o'c", '"', true ]""": ("o'b", "o'c", '"', True)}


@pytest.fixture
def rig(url, monkeypatch):
    monkeypatch.setattr(TIME_LIMIT, 600)
    monkeypatch.setattr("redrive.console.key_search._WAIT_S", 600)
    with console_rig(url) as rig:
        yield rig


def enqueue(rig, key, tenant="acme"):
    spec = JobSpec("mail", {}, key=key, tenant=tenant, policy=JOBS)
    return rig.app.enqueue_many([spec], allow_unknown=True)[0].delivery_id


def get_page(client, url, **params):
    return client.get(url, params=params or None).text


def listed(page):
    return set(re.findall(r'href="/deliveries/(dlv_\w+)', page))


@pytest.mark.parametrize("method", ["lookup", "scan"])
def test_jobs_and_events_are_found_by_the_typed_key(rig, monkeypatch, method):
    rig.destination("crm", "zoe")
    expected = {
        text: {enqueue(rig, key), *rig.app.publish("order.paid", {}, event_id=key, tenant="zoe").deliveries}
        for text, key in (KEYS | {text: text for text in STRINGS}).items()
    }
    enqueue(rig, "other", tenant="1001")
    if method == "lookup":
        monkeypatch.setattr(TIME_LIMIT, 0)
    else:
        monkeypatch.setattr(type(rig.app.operations), "_find_by_key", lambda *args, **kwargs: [])
        expected["1001"] |= expected['["receipt",1001]']  # a scan also finds part of a key
        expected["/"].update(*(expected[text] for text, key in KEYS.items() if isinstance(key, tuple)))
    ops = rig.browser()
    assert {text: listed(get_page(ops, "/deliveries", search=text)) for text in expected} == expected


def test_partial_search_can_be_continued_and_stays_within_the_users_tenants(rig, monkeypatch):
    jobs = {tenant: enqueue(rig, "old", tenant) for tenant in ("zoe", "acme")}
    for key in range(4):
        enqueue(rig, key)
    monkeypatch.setattr(type(rig.app.operations), "_find_by_key", lambda *args, **kwargs: [])
    monkeypatch.setattr("redrive.ledger.queries.text_search._RANGE_ROWS", 2)
    assert listed(get_page(rig.browser(), "/deliveries", search="old")) == set(jobs.values())
    monkeypatch.setattr(TIME_LIMIT, 0)
    user = rig.browser("own", Role.VIEWER, ["acme"])
    page = get_page(user, "/deliveries", search="old")
    assert not listed(page)
    monkeypatch.setattr(TIME_LIMIT, 600)
    assert listed(get_page(user, link(page, "Search older deliveries"))) == {jobs["acme"]}


def test_slow_lookup_in_every_tenant_does_not_hold_the_page(rig, monkeypatch):
    job, _, ops, may_finish = enqueue(rig, "old"), enqueue(rig, "new"), rig.browser(), threading.Event()
    monkeypatch.setattr(TIME_LIMIT, 0)
    with monkeypatch.context() as patch:
        patch.setattr("redrive.console.key_search._WAIT_S", 0)
        patch.setattr(
            "redrive.console.key_search.look_up_key", lambda *args: may_finish.wait(60) and look_up_key(*args)
        )
        page = get_page(ops, "/deliveries", q="old")
    may_finish.set()
    assert (listed(page), listed(get_page(ops, link(page, "Check again")))) == (set(), {job})


def test_user_of_several_tenants_is_led_to_the_one_with_the_key(rig):
    jobs = {tenant: enqueue(rig, ("welcome", 917), tenant) for tenant in ("zoe", "zenith")}
    user = rig.browser("own", Role.VIEWER, ["acme", "zoe"])
    page = get_page(user, "/deliveries", search="welcome/917")
    assert "zenith" not in page
    assert listed(get_page(user, link(page.partition("other tenants")[2], "zoe"))) == {jobs["zoe"]}
