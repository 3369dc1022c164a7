"""Console pages and forms, without JavaScript."""

import csv
import html
import re
import time
import tomllib
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop, run_worker
from tests.support.cli_rig import ok, receiver
from tests.support.console_forms import BlockedPlans, form, link, page_text, plan_replay, press, visible
from tests.support.console_rig import (
    BUSY,
    HOUR,
    INVALID,
    OK,
    SAME_ORIGIN,
    SECOND,
    UNAUTHORISED,
    UNSURE,
    ConsoleRig,
    console_rig,
    swept_app,
)
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.waiting import until
from tests.support.wording import mentions

from redrive import AddressPolicy, DestinationSettings, Redrive
from redrive.app import JobSpec
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.units import DAY
from redrive.errors import LedgerUnavailable
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.limits.scopes import scope_options
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import SigningSecret

pytestmark = pytest.mark.slow

RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR)
ONCE = full_policy(max_attempts=1, max_age=HOUR)


@pytest.fixture
def testbed(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    location = ledger_location(request, tmp_path) if hasattr(request, "param") else tmp_path / "ledger.db"
    with console_rig(location) as rig:
        yield rig


@pytest.mark.promise("console-recovery", "console-says-why")
def test_operator_replays_dead_letters_end_to_end(testbed: ConsoleRig) -> None:
    testbed.destination("accounting")
    testbed.publish(3)
    testbed.work()
    testbed.desk.pass_time(60 * SECOND)
    testbed.publish(25)
    testbed.work(UNAUTHORISED)
    ops, approver = testbed.browser("ops", Role.OPERATOR), testbed.browser("boss", Role.APPROVER)

    home = ops.get("/").text
    assert mentions(visible(home), "accounting", "failing", "08:01 UTC", "rejects our credentials")
    assert mentions(visible(home), "accounting", "401")
    assert "Check the receiver’s credentials" in visible(home)
    destination = press(ops, home, "Pause accounting")
    assert "Paused since 08:01 UTC, until resumed" in visible(destination)
    assert "is paused by" not in visible(destination), "the page itself says so"
    assert mentions(page_text(ops, "/"), "accounting", "paused", "08:01 UTC")
    assert "dead letters 25" in page_text(ops, "/")
    held = plan_replay(ops, destination, "Recover</a>")
    assert mentions(visible(held), "Next step: fix", "test accounting")
    assert mentions(visible(held), "25 dead letters can", "accounting", "resume")
    assert "accounting credential_refused 25 · 25 ·" in visible(held), "what would come back is looked at before"
    assert "canary batch cannot be sent" in visible(held)
    pacing = {"rate": "1", "canary": "0", "halt": "5", "attempts": "1"}
    refused = ops.post("/redrives", data={"reason": "from a page of before", **pacing})
    assert (refused.status_code, "25 paused. Resume" in visible(refused.text)) == (422, True)
    destination = ops.get(link(held, "Go to accounting")).text
    press(ops, destination, "Resume accounting", reason="the new secret works")

    dead = ops.get(link(home, "25")).text
    assert visible(dead).count("credential_refused") >= 25
    plan = plan_replay(ops, dead, "Recover (25 dead)")
    assert mentions(visible(plan), "25 dead letters can", "accounting")
    requested = press(ops, plan, "Request approval to replay 25", reason="new secret", canary="5")
    assert "someone else must approve" in visible(requested)

    waiting = approver.get(link(approver.get("/redrives").text, "accounting, 25")).text
    action, filled = form(waiting, "Approve and start")
    rejected = approver.post(action, data=filled | {"name": "bank", "reason": "checked", "decision": "approve"})
    assert rejected.status_code == 422
    assert "type accounting" in visible(rejected.text)
    assert 'value="checked"' in rejected.text, "what was filled in stays"
    running = press(approver, waiting, "Approve and start", name="accounting", reason="checked", decision="approve")
    assert "0 delivered, 0 failed again" in visible(running)

    testbed.app.releases._step(testbed.app.plans.list()[0].id)
    assert mentions(page_text(ops, "/audit"), "accounting", "running", "1 of 25", "10/s")
    testbed.work({"accounting": INVALID})
    halted = press(ops, ops.get("/").text, "Pause replay", reason="one failed")
    assert "Halted by you at" in visible(halted)
    assert "24 not sent" in visible(halted)
    assert "Sent per 10 s" in visible(halted)
    press(ops, halted, "Resume", reason="that one was odd", rate="5")
    testbed.release({"accounting": OK})
    report = ops.get(link(ops.get("/redrives").text, "accounting, 25")).text
    assert mentions(visible(report), "Done", "24 of 25", "delivered", "1 failed")
    table = list(csv.DictReader(ops.get(link(report, "Download as CSV")).text.splitlines()))
    assert Counter(row["state"] for row in table) == {"delivered": 24, "failed": 1}
    assert [row["why"] for row in table if row["state"] == "failed"] == ["http_4xx"]


@pytest.mark.promise("console-says-why")
def test_failing_jobs_show_their_handler_and_error(testbed: ConsoleRig) -> None:
    """These jobs have no destination to pause, and their side effects are unknown."""
    testbed.app.enqueue_many([JobSpec("job", {"n": n}, key=n, policy=ONCE) for n in range(6)], allow_unknown=True)
    testbed.work(RAISED)
    ops = testbed.browser()
    home = ops.get("/").text
    assert "Handler job has been failing" in visible(home)
    assert mentions(page_text(ops, link(home, "Recover")), "6 dead letters", "may have taken effect")
    held = ops.get("/redrives/new?handler=job").text
    assert mentions(visible(held), "Next step", "side effects")
    assert mentions(visible(ops.get(link(held, "Include the 6")).text), "6 dead letters can", "jobs")


@pytest.mark.promise("console-says-why")
@pytest.mark.full
def test_overview_explains_why_due_deliveries_have_not_started(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish()
    testbed.work()
    (waiting_id,) = testbed.publish()
    gate = Gate(GateKind.TENANT, "acme")
    testbed.app.pause(**scope_options(gate), reason="moving", actor="ada")
    testbed.desk.change("UPDATE @worker SET seen_at = ?", testbed.desk.now + HOUR)
    users = testbed.browser(), testbed.browser("their own", Role.OPERATOR, ["acme"])
    for user in users:
        page = page_text(user, "/")
        assert mentions(page, "Tenant acme", "paused", "08:00 UTC", "ada", "moving", "resumed manually")
        assert "redrive resume --tenant acme --reason" in page
    testbed.desk.pass_time(10 * 60 * SECOND)
    for user in users:
        page = user.get("/").text
        assert mentions(visible(page), "tenant acme", "no end time", "stuck")
        assert f"/deliveries/{waiting_id}" in page
    press(users[1], page, "Resume acme", reason="moved")
    for user in users:
        assert 'data-blocker="not_starting"' in user.get("/").text
    testbed.destination("bank")
    testbed.app.pause(destination=testbed.ids["bank"], as_is=True, reason="moving", actor="ada")
    testbed.publish()
    assert mentions(page_text(users[0], "/"), "bank", "paused", "08:10 UTC")
    assert re.findall(r'data-blocker="(\w+)"', users[0].get("/").text) == ["not_starting", "paused"]
    testbed.work()
    assert re.findall(r'data-blocker="(\w+)"', users[0].get("/").text) == ["paused"]


@pytest.mark.promise("console-says-why")
def test_overview_includes_older_dead_letters(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    testbed.publish(6)
    testbed.work(INVALID)
    testbed.publish()
    testbed.work()
    testbed.desk.pass_time(5 * HOUR)
    ops = testbed.browser()
    home = ops.get("/").text
    assert "No action needed" not in visible(home)
    assert mentions(visible(home), "bank", "422", "is back")
    assert "Open dead letters 6" in visible(home)
    assert page_text(ops, link(home, "6")).count("http_4xx") >= 6
    testbed.publish(5)
    testbed.work(INVALID)
    home = ops.get("/").text
    assert "Recover 11 deliveries" in page_text(ops, link(home, "Recover"))


def test_overview_tells_a_read_only_user_to_contact_an_operator(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(6)
    testbed.work(UNAUTHORISED)
    page = page_text(testbed.browser("eve", Role.VIEWER), "/")
    assert "portal has been failing" in page
    assert "contact an operator" in page
    assert "No action needed" not in page
    assert "Recover portal" not in page
    assert "Pause portal" not in page


def test_destination_page_says_unknown_outcomes_were_not_counted_when_there_are_too_many_dead_letters(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(6)
    testbed.work(UNSURE)
    monkeypatch.setattr("redrive.health.destination_survey._MAX_INSPECTED", 5)
    ops = testbed.browser()
    page = ops.get(f"/destinations/{testbed.ids['portal']}").text
    assert "possible effects not counted" in visible(page)
    assert page_text(ops, link(page, "possible effects")).count("unknown outcome") == 6


def test_backlog_beyond_the_scan_limit_is_shown_as_not_counted_instead_of_empty(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.MAX_SCANNED", 5)
    testbed.destination("portal")
    testbed.publish(9)
    jobs = [JobSpec("job", {}, key=1, destination="far", policy=full_policy(max_age="30d"))]
    testbed.app.enqueue_many(jobs, allow_unknown=True)
    testbed.app.pause(destination="far", as_is=True, reason="moving", actor="ann")
    ops = testbed.browser()
    page = page_text(ops, "/destinations/far")
    assert "Waiting deliveries were not counted" in page
    assert "No deliveries are waiting" not in page
    assert "portal acme healthy · 6+ not counted" in page_text(ops, "/destinations")


def test_recovering_from_the_overview_leaves_out_dead_letters_that_took_effect(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    testbed.publish(5)
    testbed.work(UNAUTHORISED)
    testbed.publish(1)
    testbed.work(UNSURE)
    for seq in (1, 2):  # its worker came back after the lease had ended
        late = "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (?, ?, 'evidence_delivered', 0, 1)"
        testbed.desk.change(late, seq, testbed.desk.now)
    ops = testbed.browser()
    previews = re.findall(r'href="(/recover[^"]*)"', ops.get("/").text)
    (refused,) = (html.unescape(url) for url in previews if "credential_refused" in url and "incident=" not in url)
    preview = page_text(ops, refused)
    assert "Dead, to replay 3" in preview
    assert "2 dead Already took effect" in preview


def test_expired_replay_page_links_to_a_new_plan_for_its_unsent_deliveries(testbed: ConsoleRig) -> None:
    bank = testbed.destination("bank")
    testbed.publish(4)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(DeadLetterFilter(destination=bank, since=0)), reason="mended")
    testbed.desk.pass_time(3 * HOUR)
    ops = testbed.browser()
    page = ops.get(f"/redrives/{plan.id}").text
    assert "replay of the remaining 4" in visible(page)
    assert "No action needed" not in visible(page)
    new_plan = page_text(ops, link(page, "Plan a replay"))
    assert mentions(new_plan, "4 dead letters can", "bank")
    assert "--since 1970" in new_plan, "by the same choice"


def test_replay_page_links_to_a_new_plan_only_if_its_filter_fits_in_a_url(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    first, second, third, *_ = testbed.publish(5)
    testbed.work(INVALID)
    settled, by_ids, narrow = (
        testbed.app.plans.create(selection, reason="mended")
        for selection in (
            Selection(deliveries=(first,), allow_in_doubt=True),
            Selection(deliveries=(second, third)),
            Selection(DeadLetterFilter(status=422)),
        )
    )
    testbed.desk.pass_time(3 * HOUR)
    ops = testbed.browser()
    url = link(ops.get(f"/redrives/{settled.id}").text, "Plan a replay")
    assert url.endswith(f"/redrives/new?delivery={first}"), "that the receiver was asked, somebody says anew"
    assert link(ops.get(f"/redrives/{narrow.id}").text, "Plan a replay").endswith("/redrives/new?status=422")
    page = ops.get(f"/redrives/{by_ids.id}").text
    assert "replay of the remaining 2" in visible(page)
    assert "/redrives/new" not in page, "the link would select every dead letter"
    assert link(page, "Download as CSV") == f"/redrives/{by_ids.id}.csv"


def test_replay_page_does_not_count_discarded_dead_letters_as_remaining(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    delivery_id, _ = testbed.publish(2)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended")
    testbed.app.cancel([delivery_id], dead=True, reason="test data")
    testbed.app.releases.start(plan.id)
    testbed.release()
    page = page_text(testbed.browser(), f"/redrives/{plan.id}")
    assert "No action needed" in page
    assert "skipped discarded" in page


def test_replay_needs_approval_by_a_second_user_whose_typed_confirmation_may_contain_a_comma(
    testbed: ConsoleRig,
) -> None:
    for tenant in ("Acme, Inc", "zoe"):
        testbed.destination("bank", tenant)
    testbed.publish(12, "Acme, Inc")
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended", actor="ann@laptop")
    requester_page = page_text(testbed.browser("Ann@bastion", Role.APPROVER), f"/redrives/{plan.id}")
    assert "someone else must approve" in requester_page
    assert "approver other than ann@laptop" in requester_page
    approver = testbed.browser("boss", Role.APPROVER)
    page = approver.get(f"/redrives/{plan.id}").text
    press(approver, page, "Approve and start", name="bank of tenant Acme, Inc", reason="fine", decision="approve")
    assert testbed.app.plans.show(plan.id).approver == "boss"


def test_discarded_dead_letter_is_not_offered_for_replay_after_a_late_outcome_arrives(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    (delivery_id,) = testbed.publish()
    testbed.work(INVALID)
    testbed.app.cancel([delivery_id], dead=True, reason="a test")
    for fence in range(2, 6):
        late = "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (1, ?, 'evidence_retryable', 0, ?)"
        testbed.desk.change(late, testbed.desk.now, fence)
    page = page_text(testbed.browser(), f"/deliveries/{delivery_id}")
    assert mentions(page, "discarded", "cannot be replayed")
    assert "Plan a replay" not in page


def test_small_replay_starts_without_approval(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    ops = testbed.browser("ops", Role.OPERATOR)
    plan = ops.get("/redrives/new?since=3h").text
    empty = ops.post(*form(plan, "Replay 3")[:1], data=form(plan, "Replay 3")[1] | {"reason": " "})
    assert (empty.status_code, "A reason is required" in visible(empty.text)) == (422, True)
    field = re.search(r'<input id="reason".*?</div>', empty.text, re.DOTALL)
    assert field is not None
    assert 'id="wrong"' in field[0], "an error stands below its field"
    running = press(ops, plan, "Replay 3", reason="a corrected table")
    assert "to portal is running" in visible(running)
    testbed.release()
    report = page_text(ops, "/redrives/" + testbed.app.plans.list()[0].id)
    assert "Done: 3 of 3 were delivered Started" in report
    assert "No action needed" in report


@pytest.mark.full
def test_rejected_form_keeps_its_input_and_page(testbed: ConsoleRig) -> None:
    identifier = testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    ops = testbed.browser("ops", Role.OPERATOR)

    def refused(page: str, button: str, status: int, **fields: str) -> str:
        action, filled = form(page, button)
        response = ops.post(action, data=filled | fields)
        assert response.status_code == status, visible(response.text)
        return response.text

    def assert_navigation_works(page: str, path: str) -> None:
        """Check that the Refresh link and Theme button still work."""
        assert str(ops.get(link(page, "Refresh")).url).startswith(f"http://testserver{path}")
        assert press(ops, page, "Theme").count("<h1") == 1

    page = refused(ops.get(f"/destinations/{identifier}").text, "Pause portal", 422, reason=" ", until="4h")
    assert '<option value="4h" selected>' in page
    assert_navigation_works(page, f"/destinations/{identifier}")

    page = ops.get(f"/redrives/new?destination={identifier}").text
    page = refused(page, "Replay 3", 403, rate="900", reason="a corrected table")
    assert re.search(r'role="alert">.*operator.*10/s', page), "the error names the role and its rate limit"
    assert 'value="900"' in page
    assert 'value="a corrected table"' in page
    assert_navigation_works(page, f"/redrives/new?destination={identifier}&until=")
    (entry,) = testbed.app.audit.list(limit=1).items
    assert entry.did == "was refused: plan a replay"
    assert "to portal is running" in visible(press(ops, page, "Replay 3", rate="9"))


def test_replay_report_links_to_only_its_own_failures(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    (failed_id,) = testbed.publish(1)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended", actor="dev")
    testbed.app.releases.start(plan.id)
    testbed.release(INVALID)
    testbed.publish(7)
    testbed.work(INVALID)
    ops = testbed.browser("ops", Role.OPERATOR)
    report = ops.get(f"/redrives/{plan.id}").text
    assert "Next step: review 1 failure" in visible(report)
    for name in ("View failures", "1"):
        page = ops.get(link(report, name)).text
        assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == {failed_id}
    plan_page = plan_replay(ops, page, "Recover (1 dead)")
    assert f"--redrive {plan.id}" in visible(plan_page), "the same on the command line"
    assert "Replay 1" in visible(plan_page)


@pytest.mark.full
def test_successful_destination_test_removes_the_advice_to_pause(testbed: ConsoleRig) -> None:
    bank = testbed.destination("bank")
    testbed.publish(3)
    testbed.work(UNAUTHORISED)
    columns = "kind, name, breaker, breaker_since, breaker_until, breaker_opens"
    opened = (int(GateKind.DESTINATION), bank, 1, testbed.desk.now, testbed.desk.now + 30 * SECOND, 1)
    testbed.desk.change(f"INSERT INTO @gate ({columns}) VALUES (?, ?, ?, ?, ?, ?)", *opened)
    ops = testbed.browser()
    assert mentions(page_text(ops, f"/destinations/{bank}"), "trial", "in 30 s")
    testbed.desk.pass_time(HOUR)
    before_test = page_text(ops, f"/destinations/{bank}")
    assert mentions(before_test, "next delivery", "trial")
    assert "Next step: pause bank" in before_test
    testbed.tested("bank", "ops@example.com")
    after_test = page_text(ops, f"/destinations/{bank}")
    assert "Recovered: the test at" in after_test
    assert "Next step: recover" in after_test
    assert "Next step: pause" not in after_test + page_text(ops, "/")


def fail_next_call(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """Make the next call of a ``Plans`` method fail with a lost connection."""
    original = getattr(Plans, name)

    def lost(*_: Any, **__: Any) -> None:
        monkeypatch.setattr(Plans, name, original)
        raise LedgerUnavailable("the connection was lost")

    monkeypatch.setattr("redrive.console.background_queries.MAX_INLINE_DELIVERIES", 2)
    monkeypatch.setattr(Plans, name, lost)


def sign_in_another(client: TestClient, token: str) -> TestClient:
    """Sign in another user at the same console instance."""
    other_client = TestClient(client.app, headers=SAME_ORIGIN)
    assert other_client.post("/sign-in", data={"token": token}).status_code == 200
    return other_client


def wait_for_page(client: TestClient, page: str) -> str:
    """Refresh a page until its background task finishes."""

    def is_ready() -> bool:
        nonlocal page
        if is_busy := 'aria-busy="true"' in page:
            page = client.get(link(page, "Refresh")).text
        return not is_busy

    until(is_ready)
    return page


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_large_preview_runs_once_in_the_background(testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    blocker = BlockedPlans(monkeypatch)
    ops = testbed.browser()
    ann = sign_in_another(ops, testbed.token("ann"))
    for user in (ops, ops, ann, ops):
        page = user.get("/redrives/new?since=3h").text
        assert "3 dead letters match" in visible(page)
        assert "portal http_4xx 3" in visible(page)
    assert blocker.begun == 1
    assert "Replay 3" not in visible(page)
    blocker.go.set()
    plan = wait_for_page(ops, page)
    assert "Replay 3" in visible(plan)
    assert "Checked at" in visible(plan)
    action, filled = form(plan, "Replay 3")
    refused = ops.post(action, data=filled | {"reason": "a corrected table", "rate": "x"})
    assert (refused.status_code, "a corrected table" in refused.text) == (422, True)
    assert "Replay 3" in visible(refused.text)
    assert blocker.begun == 1, "what was seen is shown again"
    ops.get("/redrives/new?since=3h")
    assert blocker.begun == 2, "who asks again is told how it is now"


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_large_replay_plan_is_created_once_in_the_background(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    blocker = BlockedPlans(monkeypatch)
    blocker.go.set()
    ops = testbed.browser()
    plan = wait_for_page(ops, ops.get("/redrives/new?since=3h").text)
    blocker.go.clear()
    for _ in range(2):
        page = press(ops, plan, "Replay 3", reason="a corrected table")
        assert "Creating a plan for 3" in visible(page)
    assert "Creating a plan" not in page_text(sign_in_another(ops, testbed.token("ann")), link(page, "Refresh"), 404)
    other_page = press(ops, plan, "Replay 3", reason="something else")
    blocker.go.set()
    assert "to portal is running" in visible(wait_for_page(ops, page))
    late = ops.get(link(other_page, "Refresh"))
    while 'aria-busy="true"' in late.text:
        late = ops.get(link(other_page, "Refresh"))
    assert late.status_code == 422
    assert "No dead letters to replay" in visible(late.text)
    assert "something else" in late.text, "what was filled in stays"
    assert len(testbed.app.plans.list()) == 1


@pytest.mark.promise("console-late")
def test_slow_background_previews_do_not_block_creating_a_replay_plan(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    blocker = BlockedPlans(monkeypatch, should_block=lambda selection: selection.filter.ambiguous is False)
    ops = testbed.browser()
    plan = wait_for_page(ops, ops.get("/redrives/new").text)
    for since in ("1h", "2h", "3h"):
        assert "3 dead letters to check" in page_text(ops, f"/redrives/new?doubt=0&since={since}")
    assert "to portal is running" in visible(
        wait_for_page(ops, press(ops, plan, "Replay 3", reason="a corrected table"))
    )
    blocker.go.set()


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_error_of_a_background_replay_query_is_shown_until_the_user_retries(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(12)
    testbed.work(INVALID)
    ops = testbed.browser()
    fail_next_call(monkeypatch, "preview")
    error_page = wait_for_page(ops, ops.get("/redrives/new?since=3h").text)
    assert "The connection was lost" in visible(error_page)
    preview = wait_for_page(ops, ops.get(link(error_page, "Try again")).text)
    assert mentions(visible(preview), "12 dead letters can", "portal")
    fail_next_call(monkeypatch, "preview")
    action, filled = form(preview, "Request approval to replay 12")
    error_page = wait_for_page(ops, ops.post(action, data=filled | {"reason": "a corrected table"}).text)
    assert "The connection was lost" in visible(error_page)
    assert "awaiting approval" in visible(
        wait_for_page(ops, press(ops, error_page, "Request approval to replay 12"))
    ), "with what was filled in"
    assert "awaits approval" in visible(ops.get("/").text)
    (plan,) = testbed.app.plans.list()
    fail_next_call(monkeypatch, "diff")
    error_page = wait_for_page(ops, ops.get(link(ops.get(f"/redrives/{plan.id}").text, "Check for changes")).text)
    assert "The connection was lost" in visible(error_page)
    assert "The connection was lost" in page_text(ops, link(error_page, "Refresh")), "and nothing is begun by itself"
    assert "Nothing has changed" in visible(wait_for_page(ops, ops.get(link(error_page, "Check again")).text))


def test_submitting_the_replay_form_twice_creates_one_replay_plan(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    ops = testbed.browser()
    plan = ops.get("/redrives/new").text
    pages = [press(ops, plan, "Replay 3", reason="a corrected table") for _ in range(2)]
    assert all("to portal is running" in visible(page) for page in pages)
    assert len(testbed.app.plans.list()) == 1


def test_console_does_not_offer_a_replay_that_the_user_may_not_create(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.destination("bank", "zoe")
    testbed.publish(2)
    testbed.publish(1, "zoe")
    testbed.work(BUSY)
    ops = testbed.browser("ops", Role.OPERATOR)
    plan = ops.get("/redrives/new").text
    assert "Request approval to replay 3" in visible(plan)
    assert "Replay 1" in page_text(ops, "/redrives/new?tenant=zoe")
    assert "Replay 3" in page_text(testbed.browser(), "/redrives/new")
    page = f"http://testserver/destinations/{testbed.ids['portal']}/settings"
    denied = ops.post(f"{page[:-9]}/secret", data={"secret": "env:X", "reason": "x"}, headers={"referer": page})
    assert link(denied.text, "Back") == page.removeprefix("http://testserver")


def test_secret_rotation_is_offered_only_to_unrestricted_admins(testbed: ConsoleRig) -> None:
    url = f"/destinations/{testbed.destination('portal', secrets=(SigningSecret('env:OLD'),))}"
    users = {
        testbed.browser("ops", Role.OPERATOR): False,
        testbed.browser("boss", Role.APPROVER): False,
        testbed.browser("ann", Role.ADMIN, ["acme"]): False,
        testbed.browser("ada", Role.ADMIN): True,
    }
    for user, allowed in users.items():
        for path in (url, f"{url}/settings"):
            page = page_text(user, path)
            assert ("Rotate the secret" in page, "requires an admin" in page) == (allowed, not allowed)


@pytest.mark.promise("console-as-shown")
@pytest.mark.parametrize("quick", [3_000, 1], ids=["few", "very many"])
def test_replay_form_creates_no_plan_if_its_preview_is_out_of_date(
    testbed: ConsoleRig, quick: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.console.background_queries.MAX_INLINE_DELIVERIES", quick)
    for name in ("portal", "bank"):
        testbed.destination(name)
    testbed.publish(3)
    testbed.work(INVALID)
    bank, pausing = Gate(GateKind.DESTINATION, testbed.ids["bank"]), Pausing(testbed.app.ledger)
    pausing.pause(bank, reason="moving")
    ops = testbed.browser()

    def pressed(page: str, button: str) -> str:
        action, filled = form(page, button)
        response = ops.post(action, data=filled | {"reason": "a corrected table"})
        return wait_for_page(ops, response.text)

    plan = wait_for_page(ops, ops.get("/redrives/new").text)
    pausing.resume(bank, reason="moved")
    page = pressed(plan, "Replay 3")
    assert "changed since the preview" in visible(page)
    page = wait_for_page(ops, page)
    assert 'value="a corrected table"' in page
    testbed.app.plans.set_approval_threshold(5, reason="careful")
    page = pressed(page, "Replay 6")
    assert "changed since the preview" in visible(page)
    testbed.app.plans.set_approval_threshold(None, reason="too careful")
    page = pressed(page, "Request approval to replay 6")
    assert testbed.app.plans.list() == []
    assert "to 2 destinations is running" in visible(pressed(page, "Replay 6"))
    assert testbed.app.plans.list()[0].selected == 6


def test_plan_excludes_dead_letters_newer_than_the_preview(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    original = Plans.preview

    def add_dead_letters() -> None:
        testbed.desk.pass_time(SECOND)
        testbed.publish(4)
        testbed.work(INVALID)

    def late(plans: Plans, selection: Selection, **options: Any) -> Any:
        monkeypatch.setattr(Plans, "preview", original)
        add_dead_letters()
        return original(plans, selection, **options)

    monkeypatch.setattr(Plans, "preview", late)
    ops = testbed.browser()
    plan = ops.get("/redrives/new").text
    add_dead_letters()
    press(ops, plan, "Replay 3", reason="a corrected table")
    assert testbed.app.plans.list()[0].selected == 3


@pytest.mark.promise("console-late")
def test_replay_plan_page_can_check_for_matching_dead_letters_added_since_the_plan_was_created(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    testbed.publish(12)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended", actor="dev")
    testbed.publish(2)
    testbed.work(INVALID)
    approver = testbed.browser("boss", Role.APPROVER)
    page = approver.get(f"/redrives/{plan.id}").text
    assert "Replay 12 dead letters to portal?" in visible(page)
    assert "now match" not in visible(page), "that reads every dead letter"
    for extra_count in (2, 3):
        changes = visible(approver.get(link(page, "Check for changes")).text)
        assert mentions(changes, f"{extra_count} more", "not in this plan"), "as it is now, each time"
        testbed.publish(1)
        testbed.work(INVALID)
    blocker = BlockedPlans(monkeypatch, "diff")
    other_approver = testbed.browser("eve", Role.APPROVER)
    for _ in range(2):
        late = other_approver.get(link(page, "Check for changes")).text
        assert "Checking for changes" in visible(late)
    assert blocker.begun == 1
    blocker.go.set()
    diff_page = wait_for_page(other_approver, late)
    testbed.publish(1)
    testbed.work(INVALID)
    assert mentions(visible(diff_page), "4 more", "not in this plan", "08:")
    assert "4 more now match" in page_text(other_approver, link(diff_page, "Refresh")), (
        "very many are not looked at by themselves"
    )
    assert "5 more now match" in visible(
        wait_for_page(other_approver, other_approver.get(link(diff_page, "Check again")).text)
    )


@pytest.mark.full
def test_delivery_page_shows_what_happens_next_and_whether_a_replay_could_duplicate_side_effects(
    testbed: ConsoleRig,
) -> None:
    testbed.destination("bank", policy=full_policy(max_attempts=3, max_age=HOUR, on_unknown=OnUnknown.HOLD))
    testbed.destination("portal", policy=full_policy(max_attempts=3, max_age=HOUR, base=60 * SECOND, cap=60 * SECOND))
    bank, portal = testbed.to("bank", "portal")
    ops = testbed.browser()
    assert "queued for a worker" in page_text(ops, f"/deliveries/{portal}")
    testbed.work({"bank": UNSURE, "portal": replace(BUSY, status=501)})
    page = page_text(ops, f"/deliveries/{portal}")
    assert re.search(r"Attempt 2 of 3 \D+08:0\d:\d\d\D+portal \D*501", page)
    assert "Yes: no attempt took effect" in page
    assert mentions(page, "retryable", "http_5xx", "501")
    details = ops.get(f"/deliveries/{portal}.json").json()
    assert (details["id"], [entry["kind"] for entry in details["timeline"]][-1]) == (portal, "retry")
    page = ops.get(f"/deliveries/{bank}").text
    assert mentions(visible(page), "08:00:00", "bank may", "processed")
    assert "Check with bank" in visible(page)
    left_out = page_text(ops, f"/redrives/new?delivery={bank}")
    assert "Nothing to replay" in left_out
    settled = ops.get(f"/redrives/new?delivery={bank}&allow_in_doubt=1&reason=Ann+says+no").text
    press(ops, settled, "Replay 1")
    testbed.release()
    page = page_text(ops, f"/deliveries/{bank}")
    assert "Delivered at 08:00" in page
    assert mentions(page, "replay", "ops", "Ann says no")


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_resume_warns_about_unknown_outcomes(testbed: ConsoleRig) -> None:
    bank = testbed.destination(
        "bank", policy=full_policy(max_attempts=5, max_age=24 * HOUR, base=60 * SECOND, cap=60 * SECOND)
    )
    unknown_ids = testbed.publish(3)
    testbed.work(UNSURE)
    refused = testbed.publish(6)
    testbed.work(UNAUTHORISED)
    ops = testbed.browser("ops", Role.OPERATOR)
    home = ops.get("/").text
    page = press(ops, home, "Pause bank")
    assert mentions(page_text(ops, "/"), "3 queued deliveries may", "retried")
    warning = "3 queued deliveries may have taken effect already. They will be retried."
    assert warning in visible(page)
    assert warning in page_text(ops, "/pauses")
    review_page = ops.get(link(page, "Review them")).text
    assert set(re.findall(r"/deliveries/(dlv_\w+)", review_page)) == set(unknown_ids)
    held = press(ops, review_page, "Pause all matching", reason="asking the bank")
    assert "Pause all matching" not in held
    assert "Pause all matching" not in ops.get("/deliveries?state=waiting").text, "that is a pause"
    assert set(re.findall(r"/deliveries/(dlv_\w+)", held)) == set(unknown_ids)
    page = ops.get(f"/destinations/{bank}").text
    assert "may have taken effect already" not in visible(page), "none of what would go out"
    press(ops, page, "Resume bank", reason="the new secret works")
    testbed.desk.pass_time(2 * 60 * SECOND)
    assert testbed.work() == len(refused), "those that are safe go out"
    testbed.app.pause(testbed.publish()[0], reason="another matter", actor="ann")
    press(ops, held, "Resume 3 listed", reason="the bank has none")
    assert testbed.work() == 3, "not what somebody has held since"
    testbed.publish()
    testbed.work(UNSURE)
    press(ops, ops.get(f"/destinations/{bank}").text, "Pause bank", reason="moving")
    testbed.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", bank)
    page = page_text(ops, f"/destinations/{bank}")
    assert mentions(page, "1 queued delivery may", "retried", "deduplicates")


@pytest.mark.promise("console-doubts")
def test_unknown_outcome_can_be_held_then_released_or_cancelled(testbed: ConsoleRig) -> None:
    """The delivery would retry automatically, so an operator must be able to hold it while checking."""
    testbed.destination("bank", policy=full_policy(max_attempts=5, max_age=24 * HOUR, base=SECOND, cap=SECOND))
    unpaid, paid = testbed.publish(2)
    testbed.work(UNSURE)
    ops = testbed.browser("ops", Role.OPERATOR)
    for delivery_id in (unpaid, paid):
        page = ops.get(f"/deliveries/{delivery_id}").text
        assert "Check with bank" in visible(page)
        assert mentions(visible(page), "retried automatically", "Pause")
        action, filled = form(page, "Pause delivery")
        refused = ops.post(action, data=filled | {"reason": " "})
        assert (refused.status_code, visible(refused.text).count("A reason is required")) == (422, 1)
        held = press(ops, refused.text, "Pause delivery", reason="asking the bank")
        assert mentions(visible(held), "on hold", "not be sent")
        assert mentions(visible(held), "Held by ops", "asking the bank")
    testbed.desk.pass_time(60 * SECOND)
    assert testbed.work() == 0, "nothing sends them"
    cancelled_page = press(ops, held, "Already processed: cancel", reason="Ann found it")
    assert mentions(visible(cancelled_page), "Cancelled by ops", "Ann found it")
    press(ops, ops.get(f"/deliveries/{unpaid}").text, "Not processed: resume", reason="Ann has none")
    assert testbed.work() == 1
    assert "Delivered at 08:01" in page_text(ops, f"/deliveries/{unpaid}")
    eve = testbed.browser("eve", Role.VIEWER)
    (waiting_id,) = testbed.publish()
    assert "Pause delivery" not in eve.get(f"/deliveries/{waiting_id}").text


def test_unknown_outcomes_are_found_behind_a_large_backlog(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = testbed.destination("bank", policy=full_policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    unknown_ids = testbed.publish(2)
    testbed.work(UNSURE)
    testbed.publish(20)
    monkeypatch.setattr("redrive.ledger.queries.builder.LIVE_DRIVES", 5)
    monkeypatch.setattr("redrive.health.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.health.bounded_queries._CHUNK_ROWS", 5)
    ops = testbed.browser("ops", Role.OPERATOR)
    page = ops.get(f"/deliveries?state=waiting&doubt=1&destination={bank}").text
    assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == set(unknown_ids)
    press(ops, page, "Pause all matching", reason="asking the bank")
    assert {testbed.app.operations.show(delivery_id).hold for delivery_id in unknown_ids} == {"operator"}


@pytest.mark.promise("console-doubts")
def test_bulk_hold_affects_exactly_the_matching_deliveries(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.bounded_queries._TIME_LIMIT_S", 0.0)
    monkeypatch.setattr("redrive.health.bounded_queries._CHUNK_ROWS", 3)
    monkeypatch.setattr("redrive.ledger.queries.builder.LIVE_DRIVES", 5)
    monkeypatch.setattr("redrive.console.pages.deliveries._MAX_HOLDS", 5)
    testbed.destination("bank", event_types=("lease.*",), policy=full_policy(max_attempts=5, max_age=24 * HOUR))
    testbed.destination("portal", event_types=("other.*",))
    later = testbed.publish(2)
    testbed.work(BUSY)
    due = testbed.publish(7)
    testbed.publish(10, event_type="other.event")
    ops = testbed.browser("ops", Role.OPERATOR)

    def held() -> set[str]:
        return {
            delivery_id for delivery_id in (*later, *due) if testbed.app.operations.show(delivery_id).hold == "operator"
        }

    page = ops.post("/deliveries/hold?state=due&event=lease.paid", data={"reason": "asking the bank"}).text
    assert held() == set(due[2:]), "the newest five"
    assert "may remain" in visible(page)
    page = press(ops, page, "Pause all matching", reason="asking the bank")
    assert held() == set(due), "what is not due yet was not on that tab"
    assert "may remain" not in visible(page)


@pytest.mark.full
def test_pages_explain_pauses_final_attempts_and_policy_changes(testbed: ConsoleRig) -> None:
    bank, shop = testbed.destination("bank"), testbed.destination("shop")
    testbed.publish()
    testbed.work(BUSY)
    ops = testbed.browser("ops", Role.OPERATOR)
    press(ops, ops.get(f"/destinations/{bank}").text, "Pause bank", reason="moving")
    pause = page_text(ops, "/pauses")
    assert mentions(pause, "until resumed", "moving", "max_age", "still expire")
    assert "1 Blocked by a pause Resume" in page_text(ops, "/redrives/new")
    dead = page_text(ops, f"/deliveries/{testbed.app.operations.dead_letters().items[0].delivery}")
    assert mentions(dead, "retryable", "http_5xx", "503", "12.5 ms")
    assert "No automatic retries" in dead
    assert mentions(dead, "Original", "Accepted", "1 attempt")
    assert "apply only to new deliveries" in page_text(ops, f"/destinations/{shop}/settings")


def test_cancelling_a_running_delivery_takes_effect_when_its_current_attempt_fails(testbed: ConsoleRig) -> None:
    testbed.destination("bank", policy=full_policy(max_attempts=5, max_age=24 * HOUR))
    (delivery_id,) = testbed.publish()
    (lease,) = testbed.desk.reserve(1)
    ops = testbed.browser("ops", Role.OPERATOR)
    page = press(ops, ops.get(f"/deliveries/{delivery_id}").text, "Cancel delivery", reason="a test")
    assert "Cancellation was requested" in visible(page)
    testbed.desk.end(lease, BUSY)
    assert testbed.app.operations.show(delivery_id).disposition == "cancelled"


@pytest.mark.full
def test_dead_letter_can_be_discarded_or_replayed_after_review(testbed: ConsoleRig) -> None:
    testbed.destination("bank", policy=full_policy(max_attempts=3, max_age=HOUR, on_unknown=OnUnknown.HOLD))
    first, second = testbed.publish(2)
    testbed.work(UNSURE)
    ops = testbed.browser()
    page = ops.get(f"/deliveries/{first}").text
    discarded_page = press(ops, page, "Already processed: cancel", reason="Ann found it", effect="applied")
    assert "No: it already took effect" in visible(discarded_page)
    page = ops.get(f"/deliveries/{second}").text
    plan = press(ops, page, "Not processed: recover", reason="Ann has none", effect="none")
    assert mentions(visible(plan), "1 dead letter can", "bank")
    assert 'value="Ann has none"' in plan
    testbed.destination("portal")
    (refused,) = testbed.to("portal")
    testbed.work({"portal": INVALID, "bank": OK})
    page = ops.get(f"/deliveries/{refused}").text
    assert mentions(
        visible(press(ops, page, "Cancel permanently", reason="a test", effect="unwanted")),
        "discarded",
        "cannot be replayed",
    )
    assert "No open dead letter matches." in page_text(ops, f"/redrives/new?destination={testbed.ids['portal']}")


@pytest.mark.full
def test_replay_preview_warns_of_duplicates_unless_the_receiver_is_known_to_deduplicate(testbed: ConsoleRig) -> None:
    """A webhook's policy replays unknown outcomes, whether or not the receiver deduplicates."""
    identifier = testbed.destination("bank")
    testbed.publish(2)
    testbed.work(INVALID)
    (unknown_id,) = testbed.publish()
    testbed.work(UNSURE)
    ops = testbed.browser()
    page = page_text(ops, f"/deliveries/{unknown_id}")
    assert mentions(page, "Check with bank", "may have", "no evidence")
    plan = ops.get("/redrives/new").text
    assert "1 may be processed twice" in visible(plan)
    assert "Replay 2" in visible(ops.get(link(plan, "Exclude them")).text)
    testbed.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", identifier)
    assert "Yes: duplicates are detected" in page_text(ops, f"/deliveries/{unknown_id}")
    assert mentions(page_text(ops, f"/redrives/new?destination={identifier}"), "bank deduplicates", "reported: 4")
    testbed.desk.pass_time(SECOND)
    moved = replace(testbed.app.destinations.get(identifier).settings, url="https://example.com/v2")
    testbed.app.destinations.update(identifier, moved)
    assert "1 may be processed twice" in page_text(ops, "/redrives/new"), "who is there now has seen nothing"
    assert "Check with bank" in page_text(ops, f"/deliveries/{unknown_id}")


@pytest.mark.full
def test_every_kind_of_pause_can_be_resumed(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(2)
    bank = testbed.destination(
        "bank", "zoe", policy=full_policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR)
    )
    unknown_ids = testbed.publish(2, "zoe")
    testbed.work({"bank": UNSURE})
    testbed.publish(2)
    pausing = Pausing(testbed.app.ledger)
    for gate in (Gate(GateKind.ALL), Gate(GateKind.TENANT, "acme"), Gate(GateKind.HANDLER, "webhook")):
        pausing.pause(gate, reason="moving", actor="ann")
    pauses_text = page_text(testbed.browser(), "/pauses")
    assert pauses_text.count("2 queued deliveries may") == 2, "of acme's nothing"
    for query in ("", "&tenant=zoe", "&handler=webhook", f"&destination={bank}"):
        page = testbed.browser().get(f"/deliveries?state=waiting&doubt=1{query}").text
        assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == set(unknown_ids)
    testbed.desk.change("UPDATE @worker SET seen_at = ?", testbed.desk.now)
    ops = testbed.browser("ops", Role.OPERATOR)
    home = ops.get("/").text
    assert "Everything has been paused" in visible(home)
    action, filled = form(home, "Resume everything")
    refused = ops.post(action, data=filled | {"reason": " "})
    assert (refused.status_code, visible(refused.text).count("A reason is required")) == (422, 1)
    press(ops, refused.text, "Resume everything", reason="there")
    pauses = ops.get(link(ops.get("/deliveries").text, "Resume")).text
    assert mentions(visible(pauses), "Tenant acme", "Paused", "ann", "until resumed", "moving")
    press(ops, pauses, "Resume acme", reason="there")
    press(ops, ops.get("/pauses").text, "Resume webhook", reason="there")
    assert pausing.active_pauses().pauses == ()
    assert "Nothing is paused" in page_text(ops, "/pauses")


@pytest.mark.full
def test_paused_destination_shows_its_test_result(testbed: ConsoleRig) -> None:
    with receiver() as server:
        guard = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        with Redrive(testbed.desk.url, environment="test", clock=testbed.desk.clock, address_policy=guard) as app:
            shop = app.destinations.add("shop", DestinationSettings(server.url("/shop"), allow_http=True))
            ops = TestClient(Console(app), headers=SAME_ORIGIN)
            ops.post("/sign-in", data={"token": testbed.token("ops", Role.OPERATOR)})
            app.publish("lease.paid", {}, event_id="E-0")
            testbed.work(INVALID)
            page = press(ops, ops.get(f"/destinations/{shop.destination_id}").text, "Pause shop", reason="moving")
            testbed.desk.pass_time(SECOND)
            server.answers["/shop"] = 503
            page = press(ops, page, "Send a test event")
            assert "now. Failed: status 503 after" in visible(page)
            assert "until resumed" in visible(page)
            plan = f"/redrives/new?destination={shop.destination_id}"
            for path in (f"/destinations/{shop.destination_id}", plan):
                page = ops.get(path).text
                assert mentions(visible(page), "Next step: fix", "test shop", "failed", "503")
                assert "Next step: resume" not in visible(page)
            testbed.desk.pass_time(SECOND)
            settings = replace(shop.settings, event_types=("lease.*",))
            app.destinations.update(shop.destination_id, settings, tenant=shop.tenant, reason="fewer")
            assert mentions(page_text(ops, plan), "Next step: test shop", "changed", "failed")
            page = ops.get(f"/destinations/{shop.destination_id}").text
            testbed.desk.pass_time(SECOND)
            server.answers["/shop"] = 204
            page = press(ops, page, "Send a test event")
            assert mentions(visible(page), "ready to resume", "succeeded")
            assert "Tested by ops (succeeded: status 204" in visible(page), "its own page does not name it each time"
            assert mentions(page_text(ops, plan), "Next step: resume shop", "succeeded")


@pytest.mark.critical
@pytest.mark.promise("console-settings")
def test_settings_form_saves_changes_and_detects_conflicts(testbed: ConsoleRig) -> None:
    identifier = testbed.destination("portal")
    settings_url, registry = f"/destinations/{identifier}/settings", testbed.app.destinations
    ops = testbed.browser("ops", Role.OPERATOR)
    page = ops.get(settings_url).text
    assert "https://example.com:443/…" in visible(page)
    assert "/hooks" not in page, "its path may hold a token"
    address = "https://hooks.example.com/v2"
    changes = {"url": address, "event_types": "lease.* order.paid", "max_attempts": "7", "cap": "1h30m"}
    press(ops, page, "Save settings", reason="they have moved", **changes)
    saved = registry.get(identifier).settings
    assert (saved.url, saved.event_types) == (address, ("lease.*", "order.paid"))
    assert (saved.policy.max_attempts, saved.policy.cap, saved.policy.base) == (7, 90 * 60 * SECOND, SECOND)
    (entry,) = testbed.app.audit.list(limit=1).items
    assert (entry.did, entry.entry.reason, entry.entry.role) == (
        "changed destination portal",
        "they have moved",
        "operator",
    )

    def refused(button: str, **fields: str) -> tuple[int, str]:
        action, filled = form(page, button)
        response = ops.post(action, data=filled | {"reason": "x"} | fields)
        return response.status_code, visible(response.text)

    action, filled = form(page, "Save settings")
    stale = ops.post(action, data=filled | {"cap": "2h", "reason": "by hand"})
    assert (stale.status_code, "while you were editing" in visible(stale.text)) == (409, True)
    _, filled = form(stale.text, "Save settings")
    assert [filled[name] for name in ("cap", "reason", "max_attempts")] == ["2h", "by hand", "7"], "one's own is kept"
    assert registry.get(identifier).settings == saved
    page = ops.get(settings_url).text
    assert refused("Save settings", url="https://127.0.0.1/x")[0] == 422
    assert refused("Save settings", base="soon")[0] == 422
    assert "No changes" in refused("Save settings")[1]
    assert "A reason is required" in refused("Save settings", max_attempts="9", reason="")[1]
    admin = testbed.browser()
    offered = admin.get(settings_url).text
    action, filled = form(offered, "Rotate the secret")
    denied = ops.post(action, data=filled | {"secret": "env:NEW", "reason": "x"})
    assert denied.status_code == 403, "who names secrets could read them"
    assert registry.get(identifier).settings == saved
    press(admin, offered, "Rotate the secret", secret="env:NEW", reason="leaked")
    assert registry.get(identifier).settings.secrets[0].ref == "env:NEW"


@pytest.mark.full
def test_limits_form_saves_changes_and_shows_their_author(testbed: ConsoleRig) -> None:
    identifier = testbed.destination("portal")
    ops = testbed.browser("ops", Role.OPERATOR)
    page = ops.get(f"/destinations/{identifier}").text
    assert mentions(visible(page), "breaker", "80% of 50", "30 s", "closed", "worker settings")
    assert mentions(visible(page), "connect 5 s", "first byte 15 s", "total 30 s")
    settings = ops.get(link(page, "Change limits").partition("#")[0]).text
    action, filled = form(settings, "Save limits")
    for invalid in ({"rate": "fast"}, {"concurrency": "x"}, {}, {"rate": "1/s", "reason": ""}):
        response = ops.post(action, data=filled | {"reason": "slow"} | invalid)
        assert (response.status_code, response.text.count('id="wrong"')) == (422, 1), invalid
    page = press(ops, settings, "Save limits", rate="5/s", concurrency="2", reason="they are slow")
    assert "Rate 5/s, burst 1 0 of 1 ops, 08:00:00 Concurrency 2 0 ops" in visible(page)
    settings = ops.get(f"/destinations/{identifier}/settings").text
    page = press(ops, settings, "Save limits", rate="", reason="they are well")
    assert "Concurrency 2" in visible(page)
    assert "Rate 5/s" not in visible(page)


@pytest.mark.critical
@pytest.mark.promise("console-settings")
@pytest.mark.parametrize("testbed", LEDGERS, indirect=True)
def test_limits_form_preserves_concurrent_changes(testbed: ConsoleRig) -> None:
    portal = testbed.destination("portal")
    ops, gate = testbed.browser("ops", Role.OPERATOR), Gate(GateKind.DESTINATION, portal)

    def permitted() -> tuple[str | None, int | None]:
        (view,) = testbed.app.limits.list()
        return view.rate, view.concurrency

    action, filled = form(ops.get(f"/destinations/{portal}/settings").text, "Save limits")
    testbed.app.limits.set(gate, rate="5/s", reason="careful", actor="ann")
    late = ops.post(action, data=filled | {"concurrency": "2", "reason": "they are slow"})
    assert (late.status_code, "while you were editing" in visible(late.text)) == (409, True)
    assert permitted() == ("5/s", None)
    press(ops, late.text, "Save limits")
    assert permitted() == ("5/s", 2), "how it is now, with what was filled in"


@pytest.mark.full
def test_changing_a_paused_destinations_settings_prompts_for_a_new_test_request(testbed: ConsoleRig) -> None:
    bank = testbed.destination("bank")
    testbed.publish(6)
    testbed.work(UNAUTHORISED)
    ops, at = testbed.browser(), f"/destinations/{bank}"
    press(ops, ops.get(at).text, "Pause bank", reason="moving")
    testbed.desk.pass_time(SECOND)
    testbed.app.destinations.rotate_secret(bank, "env:NEW", overlap_us=0)
    assert mentions(page_text(ops, at), "Next step: test bank", "changed", "not been tested")
    testbed.desk.pass_time(SECOND)
    testbed.tested("bank", "ops")
    assert mentions(page_text(ops, at), "ready to resume", "succeeded")
    testbed.desk.pass_time(SECOND)
    settings = testbed.app.destinations.get(bank).settings
    testbed.app.destinations.update(bank, replace(settings, url="https://example.com/v2"))
    page = ops.get(at).text
    assert "until resumed" in visible(page)
    assert mentions(visible(page), "Next step: test bank", "changed", "succeeded")
    press(ops, page, "Resume bank", reason="moved")
    assert mentions(page_text(ops, at), "Every attempt", "08:00 UTC", "failed")


@pytest.mark.full
def test_destinations_with_the_same_name_are_distinguished(testbed: ConsoleRig) -> None:
    default_id, zoe_id = (testbed.destination("accounting", tenant) for tenant in ("default", "zoe"))
    testbed.publish(6, "default")
    testbed.work(UNAUTHORISED)
    ops = testbed.browser()
    page = ops.get("/deliveries?q=accounting").text
    assert "2 destinations are named accounting" in visible(page)
    assert "No deliveries match" not in visible(page)
    for tenant, destination_id in {"default": default_id, "zoe": zoe_id}.items():
        assert link(page, f"accounting of tenant {tenant}") == f"/destinations/{destination_id}"
        assert ops.get(f"/deliveries?q=accounting&tenant={tenant}").url.path == f"/destinations/{destination_id}"
    page = ops.get("/deliveries?q=accounting&state=dead").text
    assert link(page, "accounting of tenant default") == f"/deliveries?destination={default_id}&state=dead"
    assert "accounting of tenant default" in page_text(ops, "/")
    settings = page_text(ops, f"/destinations/{default_id}/settings")
    assert "--tenant default" in settings, "the name alone would be refused as ambiguous"


@pytest.mark.promise("console-says-why")
@pytest.mark.full
def test_replay_without_a_worker_is_shown_as_waiting(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    testbed.destination("bank", "zoe")
    testbed.publish(1, "zoe")
    testbed.work()
    plan = testbed.app.plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", actor="dev")
    testbed.app.releases.start(plan.id)
    testbed.desk.pass_time(HOUR)
    for person in (testbed.browser(), testbed.browser("their own", Role.OPERATOR, ["acme"])):
        assert mentions(page_text(person, "/"), "No worker", "3 deliveries")
        assert mentions(page_text(person, f"/redrives/{plan.id}"), "No worker", "3 deliveries")
    assert "No worker is running" not in page_text(testbed.browser("zoe's", Role.OPERATOR, ["zoe"]), "/"), (
        "nothing waits there"
    )


def test_halted_replay_needs_a_new_plan_after_approval_expires(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(12)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended", actor="ada")
    testbed.app.plans.approve(plan.id, reason="fine", actor="boss")
    testbed.app.releases.start(plan.id)
    testbed.app.releases.halt(plan.id, reason="wrong secret")
    ops = testbed.browser("ops", Role.OPERATOR)
    assert "approval expires at 10:00:00" in page_text(ops, f"/redrives/{plan.id}")
    testbed.desk.pass_time(2 * HOUR)
    page = ops.get(f"/redrives/{plan.id}").text
    assert mentions(visible(page), "Next step", "new replay")
    assert ">Resume<" not in page
    testbed.desk.change("UPDATE @worker SET seen_at = ?", testbed.desk.now)
    assert mentions(page_text(ops, link(page, "Plan a replay")), "12 dead letters can", "portal")


def test_approval_link_uses_the_public_url(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(12)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended", actor="ada")
    ada = Actor("ada", Role.OPERATOR, "console")
    for origin, public in ((None, "https://inside:8443"), ("https://ops.example.com", "https://ops.example.com")):
        console = Console(testbed.app, resolve_actor=lambda request: ada, origin=origin)
        client = TestClient(Starlette(routes=[Mount("/redrive", console)]), base_url="https://inside:8443")
        assert f"{public}/redrive/redrives/{plan.id} " in page_text(client, f"/redrive/redrives/{plan.id}")


@pytest.mark.full
def test_page_headlines_summarize_recent_activity(testbed: ConsoleRig) -> None:
    testbed.desk.pass_time(16 * HOUR - SECOND)
    ops = testbed.browser()
    testbed.desk.pass_time(2 * SECOND)
    assert "No changes since midnight" in page_text(ops, "/audit")
    testbed.destination("portal")
    testbed.publish()
    testbed.work()
    press(ops, ops.get(f"/destinations/{testbed.ids['portal']}").text, "Pause portal", reason="moving")
    assert "2 changes since midnight, by 2 people" in page_text(ops, "/audit")
    press(ops, ops.get(f"/destinations/{testbed.ids['portal']}").text, "Resume portal", reason="moved")
    testbed.desk.pass_time(2 * SECOND)
    assert mentions(page_text(ops, "/"), "accepted 2 s ago", "success 2 s ago")
    assert "healthy · · · · 12.5 ms 00:00:01" in page_text(ops, "/destinations")


@pytest.mark.full
def test_sweeps_page_shows_the_result_of_each_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("sweep", "install")
    shop.add("acme", 200, 5)
    shop.place("acme", shop.add("acme", 300)[0])
    shop.add("other", 100, 3)
    shop.engine.dispose()
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    rules = tomllib.loads(POLICY)["cleanup"]
    daily = {"notes": {"cron": "0 2 * * *", "handler": "sweep", "payload": {"policy": "notes"}}}
    now = [(time.time_ns() // 1000 // DAY + 1) * DAY + 12 * HOUR]  # at noon, so that two due times are in 49 hours
    app = Redrive(shop.url, cleanup=rules, schedules=daily, clock=lambda: now[0])
    try:
        ops = TestClient(Console(app), headers=SAME_ORIGIN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        page = page_text(ops, "/sweeps")
        assert "No running worker has notes" in page
        assert mentions(page, "latest", "24 h late")
        assert f"complete {SWEEP} 1 of 1 5 1" in page
        app.schedules.pause("notes", reason="moving")
        now[0] += 49 * HOUR
        app.schedules.resume("notes")
        ops.post("/sign-in", data={"token": app.tokens.create("ben", Role.VIEWER)[0]})
        page = ops.get("/sweeps").text
        assert visible(page).count("the schedule was paused") == 2
        assert "did not run notes:20" in visible(page)
        assert visible(ops.get("/sweeps?last=1").text).count("the schedule was paused") == 1
        assert "last=4" in link(ops.get("/sweeps?last=1").text, "Older")
        assert ops.get("/sweeps?last=x").status_code == 422
        page = page_text(ops, f"/sweeps/{SWEEP}")
        assert "receipts 1, one for each batch" in page
        assert "Done: 5 rows older than 2026-02-22 02:00 deleted" in page
        assert "acme complete 6 5 1" in page
        delivery = link(ops.get(f"/sweeps/{SWEEP}").text, "acme")
        assert "Delivered at" in page_text(ops, delivery), "a tenant leads to what cleaned it"
        assert page_text(ops, "/sweeps/notes:2020-01-01T00:00Z", 404)
    finally:
        app.close()


@pytest.mark.full
def test_failed_sweep_is_not_shown_as_running(tmp_path: Path) -> None:
    with swept_app(tmp_path) as app:
        ops = TestClient(Console(app), headers=SAME_ORIGIN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        page, detail_page = page_text(ops, "/sweeps"), page_text(ops, f"/sweeps/{SWEEP}")
    assert f"{SWEEP} partly failed Northgate: 1 row of note" in page
    assert f"partly failed {SWEEP} 1 of 2 4 see sweep" in page
    assert "Held Retention extended Failed Remaining Hold version Duration northgate dead 3 2 · · 1 1" in detail_page
    assert re.search(r"kept for 180 d; version \w+", detail_page)


@pytest.mark.full
def test_disabled_sweep_is_not_shown_as_complete(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("sweep", "install")
    shop.add("acme", 200, 3)
    shop.engine.dispose()
    ok("sweep", "run", "notes", "--at", AT)
    shop.settings(POLICY + "enabled = false\n")
    run_worker()
    with Redrive(shop.url, cleanup=tomllib.loads(POLICY)["cleanup"]) as app:
        ops = TestClient(Console(app), headers=SAME_ORIGIN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        assert f"policy disabled {SWEEP} 1 of 1 · see sweep " in page_text(ops, "/sweeps")
        page = page_text(ops, f"/sweeps/{SWEEP}")
    assert mentions(page, "Incomplete", "disabled", "1 partition")
    assert "acme disabled 3 · · · · 3" in page


def test_workers_page_reports_missing_workers(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish()
    testbed.work()
    ops = testbed.browser()
    page = page_text(ops, "/workers")
    assert "1 worker is running" in page
    assert "No action needed" not in page, "something may wait all the same"
    testbed.app.enqueue_many([JobSpec("mail", {}, key=1, policy=ONCE)], allow_unknown=True)
    page = page_text(ops, "/workers")
    assert "No running worker executes mail" in page
    assert "without a worker 1 mail" in page
    testbed.desk.pass_time(100 * SECOND)
    assert mentions(page_text(ops, "/workers"), "No worker", "healthy", "host-a", "1 min 40 s ago")


@pytest.mark.full
def test_list_filters_pagination_and_empty_results(testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch) -> None:
    testbed.destination("portal")
    ids = testbed.publish(55)
    testbed.work(INVALID)
    ops = testbed.browser()
    first = ops.get("/deliveries?state=dead").text
    assert len(set(re.findall(r"/deliveries/(dlv_\w+)", first))) == 50
    second = ops.get(link(first, "Older")).text
    listed = set(re.findall(r"/deliveries/(dlv_\w+)", first + second))
    assert listed == set(ids)
    assert "No deliveries match" in page_text(ops, "/deliveries?state=dead&category=dns")
    assert ops.get(f"/deliveries?q={ids[0]}").url.path == f"/deliveries/{ids[0]}"
    assert ops.get("/deliveries?q=portal").url.path == f"/destinations/{testbed.ids['portal']}"
    assert ids[-1] in ops.get("/deliveries?q=lease.paid&since=1h").text
    with_key_part = [*reversed(ids[39:49]), ids[3]]  # E-49 to E-40, and E-4
    assert re.findall(r"/deliveries/(dlv_\w+)", ops.get("/deliveries?q=E-4").text) == with_key_part
    monkeypatch.setattr("redrive.health.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.health.bounded_queries._CHUNK_ROWS", 30)
    rare = ops.get("/deliveries?state=delivered").text
    assert "No matches among the newest" in visible(rare)
    assert "No deliveries match" not in visible(rare), "older deliveries have not been searched yet"
    assert "No deliveries match" in visible(ops.get(link(rare, "Search older")).text)
    for path in (
        "/deliveries?after=x",
        "/deliveries?since=recently",
        "/redrives?after=x",
        "/?since=x",
        "/audit?after=x",
    ):
        assert ops.get(path).status_code == 422, path


@pytest.mark.full
def test_search_finds_keys_across_tenants(testbed: ConsoleRig) -> None:
    """Covers the last of many tenants, an event ID that looks like a type, and a tenant without destinations."""
    for number in range(25):
        testbed.destination(f"hook-{number:02}", f"t{number:02}")
    event = testbed.app.publish("lease.paid", {}, event_id="inv.2026.17", tenant="t24").deliveries[0]
    spec = JobSpec("mail", {}, key="A-7", tenant="zoe", policy=ONCE)
    job = testbed.app.enqueue_many([spec], allow_unknown=True)[0].delivery_id
    ops = testbed.browser()
    for q, delivery_id in {"inv.2026.17": event, "A-7": job}.items():
        assert set(re.findall(r"/deliveries/(dlv_\w+)", ops.get(f"/deliveries?q={q}").text)) == {delivery_id}
    assert ops.get("/deliveries?q=lease.paid").url.query == b"event=lease.paid&since=24h"


def test_search_keeps_the_selected_tab(testbed: ConsoleRig) -> None:
    portal = testbed.destination("portal")
    (dead,) = testbed.publish()
    testbed.work(INVALID)
    testbed.publish(event_type="lease.ended")
    ops = testbed.browser()

    def search(state: str, q: str = "E-1") -> set[str]:
        return set(re.findall(r"/deliveries/(dlv_\w+)", ops.get(f"/deliveries?q={q}&state={state}").text))

    assert (search("dead"), search("all"), search("waiting")) == ({dead}, {dead}, set())
    assert (search("due", "E-2"), search("held", "E-2"), search("running", "E-2")) != (set(), set(), set())
    empty_page = ops.get("/deliveries?q=E-1&state=waiting").text
    assert ops.get(link(empty_page, "in any state")).text.count(dead)
    assert ops.get("/deliveries?q=lease.paid&state=dead").url.query == b"event=lease.paid&since=24h&state=dead"
    assert ops.get("/deliveries?q=portal&state=dead").url.query == f"destination={portal}&state=dead".encode()


def test_delivery_tabs_show_counts_and_the_time_filter_tells_dead_letter_time_from_enqueue_time(
    testbed: ConsoleRig,
) -> None:
    testbed.destination("portal", policy=full_policy(max_attempts=2, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    testbed.publish(4)
    testbed.work(INVALID)
    testbed.publish(3)
    testbed.work(BUSY)
    (due,) = testbed.publish()
    ops = testbed.browser()
    assert "All Dead 4 Due 1 Waiting 4 Held 0 Running 0 Delivered Cancelled" in page_text(ops, "/deliveries")
    home = ops.get("/").text
    assert re.findall(r"/deliveries/(dlv_\w+)", ops.get(link(home.partition("Due now")[2], "1")).text) == [due], (
        "due now"
    )
    testbed.app.pause(due, reason="wait", actor="ops")
    assert "Due 0 Waiting 4 Held 1" in page_text(ops, "/deliveries?tenant=acme")
    testbed.desk.pass_time(2 * HOUR)
    testbed.work(INVALID)
    page = ops.get("/deliveries?since=1h").text
    assert "All Dead-lettered 3 Due" in visible(page)
    assert "3 deliveries accepted earlier were dead-lettered" in visible(page)
    assert visible(ops.get(link(page, "view them")).text).count("failed 10:00:00") == 3


def test_search_without_results_shows_how_many_deliveries_match_if_each_filter_is_removed(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.console.pages.deliveries._TIME_LIMIT_S", 60)  # count them on a busy machine too
    testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    ops = testbed.browser()
    page = page_text(ops, f"/deliveries?state=dead&category=dns&destination={testbed.ids['portal']}")
    assert "in any state 0 deliveries" in page
    assert mentions(page, "any destination 0", "any error 3")
    assert "in any state 3 deliveries" in page_text(ops, "/deliveries?state=held&category=http_4xx")
    tenant_viewer = testbed.browser("their own", Role.VIEWER, ["acme"])
    assert "in any state not counted" in page_text(tenant_viewer, "/deliveries?state=held&category=http_4xx")


def test_delivery_and_audit_lists_filter_by_a_custom_time_range(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    testbed.publish(2)
    testbed.work(INVALID)
    testbed.desk.pass_time(HOUR)
    testbed.publish()
    ops = testbed.browser()
    response = ops.get("/deliveries?q=&state=&since=3h&from=2027-01-15T08:00&to=2027-01-15T08:30")
    assert response.url.query == b"since=2027-01-15T08%3A00Z&until=2027-01-15T08%3A30Z"
    assert "2 deliveries, accepted from 08:00:00 back to 08:00:00" in visible(response.text)
    audit = ops.get("/audit?from=2027-01-15T08:30&to=")
    assert "added destination" not in visible(audit.text)
    assert "added destination" in page_text(ops, "/audit?to=2027-01-15T08:30")


@pytest.mark.promise("console-halts-all")
def test_halt_all_replays_button_works_on_the_ledger_unavailable_error_page(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    testbed.destination("portal")
    dead = testbed.publish(3)
    testbed.work(INVALID)
    for delivery_id in dead:
        plan = testbed.app.plans.create(Selection(deliveries=(delivery_id,)), reason="mended", actor="dev")
        testbed.app.releases.start(plan.id)
    ops, eve = testbed.browser("ops", Role.OPERATOR), testbed.browser("eve", Role.VIEWER)
    assert mentions(page_text(ops, "/audit"), "3 replays", "running", "Pause all")
    assert "Pause all replays" not in page_text(eve, "/audit")

    def fails(*_: object, **__: object) -> None:
        raise LedgerUnavailable("the ledger did not answer within 5 s")

    with monkeypatch.context() as broken:
        broken.setattr("redrive.health.bounded_queries.BoundedQueries.deliveries", fails)
        broken.setattr("redrive.operations.pause.pausing.Pausing.active_pauses", fails)
        page = ops.get("/deliveries")
        assert page.status_code == 503
        assert mentions(visible(page.text), "ledger", "not", "within 5 s")
        assert link(page.text, "Sweeps") == "/sweeps", "in its frame"
        assert "Pause all replays" not in page_text(eve, "/deliveries", 503)
    press(ops, page.text, "Pause all replays", reason="wrong receiver")
    assert [(view.state, view.decided_by) for view in testbed.app.plans.list()] == [("halted", "ops")] * 3
    assert link(ops.get("/nothing").text, "Sweeps") == "/sweeps"


@pytest.mark.full
def test_replay_page_shows_preflight_checks_before_approval_and_canary_results_after(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    dead = testbed.publish(25)
    testbed.work(INVALID)
    ops, approver = testbed.browser("ops", Role.OPERATOR), testbed.browser("boss", Role.APPROVER)
    requested = press(ops, ops.get("/redrives/new").text, "Request approval to replay 25", reason="mended", canary="5")
    assert mentions(visible(requested), "One tenant", "acme")
    assert "approver other than ops" in visible(requested)
    waiting = approver.get(link(approver.get("/redrives").text, "portal, 25")).text
    assert "You can approve" in visible(waiting)
    press(approver, waiting, "Approve and start", name="portal", reason="checked", decision="approve")
    testbed.release()
    report = page_text(ops, "/redrives/" + testbed.app.plans.list()[0].id)
    assert "Canary 5 of 5 were delivered" in report
    page = page_text(ops, f"/deliveries/{dead[0]}")
    assert re.search(r"Payload \d bytes\D+1 attempt\b", page)


@pytest.mark.promise("console-text")
def test_user_text_is_escaped(testbed: ConsoleRig) -> None:
    evil = "<script>alert(1)</script>"
    testbed.destination("portal", tenant=evil)
    (delivery,) = testbed.publish(1, evil)
    testbed.work(INVALID)
    ops = testbed.browser(evil)
    plan = ops.get("/redrives/new").text
    replay_page = press(ops, plan, "Replay 1", reason=f'"{evil}')
    destination, redrive = testbed.ids["portal"], testbed.app.plans.list()[0].id
    paths = [
        "/",
        "/deliveries",
        "/destinations",
        "/redrives",
        "/redrives/new",
        "/workers",
        "/audit",
        f"/deliveries?q={evil}",
    ]
    paths += [f"/deliveries/{delivery}", f"/destinations/{destination}", f"/redrives/{redrive}"]
    paths += [f"/destinations/{destination}/settings"]
    for page in [replay_page, *(ops.get(path).text for path in paths)]:
        assert html.escape(evil) in page
        assert evil not in page
        assert len(re.findall("<script", page)) == 2
        assert not re.search(r'(?:src|href|action)="(?:https?:)?//|style=| on\w+=', page)


def test_audit_log_exports_as_csv(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    response = testbed.browser().get("/audit.csv?action=destination")
    assert response.headers["content-type"] == "text/csv; charset=utf-8"
    assert [line.split(",")[5] for line in response.text.splitlines()] == ["action", "destination.add"]


def test_unreadable_ledger_returns_503(tmp_path: Path) -> None:
    (tmp_path / "ledger.db").write_bytes(b"no database" * 1000)
    ada = Actor("ada", Role.ADMIN, "console")
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        response = TestClient(Console(app, resolve_actor=lambda request: ada)).get("/")
    assert response.status_code == 503, visible(response.text)
    assert "is not a SQLite database" in visible(response.text)


def test_unexpected_error_is_logged_with_a_request_id(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    ops = testbed.browser()
    monkeypatch.setattr("redrive.health.overview.Overview.brief_summary", lambda *args, **kwargs: 1 / 0)
    page = page_text(ops, "/", 500)
    assert mentions(page, "bug", "Nothing was changed")
    number = re.search(r"request (\w+)\.", page)
    assert number is not None
    assert number[1] in caplog.text
