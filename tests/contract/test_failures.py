"""Exception details, error groups, payload access and duplicate warnings, through every interface."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import ok
from tests.acceptance.console_rig import BUSY, HOUR, INVALID, OK, SECOND, UNSURE, Night, night
from tests.contract.reads_support import LEDGERS, place

from redrive import UNIQUE, Context, Permanent, Policy, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import WEBHOOKS
from redrive.errors import ConfigError, Forbidden, NotFound
from redrive.insight.bounded_queries import BoundedQueries
from redrive.ledger.integrity.verify import verify
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.recovery.preview import Selection


def invoice(ctx: Context, order: dict[str, Any]) -> None:
    vat = order["<vat>"]
    json.loads(order["lines"])
    if not vat:
        raise Permanent("no VAT number for ada@example.com")


FILE = f"{__name__.replace('.', '/')}.py"
LINE = invoice.__code__.co_firstlineno + 1
BUG = f"{FILE}:{LINE} in invoice"
ORDERS: list[dict[str, Any]] = [{}, {}, {"<vat>": 1}, {"<vat>": 1, "lines": "{"}, {"<vat>": 0, "lines": "[]"}]
EMPTY_FORM = {"content-type": "application/x-www-form-urlencoded"}
ONCE = Policy(max_attempts=1)


@pytest.fixture(params=LEDGERS)
def here(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Night]:
    with night(place(request, tmp_path)) as made:
        monkeypatch.setenv("REDRIVE_LEDGER", made.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        made.desk.change("UPDATE @worker SET stopped_at = 1")
        yield made
        assert verify(made.desk.ledger).problems == ()


@pytest.fixture
def api(here: Night) -> Iterator[str]:
    server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


def deploy(here: Night, orders: list[Any], function: Any = invoice, tenant: str = "acme", **options: Any) -> list[str]:
    """Enqueue the orders, run a worker with this version of the handler, and return the delivery IDs."""
    with Redrive(here.desk.url, environment="test", clock=here.desk.clock) as app:
        app.handler("invoice", **{"policy": ONCE, **options})(function)
        ids = [app.enqueue("invoice", order, key=UNIQUE, tenant=tenant).delivery_id for order in orders]
        app.run(burst=True)
    return ids


def link(page: str, text: str) -> str:
    return html.unescape(re.findall(rf'href="([^"]+)">{text}', page)[0])


@pytest.mark.promise("error-location")
def test_console_leads_to_the_failing_line_and_replays_only_that_group(here: Night) -> None:
    ids = deploy(here, ORDERS, idempotent=True)
    browser = here.browser(role=Role.OPERATOR)
    groups = browser.get(link(browser.get("/").text, "group by error")).text
    assert BUG in groups
    assert BUG in browser.get(link(groups, "<time")).text

    preview = browser.get(link(groups, "Replay this group")).text
    assert "processed twice" not in preview
    action = html.unescape(re.findall(r'action="(/redrives\?[^"]+)"', preview)[0])
    form = dict(re.findall(r'name="(seen-plan|rate|canary|halt|attempts)"[^>]* value="([^"]*)"', preview))
    assert browser.post(action, data={**form, "reason": "fixed the lookup"}).status_code == 200
    ran = list[str]()
    for _ in range(3):
        here.desk.pass_time(SECOND)
        for replay in here.app.releases.list_running():
            here.app.releases.step(replay.id)
        deploy(here, [], lambda ctx, order: ran.append(ctx.delivery_id), idempotent=True)
    assert sorted(ran) == sorted(ids[:2])
    assert {one.delivery for one in here.app.operations.dead_letters().items} == set(ids[2:])


def test_filters_select_exactly_each_group(here: Night, api: str) -> None:
    ids = deploy(here, ORDERS)
    with Client(api, here.token("ada")) as client:
        operations = client.operations
        groups = operations.dead_letter_errors()
        assert groups == here.app.operations.dead_letter_errors()
        assert ok("dead", "errors", "-o", "json").json["items"] == [group.as_dict() for group in groups]
        assert {(group.error, group.location, group.count) for group in groups} == {
            ("KeyError", BUG, 2),
            ("KeyError", f"{FILE}:{LINE + 1} in invoice", 1),
            ("json.decoder.JSONDecodeError", f"{FILE}:{LINE + 1} in invoice", 1),
            (None, f"{FILE}:{LINE + 3} in invoice", 1),
        }
        cases = [(group.filters, group.count) for group in groups]
        places = {FILE: 5, f"{FILE}:{LINE}": 2, f"{FILE}:{LINE // 10}": 0, BUG[:-1]: 0, "-": 0}
        for filters, count in cases + [({"location": text}, count) for text, count in places.items()]:
            assert len(operations.dead_letters(DeadLetterFilter(**filters)).items) == count, filters
            assert len(operations.search(DeliveryFilter(**filters)).items) == count, filters
            assert BoundedQueries(here.app.ledger, "ada").count(DeadLetterFilter(**filters)).count == count, filters
        assert BUG in ok("dead", "errors").out
        client.dead_letters.discard(Selection(DeadLetterFilter(error="KeyError")), reason="test orders")
        assert {one.delivery for one in operations.dead_letters().items} == set(ids[3:])


@pytest.mark.full_except("sqlite")
def test_messages_are_opt_in_redacted_and_limited_to_the_tenant(here: Night, api: str) -> None:
    deploy(here, ORDERS)
    assert here.desk.ask("SELECT DISTINCT message FROM @attempt") == [(None,)]
    ids = deploy(here, ORDERS, tenant="zoe", store_error_message=True)
    assert here.app.operations.attempts(ids[4])[0].message == "no VAT number for ***"
    assert "<vat>" in ok("dead", "show", ids[0]).out
    browser = here.browser()
    for path in ("/errors", "/errors?all=1", f"/deliveries/{ids[0]}"):
        page = browser.get(path).text
        assert "&lt;vat&gt;" in page
        assert "<vat>" not in page
    page = here.browser("bob", Role.VIEWER, ["acme"]).get("/errors").text
    assert BUG in page
    assert "vat&gt;" not in page
    with Client(api, here.token("ada", Role.VIEWER, ["acme"])) as client:
        assert {group.message for group in client.operations.dead_letter_errors()} == {None}


@pytest.mark.full_except("sqlite")
def test_response_excerpt_appears_with_the_attempt(here: Night) -> None:
    here.destination("crm")
    (delivery,) = here.publish()
    here.work(replace(INVALID, excerpt="unknown_customer"))
    assert "unknown_customer" in here.browser().get(f"/deliveries/{delivery}").text
    for command in (("dead", "show"), ("delivery", "show"), ("timeline",), ("why",)):
        assert "unknown_customer" in ok(*command, delivery).out, command
    assert [group.error for group in here.app.operations.dead_letter_errors()] == [None]


@pytest.mark.promise("payload-audited")
@pytest.mark.full_except("sqlite")
def test_payload_needs_the_operator_role_and_each_view_is_audited(here: Night, api: str) -> None:
    (delivery,) = deploy(here, [{"note": "<b>private"}])
    path = f"/deliveries/{delivery}"
    for role, tenant, error, status in ((Role.VIEWER, "acme", Forbidden, 403), (Role.ADMIN, "zoe", NotFound, 404)):
        assert (
            here.browser(f"web-{tenant}", role, [tenant]).post(f"{path}/payload", headers=EMPTY_FORM).status_code
            == status
        )
        with Client(api, here.token(tenant, role, [tenant])) as client, pytest.raises(error):
            client.operations.payload(delivery)
    browser = here.browser("grace", Role.OPERATOR, ["acme"])
    assert "private" not in browser.get(path).text
    shown = browser.post(f"{path}/payload", headers=EMPTY_FORM)
    assert "&lt;b&gt;private" in shown.text
    assert "no-store" in shown.headers["cache-control"]
    with Client(api, here.token("ada", Role.OPERATOR)) as client:
        assert client.operations.payload(delivery) == here.app.operations.payload(delivery)
    ok("delivery", "show", delivery, "--payload", "-o", "json")
    views = here.desk.ask("SELECT source, target FROM @audit WHERE action = 'delivery.payload_viewed' ORDER BY audit")
    assert views == [(source, delivery) for source in ("console", "api", "cli")]


@pytest.mark.promise("idempotent-handler")
def test_idempotent_declaration_covers_only_its_own_attempts_and_can_be_withdrawn(here: Night) -> None:
    def warned() -> set[str]:
        ids = {one.delivery for one in here.app.operations.dead_letters().items if one.ambiguous}
        assert ids == {one.delivery for one in here.app.operations.dead_letters(DeadLetterFilter(ambiguous=True)).items}
        preview = here.app.plans.preview(Selection())
        assert (preview.left_out, preview.in_doubt) == ({"in_doubt": len(ids)}, 0)
        return ids

    (before,) = deploy(here, [{}])
    (after,) = deploy(here, [{}], idempotent=True)
    deploy(here, [], idempotent=True)
    assert warned() == {before}
    assert here.app.operations.show(after).policy_version == here.app.operations.show(before).policy_version
    deploy(here, [])
    assert warned() == {before, after}
    with pytest.raises(ConfigError):
        deploy(here, [], idempotent="no")


def test_lost_response_differs_from_an_error_response(here: Night) -> None:
    here.destination("crm", policy=Policy(max_attempts=2))
    (lost,) = here.publish()
    here.work(UNSURE)
    failed = here.publish(2)
    for _ in range(2):
        here.desk.pass_time(10 * SECOND)
        here.work(BUSY)
    for flag, ids, ambiguity in ((True, [lost], "no_response"), (False, failed, "error_response")):
        letters = here.app.operations.dead_letters(DeadLetterFilter(response_lost=flag)).items
        assert {one.delivery: one.ambiguity for one in letters} == dict.fromkeys(ids, ambiguity)
    assert here.app.plans.preview(Selection()).ambiguities == {"no_response": 1, "error_response": 2}
    browser = here.browser()
    assert lost in browser.get(link(browser.get("/").text, "1 with an unknown")).text
    assert "2 with an error response" in browser.get(f"/destinations/{here.ids['crm']}").text
    preview = browser.get("/redrives/new?tenant=acme").text
    assert "1 may be processed twice" in preview
    rest = browser.get(link(preview, "Exclude them")).text
    assert "2 dead letters" in rest
    assert "processed twice" not in rest


def test_retry_preview_warns_as_a_replay_does(here: Night, api: str) -> None:
    slow = Policy(max_attempts=3, max_age=24 * HOUR, base=8 * HOUR, cap=8 * HOUR)
    ids = {"exception": deploy(here, [{}], policy=slow), "idempotent": deploy(here, [{}], policy=slow, idempotent=True)}
    here.destination("crm", policy=slow)
    for kind, outcome in (("no_response", UNSURE), ("error_response", BUSY)):
        ids[kind] = here.publish()
        here.work(outcome)
    with Client(api, here.token("ann")) as client:
        for kind, (one,) in ids.items():
            view, warned = here.app.operations.show(one), kind in ("exception", "no_response")
            assert view.ambiguity == kind
            for preview in (client.bulk.preview_retry([one]), here.app.bulk.preview_cancel([one])):
                assert (preview.ambiguous, preview.ambiguities) == (view.ambiguous, {kind: 1})
                assert (any(preview.warnings()), any(preview.notes())) == (warned, not warned)


@pytest.mark.promise("count-throttled")
def test_throttled_requests_are_shown_and_can_be_capped(here: Night) -> None:
    here.destination("default", policy=Policy(max_attempts=3))
    metered = here.destination("capped", policy=Policy(max_attempts=3))
    edition = here.app.destinations.get(metered).settings.digest()
    form = {"count_throttled": "yes", "reason": "billed per request", "seen-edition": edition}
    browser = here.browser()
    assert browser.post(f"/destinations/{metered}/settings", data=form).status_code == 200
    default, capped = here.to("default", "capped")
    for _ in range(5):
        here.work(replace(BUSY, retry_after_us=SECOND))
        here.desk.pass_time(HOUR)
    views = map(here.app.operations.show, (default, capped))
    assert [(one.disposition, one.attempt, one.throttled) for one in views] == [("waiting", 0, 5), ("dead", 3, 0)]
    for text in (browser.get(f"/deliveries/{default}").text, ok("delivery", "timeline", default).out):
        assert "5 requests" in text
        assert "request 5" in text
    assert here.work(OK) == 1


@pytest.mark.full_except("sqlite")
def test_count_throttled_is_accepted_by_the_client_and_cli(here: Night, api: str) -> None:
    capped = Policy(count_throttled=True)
    here.app.handler("invoice", policy=capped)(invoice)
    with Client(api, here.token("ada")) as client:
        for policy in (capped, Policy()):
            job = client.enqueue("invoice", {}, key=str(policy.version), policy=policy)
            assert here.app.operations.policy(job.delivery_id) == policy
    crm = here.destination("crm")
    ok("destination", "change", crm, "--count-throttled")
    assert here.app.destinations.get(crm).settings.policy.count_throttled


def test_default_policy_versions_are_those_of_earlier_releases() -> None:
    assert (Policy().version, WEBHOOKS.version) == (7880047832668983803, 2973221980644504153)
