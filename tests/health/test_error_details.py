"""Exception details, error groups, payload access and duplicate warnings, through every interface."""

import html
import re
from dataclasses import replace
from typing import Any

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import BUSY, HOUR, INVALID, OK, SECOND, UNSURE, ConsoleRig
from tests.support.failing_deploy import api as api
from tests.support.failing_deploy import deploy, invoice
from tests.support.failing_deploy import scenario as scenario
from tests.support.policies import full_policy

from redrive.client import Client
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS, WEBHOOKS
from redrive.errors import ConfigError, Forbidden, NotFound
from redrive.health.bounded_queries import BoundedQueries
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow

FILE = f"{invoice.__module__.replace('.', '/')}.py"
LINE = invoice.__code__.co_firstlineno + 1
BUG = f"{FILE}:{LINE} in invoice"
ANY_LINE = rf"{FILE}:({LINE}|{LINE + 1}) in invoice"
ORDERS: list[dict[str, Any]] = [{}, {}, {"<vat>": 1}, {"<vat>": 1, "lines": "{"}, {"<vat>": 0, "lines": "[]"}]
EMPTY_FORM = {"content-type": "application/x-www-form-urlencoded"}


def link(page: str, text: str) -> str:
    return html.unescape(re.findall(rf'href="([^"]+)">{text}', page)[0])


@pytest.mark.promise("error-location")
def test_console_groups_dead_letters_by_failing_function_and_replays_one_group(scenario: ConsoleRig) -> None:
    ids = deploy(scenario, ORDERS, idempotent=True)
    browser = scenario.browser(role=Role.OPERATOR)
    groups = browser.get(link(browser.get("/deliveries?state=dead").text, "Group dead letters by error")).text
    assert re.search(ANY_LINE, groups)
    assert re.search(ANY_LINE, browser.get(link(groups, "<time")).text)

    preview = browser.get(link(groups, "Recover").replace("/recover", "/redrives/new")).text
    assert "processed twice" not in preview
    action = html.unescape(re.findall(r'action="(/redrives\?[^"]+)"', preview)[0])
    form = dict(re.findall(r'name="(seen-plan|rate|canary|halt|attempts)"[^>]* value="([^"]*)"', preview))
    assert browser.post(action, data={**form, "reason": "fixed the lookup"}).status_code == 200
    executed_ids = list[str]()
    for _ in range(3):
        scenario.desk.pass_time(SECOND)
        for replay in scenario.app.releases.list_running():
            scenario.app.releases._step(replay.id)
        deploy(scenario, [], lambda ctx, order: executed_ids.append(ctx.delivery_id), idempotent=True)
    assert sorted(executed_ids) == sorted(ids[:3])
    assert {dead_letter.delivery for dead_letter in scenario.app.operations.dead_letters().items} == set(ids[3:])


def test_dead_letter_filters_select_exactly_the_members_of_each_error_group(scenario: ConsoleRig, api: str) -> None:
    ids = deploy(scenario, ORDERS)
    with Client(api, scenario.token("ada")) as client:
        operations = client.operations
        groups = operations.dead_letter_errors()
        assert groups == scenario.app.operations.dead_letter_errors()
        assert ok("dead", "errors", "-o", "json").json["items"] == [group.as_dict() for group in groups]
        assert {group.error: group.count for group in groups} == {
            "KeyError": 3,
            "json.decoder.JSONDecodeError": 1,
            None: 1,
        }
        assert {group.filters["location"] for group in groups} == {f"{FILE} in invoice"}
        assert {group.error: group.location for group in groups}[None] == f"{FILE}:{LINE + 3} in invoice"
        cases = [(group.filters, group.count) for group in groups]
        location_counts = {FILE: 5, f"{FILE}:{LINE}": 2, f"{FILE}:{LINE // 10}": 0, BUG[:-1]: 0, "-": 0}
        location_counts |= {f"{FILE} in invoice": 5, f"{FILE} in invoic": 0, f"{FILE[:-1]} in invoice": 0}
        for filters, count in cases + [({"location": text}, count) for text, count in location_counts.items()]:
            assert len(operations.dead_letters(DeadLetterFilter(**filters)).items) == count, filters
            assert len(operations.search(DeliveryFilter(**filters)).items) == count, filters
            assert BoundedQueries(scenario.app.ledger, "ada").count(DeadLetterFilter(**filters)).count == count, filters
        assert f"{FILE} in invoice" in ok("dead", "errors").out
        client.cancel(error="KeyError", dead=True, reason="test orders")
        assert {dead_letter.delivery for dead_letter in operations.dead_letters().items} == set(ids[3:])


@pytest.mark.full_except("sqlite")
def test_exception_messages_are_opt_in_redacted_and_hidden_from_other_tenants(scenario: ConsoleRig, api: str) -> None:
    deploy(scenario, ORDERS)
    assert scenario.desk.ask("SELECT DISTINCT message FROM @attempt") == [(None,)]
    ids = deploy(scenario, [ORDERS[0], ORDERS[4]], tenant="zoe", store_error_message=True)
    assert scenario.app.operations.attempts(ids[1])[0].message == "no VAT number for ***"
    assert "<vat>" in ok("show", "--timeline", ids[0]).out
    browser = scenario.browser()
    for path in ("/errors", "/errors?all=1", f"/deliveries/{ids[0]}"):
        page = browser.get(path).text
        assert "&lt;vat&gt;" in page
        assert "<vat>" not in page
    page = scenario.browser("bob", Role.VIEWER, ["acme"]).get("/errors").text
    assert re.search(ANY_LINE, page)
    assert "vat&gt;" not in page
    with Client(api, scenario.token("ada", Role.VIEWER, ["acme"])) as client:
        assert {group.message for group in client.operations.dead_letter_errors()} == {None}


@pytest.mark.full_except("sqlite")
def test_response_excerpt_appears_with_the_attempt(scenario: ConsoleRig) -> None:
    scenario.destination("crm")
    (delivery,) = scenario.publish()
    scenario.work(replace(INVALID, excerpt="unknown_customer"))
    assert "unknown_customer" in scenario.browser().get(f"/deliveries/{delivery}").text
    for command in (("show", "--timeline"), ("show",), ("why",)):
        assert "unknown_customer" in ok(*command, delivery).out, command
    assert [group.error for group in scenario.app.operations.dead_letter_errors()] == [None]


@pytest.mark.promise("payload-audited")
@pytest.mark.full_except("sqlite")
def test_payload_needs_the_operator_role_and_each_view_is_audited(scenario: ConsoleRig, api: str) -> None:
    (delivery,) = deploy(scenario, [{"note": "<b>private"}])
    path = f"/deliveries/{delivery}"
    for role, tenant, error, status in ((Role.VIEWER, "acme", Forbidden, 403), (Role.ADMIN, "zoe", NotFound, 404)):
        assert (
            scenario.browser(f"web-{tenant}", role, [tenant]).post(f"{path}/payload", headers=EMPTY_FORM).status_code
            == status
        )
        with Client(api, scenario.token(tenant, role, [tenant])) as client, pytest.raises(error):
            client.operations.payload(delivery)
    browser = scenario.browser("grace", Role.OPERATOR, ["acme"])
    assert "private" not in browser.get(path).text
    response = browser.post(f"{path}/payload", headers=EMPTY_FORM)
    assert "&lt;b&gt;private" in response.text
    assert "no-store" in response.headers["cache-control"]
    with Client(api, scenario.token("ada", Role.OPERATOR)) as client:
        assert client.operations.payload(delivery) == scenario.app.operations.payload(delivery)
    ok("show", delivery, "--payload", "-o", "json")
    views = scenario.desk.ask(
        "SELECT source, target FROM @audit WHERE action = 'delivery.payload_viewed' ORDER BY audit"
    )
    assert views == [(source, delivery) for source in ("console", "api", "cli")]


@pytest.mark.promise("idempotent-handler")
def test_marking_a_handler_idempotent_affects_only_later_attempts_and_is_reversible(scenario: ConsoleRig) -> None:
    def ambiguous_ids() -> set[str]:
        ids = {
            dead_letter.delivery
            for dead_letter in scenario.app.operations.dead_letters().items
            if dead_letter.ambiguous
        }
        assert ids == {
            dead_letter.delivery
            for dead_letter in scenario.app.operations.dead_letters(DeadLetterFilter(ambiguous=True)).items
        }
        preview = scenario.app.plans.preview(Selection())
        assert (preview.left_out, preview.in_doubt) == ({"in_doubt": len(ids)}, 0)
        return ids

    (before,) = deploy(scenario, [{}])
    (after,) = deploy(scenario, [{}], idempotent=True)
    deploy(scenario, [], idempotent=True)
    assert ambiguous_ids() == {before}
    assert scenario.app.operations.show(after).policy_version == scenario.app.operations.show(before).policy_version
    deploy(scenario, [])
    assert ambiguous_ids() == {before, after}
    with pytest.raises(ConfigError):
        deploy(scenario, [], idempotent="no")


def test_missing_response_and_error_response_are_shown_as_different_duplicate_risks(scenario: ConsoleRig) -> None:
    scenario.destination("crm", policy=full_policy(max_attempts=2))
    (lost,) = scenario.publish()
    scenario.work(UNSURE)
    failed = scenario.publish(2)
    for _ in range(2):
        scenario.desk.pass_time(10 * SECOND)
        scenario.work(BUSY)
    for flag, ids, ambiguity in ((True, [lost], "no_response"), (False, failed, "error_response")):
        dead_letters = scenario.app.operations.dead_letters(DeadLetterFilter(response_lost=flag)).items
        assert {dead_letter.delivery: dead_letter.ambiguity for dead_letter in dead_letters} == dict.fromkeys(
            ids, ambiguity
        )
    assert scenario.app.plans.preview(Selection()).ambiguities == {"no_response": 1, "error_response": 2}
    browser = scenario.browser()
    assert lost in browser.get("/deliveries?state=dead&doubt=1&response_lost=1").text
    assert "2 with an error response" in browser.get(f"/destinations/{scenario.ids['crm']}").text
    preview = browser.get("/redrives/new?tenant=acme").text
    assert "1 may be processed twice" in preview
    filtered_preview = browser.get(link(preview, "Exclude them")).text
    assert "2 dead letters" in filtered_preview
    assert "processed twice" not in filtered_preview


def test_bulk_retry_preview_warns_about_possible_duplicates(scenario: ConsoleRig, api: str) -> None:
    slow_policy = full_policy(max_attempts=3, max_age=24 * HOUR, base=8 * HOUR, cap=8 * HOUR)
    ids = {
        "exception": deploy(scenario, [{}], policy=slow_policy),
        "idempotent": deploy(scenario, [{}], policy=slow_policy, idempotent=True),
    }
    scenario.destination("crm", policy=slow_policy)
    for kind, outcome in (("no_response", UNSURE), ("error_response", BUSY)):
        ids[kind] = scenario.publish()
        scenario.work(outcome)
    with Client(api, scenario.token("ann")) as client:
        for kind, (delivery_id,) in ids.items():
            view, warned = scenario.app.operations.show(delivery_id), kind in ("exception", "no_response")
            assert view.ambiguity == kind
            for preview in (
                client.preview_retry([delivery_id]),
                scenario.app.preview_cancellation([delivery_id]).summary,
            ):
                assert (preview.ambiguous, preview.ambiguities) == (view.ambiguous, {kind: 1})
                assert (any(preview.warnings()), any(preview.notes())) == (warned, not warned)


@pytest.mark.promise("count-throttled")
def test_rate_limited_requests_are_shown_and_can_count_against_max_attempts(scenario: ConsoleRig) -> None:
    scenario.destination("default", policy=full_policy(max_attempts=3))
    metered = scenario.destination("capped", policy=full_policy(max_attempts=3))
    settings_digest = scenario.app.destinations.get(metered).settings.digest()
    form = {"count_throttled": "yes", "reason": "billed per request", "seen-edition": settings_digest}
    browser = scenario.browser()
    assert browser.post(f"/destinations/{metered}/settings", data=form).status_code == 200
    default, capped = scenario.to("default", "capped")
    for _ in range(5):
        scenario.work(replace(BUSY, retry_after_us=SECOND))
        scenario.desk.pass_time(HOUR)
    views = map(scenario.app.operations.show, (default, capped))
    assert [(view.disposition, view.attempt, view.throttled) for view in views] == [("waiting", 0, 5), ("dead", 3, 0)]
    for text in (browser.get(f"/deliveries/{default}").text, ok("show", "--timeline", default).out):
        assert "5 requests" in text
        assert "request 5" in text
    assert scenario.work(OK) == 1


@pytest.mark.full_except("sqlite")
def test_client_and_cli_accept_the_option_to_count_throttled_requests_as_attempts(
    scenario: ConsoleRig, api: str
) -> None:
    capped = full_policy(count_throttled=True)
    scenario.app.handler("invoice", policy=capped)(invoice)
    with Client(api, scenario.token("ada")) as client:
        for policy in (capped, JOBS):
            job = client.enqueue("invoice", {}, key=str(policy.version), policy=policy)
            assert scenario.app.operations.policy(job.delivery_id) == policy
    crm = scenario.destination("crm")
    ok("destination", "change", crm, "--count-throttled")
    assert scenario.app.destinations.get(crm).settings.policy.count_throttled


def test_default_retry_policy_hashes_match_earlier_releases() -> None:
    assert (JOBS.version, WEBHOOKS.version) == (7880047832668983803, 2973221980644504153)
