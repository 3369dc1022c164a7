"""Console pages and forms, without JavaScript."""

from __future__ import annotations

import csv
import html
import re
import threading
import time
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient
from tests.acceptance.cleanup_rig import AT, POLICY, SWEEP, Shop, work
from tests.acceptance.cli_rig import ok, receiver
from tests.acceptance.console_rig import BUSY, HOUR, INVALID, OK, OWN, SECOND, UNAUTHORISED, UNSURE, Night, night, swept
from tests.wording import mentions

from redrive import AddressPolicy, DestinationSettings, Policy, Redrive
from redrive.app import JobSpec
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.units import DAY
from redrive.errors import LedgerUnavailable
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.recovery.plans import Plans
from redrive.recovery.preview import Selection
from redrive.webhooks.settings import SigningSecret

RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR)
ONCE = Policy(max_attempts=1, max_age=HOUR)


@pytest.fixture
def here(tmp_path: Path) -> Iterator[Night]:
    with night(tmp_path / "ledger.db") as made:
        yield made


def text(client: TestClient, path: str, status: int = 200) -> str:
    """Fetch a page and return its visible text."""
    answer = client.get(path)
    assert answer.status_code == status, answer.text
    return words(answer.text)


def words(page: str) -> str:
    bare = re.sub(r"<svg.*?</svg>|<head>.*?</head>", " ", page, flags=re.DOTALL)
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", bare)).split())


def link(page: str, said: str) -> str:
    """Return the URL of the first link whose text starts with ``said``."""
    found = re.search(rf'<a [^>]*href="([^"]*)"[^>]*>(?:<svg.*?</svg>)?\s*{re.escape(said)}', page)
    assert found, f"no link {said!r}"
    return html.unescape(found[1])


def form(page: str, button: str) -> tuple[str, dict[str, str]]:
    """Return the action URL and field values of the form with this button."""
    for action, inside in re.findall(r'<form[^>]* method="post" action="([^"]*)"[^>]*>(.*?)</form>', page, re.DOTALL):
        if found := re.search(rf"<button([^>]*)>(?:<svg.*?</svg>)?\s*{re.escape(button)}", inside):
            fields = re.findall(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"', inside)
            own = re.search(r'formaction="([^"]*)"', found[1])
            return html.unescape(own[1] if own else action), {name: html.unescape(value) for name, value in fields}
    raise AssertionError(f"no form {button!r}")


def press(client: TestClient, page: str, button: str, **fields: str) -> str:
    """Submit a form and return the resulting page."""
    action, filled = form(page, button)
    kind = {"content-type": "application/x-www-form-urlencoded"}  # which browsers send with an empty form too
    answer = client.post(action, data=filled | fields, headers=kind)
    assert answer.status_code == 200, words(answer.text)
    return answer.text


@pytest.mark.promise("console-recovery", "console-says-why")
def test_recovery_from_overview_to_report(here: Night) -> None:
    here.destination("accounting")
    here.publish(3)
    here.work()
    here.desk.pass_time(60 * SECOND)
    here.publish(25)
    here.work(UNAUTHORISED)
    ops, boss = here.browser("ops", Role.OPERATOR), here.browser("boss", Role.APPROVER)

    home = ops.get("/").text
    assert mentions(words(home), "accounting", "rejected", "08:01 UTC")
    assert "401: it rejects our credentials" in words(home)
    assert mentions(words(home), "replay? Yes", "fix")
    assert "Check the receiver’s credentials" in words(home)
    destination = press(ops, home, "Pause accounting")
    assert "Paused since 08:01 UTC, until resumed" in words(destination)
    assert "is paused by" not in words(destination), "the page itself says so"
    assert mentions(text(ops, "/"), "accounting", "paused", "08:01 UTC", "25 dead letters")
    held = ops.get(link(destination, "Plan a replay")).text
    assert mentions(words(held), "Next step: fix", "test accounting")
    assert mentions(words(held), "25 dead letters can", "accounting", "resume")
    assert "accounting credential_refused 25 · 25 ·" in words(held), "what would come back is looked at before"
    assert "canary batch cannot be sent" in words(held)
    pacing = {"rate": "1", "canary": "0", "halt": "5", "attempts": "1"}
    refused = ops.post("/redrives", data={"reason": "from a page of before", **pacing})
    assert (refused.status_code, "25 paused. Resume" in words(refused.text)) == (422, True)
    destination = ops.get(link(held, "Go to accounting")).text
    press(ops, destination, "Resume accounting", reason="the new secret works")

    dead = ops.get(link(home, "25")).text  # the matrix's cell
    assert words(dead).count("credential_refused") >= 25
    plan = ops.get(link(dead, "Plan a replay (25 dead)")).text
    assert mentions(words(plan), "25 dead letters can", "accounting")
    asked = press(ops, plan, "Request approval to replay 25", reason="new secret", canary="5")
    assert "someone else must approve" in words(asked)

    waiting = boss.get(link(boss.get("/redrives").text, "accounting, 25")).text
    action, filled = form(waiting, "Approve and start")
    wrong = boss.post(action, data=filled | {"name": "bank", "reason": "checked", "decision": "approve"})
    assert wrong.status_code == 422
    assert "type accounting" in words(wrong.text)
    assert 'value="checked"' in wrong.text, "what was filled in stays"
    running = press(boss, waiting, "Approve and start", name="accounting", reason="checked", decision="approve")
    assert "0 sent, 0 failed again" in words(running)

    here.app.releases.step(here.app.plans.list()[0].id)
    assert mentions(text(ops, "/audit"), "accounting", "running", "1 of 25", "10/s")
    here.work({"accounting": INVALID})
    halted = press(ops, ops.get("/").text, "Halt")
    assert "Halted by you at" in words(halted)
    assert "24 not sent" in words(halted)
    assert "Sent per 10 s" in words(halted)
    press(ops, halted, "Resume", reason="that one was odd", rate="5")
    here.release({"accounting": OK})
    report = ops.get(link(ops.get("/redrives").text, "accounting, 25")).text
    assert mentions(words(report), "Done", "24 of 25", "delivered", "1 failed")
    table = list(csv.DictReader(ops.get(link(report, "Download as CSV")).text.splitlines()))
    assert Counter(row["state"] for row in table) == {"delivered": 24, "failed": 1}
    assert [row["why"] for row in table if row["state"] == "failed"] == ["http_4xx"]


@pytest.mark.promise("console-says-why")
def test_failing_jobs_show_their_handler_and_error(here: Night) -> None:
    """These jobs have no destination to pause, and their side effects are unknown."""
    here.app.enqueue_many([JobSpec("job", {"n": n}, key=n, policy=ONCE) for n in range(6)], allow_unknown=True)
    here.work(RAISED)
    ops = here.browser()
    home = ops.get("/").text
    assert "Every job has failed" in words(home)
    assert "Next step: fix job" in words(home)
    assert "Check for side effects first" in words(home)
    held = ops.get(link(home, "plan a replay")).text
    assert mentions(words(held), "Next step", "side effects")
    assert mentions(words(ops.get(link(held, "Include the 6")).text), "6 dead letters can", "jobs")


@pytest.mark.promise("console-says-why")
@pytest.mark.full
def test_overview_explains_overdue_deliveries(here: Night) -> None:
    here.destination("portal")
    here.publish()
    here.work()
    (waits,) = here.publish()
    gate = Gate(GateKind.TENANT, "acme")
    here.app.operations.pausing.pause(gate, reason="moving", actor="ada")
    here.desk.change("UPDATE @worker SET seen_at = ?", here.desk.now + HOUR)
    people = here.browser(), here.browser("their own", Role.OPERATOR, ["acme"])
    for person in people:
        page = text(person, "/")
        assert mentions(page, "Tenant acme", "paused", "08:00 UTC", "ada", "until resumed", "moving")
        assert "redrive resume --tenant acme --reason" in page
    here.desk.pass_time(10 * 60 * SECOND)
    for person in people:
        page = person.get("/").text
        assert mentions(words(page), "1 delivery", "due", "10 min", "Tenant acme", "paused", "ada", "08:00:00")
        assert "acme is paused by" not in words(page), "the page itself says so"
        assert link(page, "View the oldest").startswith(f"/deliveries/{waits}")
    press(people[1], page, "Resume acme", reason="moved")
    told = [text(person, "/") for person in people]
    assert mentions(told[0], "Due", "08:00:00 (10 min ago)", "first", "tenant acme")
    assert "is still queued." in told[1], "what others do is not theirs to know"
    here.destination("bank")
    here.app.operations.pausing.pause(Gate(GateKind.DESTINATION, here.ids["bank"]), reason="moving", actor="ada")
    here.publish()
    page = text(people[0], "/")
    assert mentions(page, "1 delivery", "waiting", "bank", "paused", "08:10 UTC")
    assert "not affected" not in page
    here.work()
    assert "not affected" in text(people[0], "/")


@pytest.mark.promise("console-says-why")
def test_overview_includes_older_dead_letters(here: Night) -> None:
    here.destination("bank")
    here.publish(6)
    here.work(INVALID)
    here.publish()
    here.work()
    here.desk.pass_time(5 * HOUR)
    ops = here.browser()
    home = ops.get("/").text
    assert "No action needed" not in words(home)
    assert "To review: 6 dead letters" in words(home)
    assert mentions(words(home), "Open dead letters 6", "none", "3 h")
    assert text(ops, link(home, "View dead letters")).count("http_4xx") >= 6
    here.publish(5)
    here.work(INVALID)
    home = ops.get("/").text
    assert "Recent dead letters 5 deliveries" in words(home)
    assert mentions(text(ops, link(home, "Plan a replay")), "11 dead letters can", "bank")


def test_viewer_is_referred_to_an_operator(here: Night) -> None:
    here.destination("portal")
    here.publish(6)
    here.work(UNAUTHORISED)
    page = text(here.browser("eve", Role.VIEWER), "/")
    assert "portal has been rejected" in page
    assert "Next step: contact an operator" in page
    assert "No action needed" not in page
    assert mentions(page, "--reason '", "401", "08:00 UTC' --tenant acme"), "other tenants may have a portal too"


def test_uncounted_unknown_outcomes_are_not_shown_as_zero(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(6)
    here.work(UNSURE)
    monkeypatch.setattr("redrive.insight.overview._MAX_INSPECTED", 5)
    ops = here.browser()
    page = ops.get("/").text
    assert "Too many dead letters" in words(page)
    assert words(page).count("not counted") == 2, "of the destination, and in all"
    assert text(ops, link(page, "not counted")).count("unknown outcome") == 6
    assert "possible effects not counted" in text(ops, f"/destinations/{here.ids['portal']}")


def test_truncated_backlog_is_not_shown_as_empty(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.LOOKED", 5)
    here.destination("portal")
    here.publish(9)
    jobs = [JobSpec("job", {}, key=1, destination="far", policy=Policy(max_age="30d"))]
    here.app.enqueue_many(jobs, allow_unknown=True)
    here.app.operations.pausing.pause(Gate(GateKind.DESTINATION, "far"), reason="moving", actor="ann")
    ops = here.browser()
    page = text(ops, "/destinations/far")
    assert "Waiting deliveries were not counted" in page
    assert "No deliveries are waiting" not in page
    assert "portal acme healthy · 6+ not counted" in text(ops, "/destinations")


def test_overview_separates_dead_letters_by_effect(here: Night) -> None:
    here.destination("bank")
    here.publish(5)
    here.work(UNAUTHORISED)
    here.publish(1)
    here.work(UNSURE)
    for seq in (1, 2):  # its worker came back after the lease had ended
        late = "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (?, ?, 'evidence_delivered', 0, 1)"
        here.desk.change(late, seq, here.desk.now)
    ops = here.browser()
    assert mentions(text(ops, "/"), "Yes for 3", "no effect", "bank", "1", "unknown", "No for 2", "took effect")


def test_unsent_deliveries_link_to_a_new_plan(here: Night) -> None:
    bank = here.destination("bank")
    here.publish(4)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(DeadLetterFilter(destination=bank, since=0)), reason="mended")
    here.desk.pass_time(3 * HOUR)
    ops = here.browser()
    page = ops.get(f"/redrives/{plan.id}").text
    assert "replay of the remaining 4" in words(page)
    assert "No action needed" not in words(page)
    again = text(ops, link(page, "Plan a replay"))
    assert mentions(again, "4 dead letters can", "bank")
    assert "--since 1970" in again, "by the same choice"


def test_new_plan_is_linked_only_if_a_url_can_express_the_selection(here: Night) -> None:
    here.destination("bank")
    one, two, three, *_ = here.publish(5)
    here.work(INVALID)
    settled, named, narrow = (
        here.app.plans.create(chosen, reason="mended")
        for chosen in (
            Selection(deliveries=(one,), doubts_settled=True),
            Selection(deliveries=(two, three)),
            Selection(DeadLetterFilter(status=422)),
        )
    )
    here.desk.pass_time(3 * HOUR)
    ops = here.browser()
    again = link(ops.get(f"/redrives/{settled.id}").text, "Plan a replay")
    assert again.endswith(f"/redrives/new?delivery={one}"), "that the receiver was asked, somebody says anew"
    assert link(ops.get(f"/redrives/{narrow.id}").text, "Plan a replay").endswith("/redrives/new?status=422")
    page = ops.get(f"/redrives/{named.id}").text
    assert "replay of the remaining 2" in words(page)
    assert "/redrives/new" not in page, "the link would select every dead letter"
    assert link(page, "Download as CSV") == f"/redrives/{named.id}.csv"


def test_discarded_dead_letters_do_not_count_as_remaining(here: Night) -> None:
    here.destination("bank")
    one, _ = here.publish(2)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended")
    here.app.dead_letters.discard(Selection(deliveries=(one,)), reason="test data")
    here.app.releases.start(plan.id)
    here.release()
    page = text(here.browser(), f"/redrives/{plan.id}")
    assert "No action needed" in page
    assert "skipped discarded" in page


def test_requester_cannot_approve_and_confirmation_accepts_commas(here: Night) -> None:
    for tenant in ("Acme, Inc", "zoe"):
        here.destination("bank", tenant)
    here.publish(12, "Acme, Inc")
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended", actor="ann@laptop")
    asked = text(here.browser("Ann@bastion", Role.APPROVER), f"/redrives/{plan.id}")
    assert "someone else must approve" in asked
    assert "approver other than ann@laptop" in asked
    boss = here.browser("boss", Role.APPROVER)
    page = boss.get(f"/redrives/{plan.id}").text
    press(boss, page, "Approve and start", name="bank of tenant Acme, Inc", reason="fine", decision="approve")
    assert here.app.plans.show(plan.id).approver == "boss"


def test_discarded_dead_letter_is_not_offered_after_late_reports(here: Night) -> None:
    here.destination("bank")
    (one,) = here.publish()
    here.work(INVALID)
    here.app.dead_letters.discard(Selection(deliveries=(one,)), reason="a test")
    for fence in range(2, 6):
        late = "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (1, ?, 'evidence_retryable', 0, ?)"
        here.desk.change(late, here.desk.now, fence)
    page = text(here.browser(), f"/deliveries/{one}")
    assert mentions(page, "discarded", "cannot be replayed")
    assert "Plan a replay" not in page


def test_small_replay_starts_without_approval(here: Night) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    ops = here.browser("ops", Role.OPERATOR)
    plan = ops.get("/redrives/new?since=3h").text
    empty = ops.post(*form(plan, "Replay 3")[:1], data=form(plan, "Replay 3")[1] | {"reason": " "})
    assert (empty.status_code, "A reason is required" in words(empty.text)) == (422, True)
    field = re.search(r'<input id="reason".*?</div>', empty.text, re.DOTALL)
    assert field is not None
    assert 'id="wrong"' in field[0], "an error stands below its field"
    running = press(ops, plan, "Replay 3", reason="a corrected table")
    assert "to portal is running" in words(running)
    here.release()
    report = text(ops, "/redrives/" + here.app.plans.list()[0].id)
    assert "Done: 3 of 3 were delivered Started" in report
    assert "No action needed" in report


@pytest.mark.full
def test_rejected_form_keeps_its_input_and_page(here: Night) -> None:
    identifier = here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    ops = here.browser("ops", Role.OPERATOR)

    def refused(page: str, button: str, status: int, **fields: str) -> str:
        action, filled = form(page, button)
        answer = ops.post(action, data=filled | fields)
        assert answer.status_code == status, words(answer.text)
        return answer.text

    def leads_on(page: str, path: str) -> None:
        """Check that the Refresh link and Theme button still work."""
        assert str(ops.get(link(page, "Refresh")).url).startswith(f"http://testserver{path}")
        assert press(ops, page, "Theme").count("<h1") == 1

    page = refused(ops.get(f"/destinations/{identifier}").text, "Pause portal", 422, reason=" ", until="4h")
    assert '<option value="4h" selected>' in page
    leads_on(page, f"/destinations/{identifier}")

    page = ops.get(f"/redrives/new?destination={identifier}").text
    page = refused(page, "Replay 3", 403, rate="900", reason="a corrected table")
    assert re.search(r'role="alert">.*operator.*10/s', page), "the error names the role and its rate limit"
    assert 'value="900"' in page
    assert 'value="a corrected table"' in page
    leads_on(page, f"/redrives/new?destination={identifier}&until=")
    (entry,) = here.app.audit.list(limit=1).items
    assert entry.did == "was refused: plan a replay"
    assert "to portal is running" in words(press(ops, page, "Replay 3", rate="9"))


def test_replay_report_links_to_only_its_own_failures(here: Night) -> None:
    here.destination("portal")
    (odd,) = here.publish(1)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended", actor="dev")
    here.app.releases.start(plan.id)
    here.release(INVALID)
    here.publish(7)
    here.work(INVALID)
    ops = here.browser("ops", Role.OPERATOR)
    report = ops.get(f"/redrives/{plan.id}").text
    assert "Next step: review 1 failure" in words(report)
    for name in ("View failures", "1"):
        page = ops.get(link(report, name)).text
        assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == {odd}
    plan_page = ops.get(link(page, "Plan a replay (1 dead)")).text
    assert f"--redrive {plan.id}" in words(plan_page), "the same on the command line"
    assert "Replay 1" in words(plan_page)


@pytest.mark.full
def test_successful_test_removes_the_advice_to_pause(here: Night) -> None:
    bank = here.destination("bank")
    here.publish(3)
    here.work(UNAUTHORISED)
    columns = "kind, name, breaker, breaker_since, breaker_until, breaker_opens"
    opened = (int(GateKind.DESTINATION), bank, 1, here.desk.now, here.desk.now + 30 * SECOND, 1)
    here.desk.change(f"INSERT INTO @gate ({columns}) VALUES (?, ?, ?, ?, ?, ?)", *opened)
    ops = here.browser()
    assert mentions(text(ops, f"/destinations/{bank}"), "trial", "in 30 s")
    here.desk.pass_time(HOUR)
    left = text(ops, f"/destinations/{bank}")
    assert mentions(left, "next delivery", "trial")
    assert "Next step: pause bank" in left
    here.tested("bank", "ops@example.com")
    mended = text(ops, f"/destinations/{bank}")
    assert "Recovered: the test at" in mended
    assert "Next step: replay" in mended
    assert "Next step: pause" not in mended + text(ops, "/")


class Slowly:
    """Blocks the previews selected by ``which`` until the test sets ``go``."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, name: str = "preview", which: Callable[[Any], bool] = lambda chosen: True
    ) -> None:
        self.begun, self.go = 0, threading.Event()
        look = getattr(Plans, name)

        def slowly(plans: Plans, chosen: Any, **more: Any) -> Any:
            self.begun += 1
            assert not which(chosen) or self.go.wait(30)
            return look(plans, chosen, **more)

        monkeypatch.setattr("redrive.console.background_queries.QUICK", 2)
        monkeypatch.setattr(Plans, name, slowly)


def lose_one(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """Make the next call of a ``Plans`` method fail with a lost connection."""
    look = getattr(Plans, name)

    def lost(*_: Any, **__: Any) -> None:
        monkeypatch.setattr(Plans, name, look)
        raise LedgerUnavailable("the connection was lost")

    monkeypatch.setattr("redrive.console.background_queries.QUICK", 2)
    monkeypatch.setattr(Plans, name, lost)


def beside(client: TestClient, token: str) -> TestClient:
    """Sign in another user at the same console instance."""
    made = TestClient(client.app, headers=OWN)
    assert made.post("/sign-in", data={"token": token}).status_code == 200
    return made


def arrived(client: TestClient, page: str) -> str:
    """Refresh a page until its background task finishes."""
    end = time.monotonic() + 30
    while 'aria-busy="true"' in page:
        assert time.monotonic() < end, words(page)
        time.sleep(0.02)
        page = client.get(link(page, "Refresh")).text
    return page


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_large_preview_runs_once_in_the_background(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    slowly = Slowly(monkeypatch)
    ops = here.browser()
    ann = beside(ops, here.token("ann"))
    for person in (ops, ops, ann, ops):
        page = person.get("/redrives/new?since=3h").text
        assert "3 dead letters match" in words(page)
        assert "portal http_4xx 3" in words(page)
    assert slowly.begun == 1
    assert "Replay 3" not in words(page)
    slowly.go.set()
    plan = arrived(ops, page)
    assert "Replay 3" in words(plan)
    assert "Checked at" in words(plan)
    action, filled = form(plan, "Replay 3")
    refused = ops.post(action, data=filled | {"reason": "a corrected table", "rate": "x"})
    assert (refused.status_code, "a corrected table" in refused.text) == (422, True)
    assert "Replay 3" in words(refused.text)
    assert slowly.begun == 1, "what was seen is shown again"
    ops.get("/redrives/new?since=3h")
    assert slowly.begun == 2, "who asks again is told how it is now"


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_large_plan_is_created_once_in_the_background(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    slowly = Slowly(monkeypatch)
    slowly.go.set()
    ops = here.browser()
    plan = arrived(ops, ops.get("/redrives/new?since=3h").text)
    slowly.go.clear()
    for _ in range(2):
        page = press(ops, plan, "Replay 3", reason="a corrected table")
        assert "Creating a plan for 3" in words(page)
    assert "Creating a plan" not in text(beside(ops, here.token("ann")), link(page, "Refresh"), 404)
    other = press(ops, plan, "Replay 3", reason="something else")
    slowly.go.set()
    assert "to portal is running" in words(arrived(ops, page))
    late = ops.get(link(other, "Refresh"))
    while 'aria-busy="true"' in late.text:
        late = ops.get(link(other, "Refresh"))
    assert late.status_code == 422
    assert "No dead letters to replay" in words(late.text)
    assert "something else" in late.text, "what was filled in stays"
    assert len(here.app.plans.list()) == 1


@pytest.mark.promise("console-late")
def test_previews_do_not_block_plan_creation(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    slowly = Slowly(monkeypatch, which=lambda chosen: chosen.filter.ambiguous is False)
    ops = here.browser()
    plan = arrived(ops, ops.get("/redrives/new").text)
    for since in ("1h", "2h", "3h"):
        assert "3 dead letters to check" in text(ops, f"/redrives/new?doubt=0&since={since}")
    assert "to portal is running" in words(arrived(ops, press(ops, plan, "Replay 3", reason="a corrected table")))
    slowly.go.set()


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_background_error_is_shown_until_retried(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(12)
    here.work(INVALID)
    ops = here.browser()
    lose_one(monkeypatch, "preview")
    lost = arrived(ops, ops.get("/redrives/new?since=3h").text)
    assert "The connection was lost" in words(lost)
    found = arrived(ops, ops.get(link(lost, "Try again")).text)
    assert mentions(words(found), "12 dead letters can", "portal")
    lose_one(monkeypatch, "preview")
    action, filled = form(found, "Request approval to replay 12")
    lost = arrived(ops, ops.post(action, data=filled | {"reason": "a corrected table"}).text)
    assert "The connection was lost" in words(lost)
    assert "awaiting approval" in words(arrived(ops, press(ops, lost, "Request approval to replay 12"))), (
        "with what was filled in"
    )
    (plan,) = here.app.plans.list()
    lose_one(monkeypatch, "diff")
    lost = arrived(ops, ops.get(link(ops.get(f"/redrives/{plan.id}").text, "Check for changes")).text)
    assert "The connection was lost" in words(lost)
    assert "The connection was lost" in text(ops, link(lost, "Refresh")), "and nothing is begun by itself"
    assert "Nothing has changed" in words(arrived(ops, ops.get(link(lost, "Check again")).text))


def test_double_submission_creates_one_plan(here: Night) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    ops = here.browser()
    plan = ops.get("/redrives/new").text
    pages = [press(ops, plan, "Replay 3", reason="a corrected table") for _ in range(2)]
    assert all("to portal is running" in words(page) for page in pages)
    assert len(here.app.plans.list()) == 1


def test_forbidden_plan_is_not_offered(here: Night) -> None:
    here.destination("portal")
    here.destination("bank", "zoe")
    here.publish(2)
    here.publish(1, "zoe")
    here.work(BUSY)
    ops = here.browser("ops", Role.OPERATOR)
    plan = ops.get("/redrives/new").text
    assert "Next step: choose one tenant" in words(plan)
    assert "Replay 1" in words(ops.get(link(plan, "zoe")).text)
    assert "Replay 3" in text(here.browser(), "/redrives/new")
    page = f"http://testserver/destinations/{here.ids['portal']}/settings"
    denied = ops.post(f"{page[:-9]}/secret", data={"secret": "env:X", "reason": "x"}, headers={"referer": page})
    assert link(denied.text, "Back") == page.removeprefix("http://testserver")


def test_secret_rotation_is_offered_only_to_unrestricted_admins(here: Night) -> None:
    at = f"/destinations/{here.destination('portal', secrets=(SigningSecret('env:OLD'),))}"
    people = {
        here.browser("ops", Role.OPERATOR): False,
        here.browser("boss", Role.APPROVER): False,
        here.browser("ann", Role.ADMIN, ["acme"]): False,
        here.browser("ada", Role.ADMIN): True,
    }
    for person, may in people.items():
        for path in (at, f"{at}/settings"):
            said = text(person, path)
            assert ("Rotate the secret" in said, "requires an admin" in said) == (may, not may)


@pytest.mark.promise("console-as-shown")
@pytest.mark.parametrize("quick", [3_000, 1], ids=["few", "very many"])
def test_stale_preview_creates_no_plan(here: Night, quick: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.console.background_queries.QUICK", quick)
    for name in ("portal", "bank"):
        here.destination(name)
    here.publish(3)
    here.work(INVALID)
    bank, pausing = Gate(GateKind.DESTINATION, here.ids["bank"]), here.app.operations.pausing
    pausing.pause(bank, reason="moving")
    ops = here.browser()

    def pressed(page: str, button: str) -> str:
        action, filled = form(page, button)
        answer = ops.post(action, data=filled | {"reason": "a corrected table"})
        return arrived(ops, answer.text)

    plan = arrived(ops, ops.get("/redrives/new").text)
    pausing.resume(bank, reason="moved")
    page = pressed(plan, "Replay 3")
    assert "changed since the preview" in words(page)
    page = arrived(ops, page)
    assert 'value="a corrected table"' in page
    here.app.plans.set_approval_threshold(5, reason="careful")
    page = pressed(page, "Replay 6")
    assert "changed since the preview" in words(page)
    here.app.plans.set_approval_threshold(None, reason="too careful")
    page = pressed(page, "Request approval to replay 6")
    assert here.app.plans.list() == []
    assert "to 2 destinations is running" in words(pressed(page, "Replay 6"))
    assert here.app.plans.list()[0].selected == 6


def test_plan_excludes_dead_letters_newer_than_the_preview(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    look = Plans.preview

    def more_die() -> None:
        here.desk.pass_time(SECOND)
        here.publish(4)
        here.work(INVALID)

    def late(plans: Plans, chosen: Selection, **how: Any) -> Any:
        monkeypatch.setattr(Plans, "preview", look)
        more_die()
        return look(plans, chosen, **how)

    monkeypatch.setattr(Plans, "preview", late)
    ops = here.browser()
    plan = ops.get("/redrives/new").text
    more_die()
    press(ops, plan, "Replay 3", reason="a corrected table")
    assert here.app.plans.list()[0].selected == 3


@pytest.mark.promise("console-late")
def test_plan_changes_are_computed_on_request(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    here.publish(12)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended", actor="dev")
    here.publish(2)
    here.work(INVALID)
    boss = here.browser("boss", Role.APPROVER)
    page = boss.get(f"/redrives/{plan.id}").text
    assert "Replay 12 dead letters to portal?" in words(page)
    assert "now match" not in words(page), "that reads every dead letter"
    for more in (2, 3):
        told = words(boss.get(link(page, "Check for changes")).text)
        assert mentions(told, f"{more} more", "not in this plan"), "as it is now, each time"
        here.publish(1)
        here.work(INVALID)
    slowly = Slowly(monkeypatch, "diff")
    other = here.browser("eve", Role.APPROVER)
    for _ in range(2):
        late = other.get(link(page, "Check for changes")).text
        assert "Checking for changes" in words(late)
    assert slowly.begun == 1
    slowly.go.set()
    seen = arrived(other, late)
    here.publish(1)
    here.work(INVALID)
    assert mentions(words(seen), "4 more", "not in this plan", "08:")
    assert "4 more now match" in text(other, link(seen, "Refresh")), "very many are not looked at by themselves"
    assert "5 more now match" in words(arrived(other, other.get(link(seen, "Check again")).text))


@pytest.mark.full
def test_delivery_page_shows_next_step_and_replay_safety(here: Night) -> None:
    here.destination("bank", policy=Policy(max_attempts=3, max_age=HOUR, on_unknown=OnUnknown.HOLD))
    here.destination("portal", policy=Policy(max_attempts=3, max_age=HOUR, base=60 * SECOND, cap=60 * SECOND))
    bank, portal = here.to("bank", "portal")
    ops = here.browser()
    assert "queued for a worker" in text(ops, f"/deliveries/{portal}")
    here.work({"bank": UNSURE, "portal": replace(BUSY, status=501)})
    page = text(ops, f"/deliveries/{portal}")
    assert re.search(r"Attempt 2 of 3 \D+08:0\d:\d\d\D+portal \D*501", page)
    assert "Yes: no attempt took effect" in page
    assert mentions(page, "retryable", "http_5xx", "501")
    told = ops.get(f"/deliveries/{portal}.json").json()
    assert (told["id"], [entry["kind"] for entry in told["timeline"]][-1]) == (portal, "retry")
    page = ops.get(f"/deliveries/{bank}").text
    assert mentions(words(page), "08:00:00", "bank may", "processed")
    assert "Check with bank" in words(page)
    left_out = text(ops, f"/redrives/new?delivery={bank}")
    assert "Nothing to replay" in left_out
    settled = ops.get(f"/redrives/new?delivery={bank}&settled=1&reason=Ann+says+no").text
    press(ops, settled, "Replay 1")
    here.release()
    page = text(ops, f"/deliveries/{bank}")
    assert "Delivered at 08:00" in page
    assert mentions(page, "replay", "ops", "Ann says no")


@pytest.mark.promise("console-doubts")
@pytest.mark.full
def test_resume_warns_about_unknown_outcomes(here: Night) -> None:
    bank = here.destination("bank", policy=Policy(max_attempts=5, max_age=24 * HOUR, base=60 * SECOND, cap=60 * SECOND))
    doubted = here.publish(3)
    here.work(UNSURE)
    refused = here.publish(6)
    here.work(UNAUTHORISED)
    ops = here.browser("ops", Role.OPERATOR)
    home = ops.get("/").text
    told = "Pending retries 3 may have taken effect already, and will be retried automatically"
    assert told in words(home)
    page = press(ops, home, "Pause bank")
    assert mentions(text(ops, "/"), "3 may", "retried", "bank", "resumed")
    warned = "3 queued deliveries may have taken effect already. They will be retried."
    assert warned in words(page)
    assert warned in text(ops, "/pauses")
    found = ops.get(link(page, "Review them")).text
    assert set(re.findall(r"/deliveries/(dlv_\w+)", found)) == set(doubted)
    held = press(ops, found, "Hold all matching", reason="asking the bank")
    assert "Hold all matching" not in held
    assert "Hold all matching" not in ops.get("/deliveries?state=waiting").text, "that is a pause"
    assert set(re.findall(r"/deliveries/(dlv_\w+)", held)) == set(doubted)
    page = ops.get(f"/destinations/{bank}").text
    assert "may have taken effect already" not in words(page), "none of what would go out"
    press(ops, page, "Resume bank", reason="the new secret works")
    here.desk.pass_time(2 * 60 * SECOND)
    assert here.work() == len(refused), "those that are safe go out"
    here.app.operations.pausing.hold(here.publish()[0], reason="another matter", actor="ann")
    press(ops, held, "Release 3 listed", reason="the bank has none")
    assert here.work() == 3, "not what somebody has held since"
    here.publish()
    here.work(UNSURE)
    press(ops, ops.get(f"/destinations/{bank}").text, "Pause bank", reason="moving")
    here.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", bank)
    page = text(ops, f"/destinations/{bank}")
    assert mentions(page, "1 queued delivery may", "retried", "deduplicates")


@pytest.mark.promise("console-doubts")
def test_unknown_outcome_can_be_held_then_released_or_cancelled(here: Night) -> None:
    """The delivery would retry automatically, so an operator must be able to hold it while checking."""
    here.destination("bank", policy=Policy(max_attempts=5, max_age=24 * HOUR, base=SECOND, cap=SECOND))
    unpaid, paid = here.publish(2)
    here.work(UNSURE)
    ops = here.browser("ops", Role.OPERATOR)
    for one in (unpaid, paid):
        page = ops.get(f"/deliveries/{one}").text
        assert "Check with bank" in words(page)
        assert mentions(words(page), "retried automatically", "Hold")
        action, filled = form(page, "Hold delivery")
        refused = ops.post(action, data=filled | {"reason": " "})
        assert (refused.status_code, words(refused.text).count("A reason is required")) == (422, 1)
        held = press(ops, refused.text, "Hold delivery", reason="asking the bank")
        assert mentions(words(held), "on hold", "not be sent")
        assert mentions(words(held), "Held by ops", "asking the bank")
    here.desk.pass_time(60 * SECOND)
    assert here.work() == 0, "nothing sends them"
    done = press(ops, held, "Already processed: cancel", reason="Ann found it")
    assert mentions(words(done), "Cancelled by ops", "Ann found it")
    press(ops, ops.get(f"/deliveries/{unpaid}").text, "Not processed: release hold", reason="Ann has none")
    assert here.work() == 1
    assert "Delivered at 08:01" in text(ops, f"/deliveries/{unpaid}")
    eve = here.browser("eve", Role.VIEWER)
    (waits,) = here.publish()
    assert "Hold delivery" not in eve.get(f"/deliveries/{waits}").text


def test_unknown_outcomes_are_found_behind_a_large_backlog(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    bank = here.destination("bank", policy=Policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    doubted = here.publish(2)
    here.work(UNSURE)
    here.publish(20)
    monkeypatch.setattr("redrive.ledger.queries.builder.LIVE_DRIVES", 5)
    monkeypatch.setattr("redrive.insight.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.insight.bounded_queries._CHUNK_ROWS", 5)
    ops = here.browser("ops", Role.OPERATOR)
    page = ops.get(f"/deliveries?state=waiting&doubt=1&destination={bank}").text
    assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == set(doubted)
    press(ops, page, "Hold all matching", reason="asking the bank")
    assert {here.app.operations.show(one).hold for one in doubted} == {"operator"}


@pytest.mark.promise("console-doubts")
def test_bulk_hold_affects_exactly_the_matching_deliveries(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.insight.bounded_queries._TIME_LIMIT_S", 0.0)
    monkeypatch.setattr("redrive.insight.bounded_queries._CHUNK_ROWS", 3)
    monkeypatch.setattr("redrive.ledger.queries.builder.LIVE_DRIVES", 5)
    monkeypatch.setattr("redrive.console.pages.deliveries._MAX_HOLDS", 5)
    here.destination("bank", event_types=("lease.*",), policy=Policy(max_attempts=5, max_age=24 * HOUR))
    here.destination("portal", event_types=("other.*",))
    later = here.publish(2)
    here.work(BUSY)
    due = here.publish(7)
    here.publish(10, event_type="other.event")
    ops = here.browser("ops", Role.OPERATOR)

    def held() -> set[str]:
        return {one for one in (*later, *due) if here.app.operations.show(one).hold == "operator"}

    page = ops.post("/deliveries/hold?state=due&event=lease.paid", data={"reason": "asking the bank"}).text
    assert held() == set(due[2:]), "the newest five"
    assert "may remain" in words(page)
    page = press(ops, page, "Hold all matching", reason="asking the bank")
    assert held() == set(due), "what is not due yet was not on that tab"
    assert "may remain" not in words(page)


@pytest.mark.full
def test_pages_explain_pauses_final_attempts_and_policy_changes(here: Night) -> None:
    bank, shop = here.destination("bank"), here.destination("shop")
    here.publish()
    here.work(BUSY)
    ops = here.browser("ops", Role.OPERATOR)
    press(ops, ops.get(f"/destinations/{bank}").text, "Pause bank", reason="moving")
    pause = text(ops, "/pauses")
    assert mentions(pause, "until resumed", "moving", "not expire")
    assert "1 Blocked by a pause Resume" in text(ops, "/redrives/new")
    dead = text(ops, f"/deliveries/{here.app.operations.dead_letters().items[0].delivery}")
    assert mentions(dead, "retryable", "http_5xx", "503", "12.5 ms")
    assert "No automatic retries" in dead
    assert mentions(dead, "Original", "Accepted", "1 attempt")
    assert "apply only to new deliveries" in text(ops, f"/destinations/{shop}/settings")


def test_running_delivery_is_cancelled_after_its_attempt(here: Night) -> None:
    here.destination("bank", policy=Policy(max_attempts=5, max_age=24 * HOUR))
    (one,) = here.publish()
    (lease,) = here.desk.reserve(1)
    ops = here.browser("ops", Role.OPERATOR)
    asked = press(ops, ops.get(f"/deliveries/{one}").text, "Cancel delivery", reason="a test")
    assert "Cancellation was requested" in words(asked)
    here.desk.end(lease, BUSY)
    assert here.app.operations.show(one).disposition == "cancelled"


@pytest.mark.full
def test_dead_letter_can_be_discarded_or_replayed_after_review(here: Night) -> None:
    here.destination("bank", policy=Policy(max_attempts=3, max_age=HOUR, on_unknown=OnUnknown.HOLD))
    first, second = here.publish(2)
    here.work(UNSURE)
    ops = here.browser()
    page = ops.get(f"/deliveries/{first}").text
    done = press(ops, page, "Already processed: discard", reason="Ann found it", effect="applied")
    assert "No: it already took effect" in words(done)
    page = ops.get(f"/deliveries/{second}").text
    plan = press(ops, page, "Not processed: plan a replay", reason="Ann has none", effect="none")
    assert mentions(words(plan), "1 dead letter can", "bank")
    assert 'value="Ann has none"' in plan
    here.destination("portal")
    (refused,) = here.to("portal")
    here.work({"portal": INVALID, "bank": OK})
    page = ops.get(f"/deliveries/{refused}").text
    assert mentions(
        words(press(ops, page, "Discard", reason="a test", effect="unwanted")), "discarded", "cannot be replayed"
    )
    assert "No open dead letter matches." in text(ops, f"/redrives/new?destination={here.ids['portal']}")


@pytest.mark.full
def test_preview_warns_about_duplicates(here: Night) -> None:
    """A webhook's policy replays unknown outcomes, whether or not the receiver deduplicates."""
    identifier = here.destination("bank")
    here.publish(2)
    here.work(INVALID)
    (doubted,) = here.publish()
    here.work(UNSURE)
    ops = here.browser()
    page = text(ops, f"/deliveries/{doubted}")
    assert mentions(page, "Check with bank", "may have", "no evidence")
    plan = ops.get("/redrives/new").text
    assert "1 may be processed twice" in words(plan)
    assert "Replay 2" in words(ops.get(link(plan, "Exclude them")).text)
    here.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", identifier)
    assert "Yes: duplicates are detected" in text(ops, f"/deliveries/{doubted}")
    assert mentions(text(ops, f"/redrives/new?destination={identifier}"), "bank deduplicates", "reported: 4")
    here.desk.pass_time(SECOND)
    moved = replace(here.app.destinations.get(identifier).settings, url="https://example.com/v2")
    here.app.destinations.update(identifier, moved)
    assert "1 may be processed twice" in text(ops, "/redrives/new"), "who is there now has seen nothing"
    assert "Check with bank" in text(ops, f"/deliveries/{doubted}")


@pytest.mark.full
def test_every_kind_of_pause_can_be_resumed(here: Night) -> None:
    here.destination("portal")
    here.publish(2)
    bank = here.destination("bank", "zoe", policy=Policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    doubted = here.publish(2, "zoe")
    here.work({"bank": UNSURE})
    here.publish(2)
    pausing = here.app.operations.pausing
    for gate in (Gate(GateKind.ALL), Gate(GateKind.TENANT, "acme"), Gate(GateKind.HANDLER, "webhook")):
        pausing.pause(gate, reason="moving", actor="ann")
    told = text(here.browser(), "/pauses")
    assert told.count("2 queued deliveries may") == 2, "of acme's nothing"
    for named in ("", "&tenant=zoe", "&handler=webhook", f"&destination={bank}"):
        page = here.browser().get(f"/deliveries?state=waiting&doubt=1{named}").text
        assert set(re.findall(r"/deliveries/(dlv_\w+)", page)) == set(doubted)
    here.desk.change("UPDATE @worker SET seen_at = ?", here.desk.now)
    ops = here.browser("ops", Role.OPERATOR)
    home = ops.get("/").text
    assert "Everything has been paused" in words(home)
    action, filled = form(home, "Resume everything")
    refused = ops.post(action, data=filled | {"reason": " "})
    assert (refused.status_code, words(refused.text).count("A reason is required")) == (422, 1)
    press(ops, refused.text, "Resume everything", reason="there")
    pauses = ops.get(link(ops.get("/deliveries").text, "Resume")).text
    assert mentions(words(pauses), "Tenant acme", "Paused", "ann", "until resumed", "moving")
    press(ops, pauses, "Resume acme", reason="there")
    press(ops, ops.get("/pauses").text, "Resume webhook", reason="there")
    assert pausing.active_pauses().pauses == ()
    assert "Nothing is paused" in text(ops, "/pauses")


@pytest.mark.full
def test_paused_destination_shows_its_test_result(here: Night) -> None:
    with receiver() as server:
        guard = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        with Redrive(here.desk.url, environment="test", clock=here.desk.clock, address_policy=guard) as app:
            shop = app.destinations.add("shop", DestinationSettings(server.url("/shop"), allow_http=True))
            ops = TestClient(Console(app), headers=OWN)
            ops.post("/sign-in", data={"token": here.token("ops", Role.OPERATOR)})
            app.publish("lease.paid", {}, event_id="E-0")
            here.work(INVALID)
            page = press(ops, ops.get(f"/destinations/{shop.destination_id}").text, "Pause shop", reason="moving")
            here.desk.pass_time(SECOND)
            server.answers["/shop"] = 503
            page = press(ops, page, "Send a test event")
            assert "now. Failed: status 503 after" in words(page)
            assert "until resumed" in words(page)
            plan = f"/redrives/new?destination={shop.destination_id}"
            for path in (f"/destinations/{shop.destination_id}", plan):
                page = ops.get(path).text
                assert mentions(words(page), "Next step: fix", "test shop", "failed", "503")
                assert "Next step: resume" not in words(page)
            here.desk.pass_time(SECOND)
            settings = replace(shop.settings, event_types=("lease.*",))
            app.destinations.update(shop.destination_id, settings, tenant=shop.tenant, reason="fewer")
            assert mentions(text(ops, plan), "Next step: test shop", "changed", "failed")
            page = ops.get(f"/destinations/{shop.destination_id}").text
            here.desk.pass_time(SECOND)
            server.answers["/shop"] = 204
            page = press(ops, page, "Send a test event")
            assert mentions(words(page), "ready to resume", "succeeded")
            assert "Tested by ops (succeeded: status 204" in words(page), "its own page does not name it each time"
            assert mentions(text(ops, plan), "Next step: resume shop", "succeeded")


@pytest.mark.promise("console-settings")
def test_settings_form_saves_changes_and_detects_conflicts(here: Night) -> None:
    identifier = here.destination("portal")
    at, registry = f"/destinations/{identifier}/settings", here.app.destinations
    ops = here.browser("ops", Role.OPERATOR)
    page = ops.get(at).text
    assert "https://example.com:443/…" in words(page)
    assert "/hooks" not in page, "its path may hold a token"
    address = "https://hooks.example.com/v2"
    changes = {"url": address, "event_types": "lease.* order.paid", "max_attempts": "7", "cap": "1h30m"}
    press(ops, page, "Save settings", reason="they have moved", **changes)
    made = registry.get(identifier).settings
    assert (made.url, made.event_types) == (address, ("lease.*", "order.paid"))
    assert (made.policy.max_attempts, made.policy.cap, made.policy.base) == (7, 90 * 60 * SECOND, SECOND)
    (entry,) = here.app.audit.list(limit=1).items
    assert (entry.did, entry.entry.reason, entry.entry.role) == (
        "changed destination portal",
        "they have moved",
        "operator",
    )

    def refused(button: str, **fields: str) -> tuple[int, str]:
        action, filled = form(page, button)
        answer = ops.post(action, data=filled | {"reason": "x"} | fields)
        return answer.status_code, words(answer.text)

    action, filled = form(page, "Save settings")
    late = ops.post(action, data=filled | {"cap": "2h", "reason": "by hand"})
    assert (late.status_code, "while you were editing" in words(late.text)) == (409, True)
    _, filled = form(late.text, "Save settings")
    assert [filled[name] for name in ("cap", "reason", "max_attempts")] == ["2h", "by hand", "7"], "one's own is kept"
    assert registry.get(identifier).settings == made
    page = ops.get(at).text
    assert refused("Save settings", url="https://127.0.0.1/x")[0] == 422
    assert refused("Save settings", base="soon")[0] == 422
    assert "No changes" in refused("Save settings")[1]
    assert "A reason is required" in refused("Save settings", max_attempts="9", reason="")[1]
    admin = here.browser()
    offered = admin.get(at).text
    action, filled = form(offered, "Rotate the secret")
    denied = ops.post(action, data=filled | {"secret": "env:NEW", "reason": "x"})
    assert denied.status_code == 403, "who names secrets could read them"
    assert registry.get(identifier).settings == made
    press(admin, offered, "Rotate the secret", secret="env:NEW", reason="leaked")
    assert registry.get(identifier).settings.secrets[0].ref == "env:NEW"


@pytest.mark.full
def test_limits_form_saves_changes_and_shows_their_author(here: Night) -> None:
    identifier = here.destination("portal")
    ops = here.browser("ops", Role.OPERATOR)
    page = ops.get(f"/destinations/{identifier}").text
    assert mentions(words(page), "breaker", "80% of 50", "30 s", "closed", "worker settings")
    assert mentions(words(page), "connect 5 s", "first byte 15 s", "total 30 s")
    settings = ops.get(link(page, "Change limits").partition("#")[0]).text
    action, filled = form(settings, "Save limits")
    for wrong in ({"rate": "fast"}, {"concurrency": "x"}, {}, {"rate": "1/s", "reason": ""}):
        answer = ops.post(action, data=filled | {"reason": "slow"} | wrong)
        assert (answer.status_code, answer.text.count('id="wrong"')) == (422, 1), wrong
    page = press(ops, settings, "Save limits", rate="5/s", concurrency="2", reason="they are slow")
    assert "Rate 5/s, burst 1 0 of 1 ops, 08:00:00 Concurrency 2 0 ops" in words(page)
    settings = ops.get(f"/destinations/{identifier}/settings").text
    page = press(ops, settings, "Save limits", rate="", reason="they are well")
    assert "Concurrency 2" in words(page)
    assert "Rate 5/s" not in words(page)


@pytest.mark.promise("console-settings")
def test_limits_form_preserves_concurrent_changes(here: Night) -> None:
    portal = here.destination("portal")
    ops, gate = here.browser("ops", Role.OPERATOR), Gate(GateKind.DESTINATION, portal)

    def permitted() -> tuple[str | None, int | None]:
        (view,) = here.app.limits.list()
        return view.rate, view.concurrency

    action, filled = form(ops.get(f"/destinations/{portal}/settings").text, "Save limits")
    here.app.limits.set(gate, rate="5/s", reason="careful", actor="ann")
    late = ops.post(action, data=filled | {"concurrency": "2", "reason": "they are slow"})
    assert (late.status_code, "while you were editing" in words(late.text)) == (409, True)
    assert permitted() == ("5/s", None)
    press(ops, late.text, "Save limits")
    assert permitted() == ("5/s", 2), "how it is now, with what was filled in"


@pytest.mark.full
def test_settings_change_invalidates_the_last_test(here: Night) -> None:
    bank = here.destination("bank")
    here.publish(3)
    here.work(UNAUTHORISED)
    ops, at = here.browser(), f"/destinations/{bank}"
    press(ops, ops.get(at).text, "Pause bank", reason="moving")
    here.desk.pass_time(SECOND)
    here.app.destinations.rotate_secret(bank, "env:NEW", overlap_us=0)
    assert mentions(text(ops, at), "Next step: test bank", "changed", "not been tested")
    here.desk.pass_time(SECOND)
    here.tested("bank", "ops")
    assert mentions(text(ops, at), "ready to resume", "succeeded")
    here.desk.pass_time(SECOND)
    settings = here.app.destinations.get(bank).settings
    here.app.destinations.update(bank, replace(settings, url="https://example.com/v2"))
    page = ops.get(at).text
    assert "until resumed" in words(page)
    assert mentions(words(page), "Next step: test bank", "changed", "succeeded")
    press(ops, page, "Resume bank", reason="moved")
    assert mentions(text(ops, at), "Every attempt", "08:00 UTC", "failed")


@pytest.mark.full
def test_destinations_with_the_same_name_are_distinguished(here: Night) -> None:
    own, other = (here.destination("accounting", tenant) for tenant in ("default", "zoe"))
    here.publish(6, "default")
    here.work(UNAUTHORISED)
    ops = here.browser()
    page = ops.get("/deliveries?q=accounting").text
    assert "2 destinations are named accounting" in words(page)
    assert "No deliveries match" not in words(page)
    for tenant, one in {"default": own, "zoe": other}.items():
        assert link(page, f"accounting of tenant {tenant}") == f"/destinations/{one}"
        assert ops.get(f"/deliveries?q=accounting&tenant={tenant}").url.path == f"/destinations/{one}"
    page = ops.get("/deliveries?q=accounting&state=dead").text
    assert link(page, "accounting of tenant default") == f"/deliveries?destination={own}&state=dead"
    assert "redrive pause --destination accounting --age stop" in text(ops, "/")
    for path in ("/", f"/destinations/{own}/settings"):
        assert "--tenant default" in text(ops, path), "the name alone would be refused as ambiguous"


@pytest.mark.promise("console-says-why")
@pytest.mark.full
def test_replay_without_a_worker_is_shown_as_waiting(here: Night) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    here.destination("bank", "zoe")
    here.publish(1, "zoe")
    here.work()
    plan = here.app.plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", actor="dev")
    here.app.releases.start(plan.id)
    here.desk.pass_time(HOUR)
    for person in (here.browser(), here.browser("their own", Role.OPERATOR, ["acme"])):
        assert mentions(text(person, "/"), "No worker", "replay", "waiting")
        assert mentions(text(person, f"/redrives/{plan.id}"), "No worker", "3 deliveries")
    assert "No worker is running" not in text(here.browser("zoe's", Role.OPERATOR, ["zoe"]), "/"), "nothing waits there"


def test_halted_replay_needs_a_new_plan_after_approval_expires(here: Night) -> None:
    here.destination("portal")
    here.publish(12)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended", actor="ada")
    here.app.plans.approve(plan.id, reason="fine", actor="boss")
    here.app.releases.start(plan.id)
    here.app.releases.halt(plan.id, reason="wrong secret")
    ops = here.browser("ops", Role.OPERATOR)
    assert "approval expires at 10:00:00" in text(ops, f"/redrives/{plan.id}")
    here.desk.pass_time(2 * HOUR)
    page = ops.get(f"/redrives/{plan.id}").text
    assert mentions(words(page), "Next step", "new replay")
    assert ">Resume<" not in page
    here.desk.change("UPDATE @worker SET seen_at = ?", here.desk.now)
    assert mentions(text(ops, link(page, "Plan a replay")), "12 dead letters can", "portal")


def test_approval_link_uses_the_public_url(here: Night) -> None:
    here.destination("portal")
    here.publish(12)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended", actor="ada")
    ada = Actor("ada", Role.OPERATOR, "console")
    for origin, public in ((None, "https://inside:8443"), ("https://ops.example.com", "https://ops.example.com")):
        console = Console(here.app, resolve_actor=lambda request: ada, origin=origin)
        there = TestClient(Starlette(routes=[Mount("/redrive", console)]), base_url="https://inside:8443")
        assert f"{public}/redrive/redrives/{plan.id} " in text(there, f"/redrive/redrives/{plan.id}")


@pytest.mark.full
def test_headlines_summarize_recent_activity(here: Night) -> None:
    here.desk.pass_time(16 * HOUR - SECOND)
    ops = here.browser()
    here.desk.pass_time(2 * SECOND)
    assert "No changes since midnight" in text(ops, "/audit")
    here.destination("portal")
    here.publish()
    here.work()
    press(ops, ops.get(f"/destinations/{here.ids['portal']}").text, "Pause portal", reason="moving")
    assert "2 changes since midnight, by 2 people" in text(ops, "/audit")
    press(ops, ops.get(f"/destinations/{here.ids['portal']}").text, "Resume portal", reason="moved")
    here.desk.pass_time(2 * SECOND)
    assert mentions(text(ops, "/"), "accepted 2 s ago", "success 2 s ago")
    assert "healthy · · · · 12.5 ms 00:00:01" in text(ops, "/destinations")


@pytest.mark.full
def test_sweeps_page_shows_the_result_of_each_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("retention", "install")
    shop.add("acme", 200, 5)
    shop.place("acme", shop.add("acme", 300)[0])
    shop.add("other", 100, 3)
    ok("sweep", "run", "notes", "--at", AT)
    work()
    rules = tomllib.loads(POLICY)["cleanup"]
    daily = {"notes": {"cron": "0 2 * * *", "handler": "sweep", "payload": {"policy": "notes"}}}
    now = [(time.time_ns() // 1000 // DAY + 1) * DAY + 12 * HOUR]  # at noon, so that two due times are in 49 hours
    app = Redrive(shop.url, cleanup=rules, schedules=daily, clock=lambda: now[0])
    try:
        ops = TestClient(Console(app), headers=OWN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        page = text(ops, "/sweeps")
        assert "No running worker has notes" in page
        assert mentions(page, "latest", "24 h late")
        assert f"complete {SWEEP} 1 of 1 5 1" in page
        app.schedules.pause("notes", reason="moving")
        now[0] += 49 * HOUR
        app.schedules.resume("notes")
        ops.post("/sign-in", data={"token": app.tokens.create("ben", Role.VIEWER)[0]})
        page = ops.get("/sweeps").text
        assert words(page).count("the schedule was paused") == 2
        assert "did not run notes:20" in words(page)
        assert words(ops.get("/sweeps?last=1").text).count("the schedule was paused") == 1
        assert "last=4" in link(ops.get("/sweeps?last=1").text, "Older")
        assert ops.get("/sweeps?last=x").status_code == 422
        page = text(ops, f"/sweeps/{SWEEP}")
        assert "receipts 1, one for each batch" in page
        assert "Done: 5 rows older than 2026-02-22 02:00 deleted" in page
        assert "acme complete 6 5 1" in page
        delivery = link(ops.get(f"/sweeps/{SWEEP}").text, "acme")
        assert "Delivered at" in text(ops, delivery), "a tenant leads to what cleaned it"
        assert text(ops, "/sweeps/notes:2020-01-01T00:00Z", 404)
    finally:
        app.close()


@pytest.mark.full
def test_failed_sweep_is_not_shown_as_running(tmp_path: Path) -> None:
    with swept(tmp_path) as app:
        ops = TestClient(Console(app), headers=OWN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        page, one = text(ops, "/sweeps"), text(ops, f"/sweeps/{SWEEP}")
    assert f"{SWEEP} partly failed Northgate: 1 row of note" in page
    assert f"partly failed {SWEEP} 1 of 2 4 1" in page
    assert "Held Retention extended Failed Remaining Hold version Duration northgate dead 3 2 · · 1 1" in one
    assert re.search(r"kept for 180 d; version \w+", one)


@pytest.mark.full
def test_disabled_sweep_is_not_shown_as_complete(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("retention", "install")
    shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    shop.settings(POLICY + "enabled = false\n")
    work()
    with Redrive(shop.url, cleanup=tomllib.loads(POLICY)["cleanup"]) as app:
        ops = TestClient(Console(app), headers=OWN)
        ops.post("/sign-in", data={"token": app.tokens.create("ada", Role.VIEWER)[0]})
        assert f"policy disabled {SWEEP} 1 of 1 · · " in text(ops, "/sweeps")
        page = text(ops, f"/sweeps/{SWEEP}")
    assert mentions(page, "Incomplete", "disabled", "1 partition")
    assert "acme disabled 3 · · · · 3" in page


def test_workers_page_reports_missing_workers(here: Night) -> None:
    here.destination("portal")
    here.publish()
    here.work()
    ops = here.browser()
    page = text(ops, "/workers")
    assert "1 worker is running" in page
    assert "No action needed" not in page, "something may wait all the same"
    here.app.enqueue_many([JobSpec("mail", {}, key=1, policy=ONCE)], allow_unknown=True)
    page = text(ops, "/workers")
    assert "No running worker executes mail" in page
    assert "without a worker 1 mail" in page
    here.desk.pass_time(100 * SECOND)
    assert mentions(text(ops, "/workers"), "No worker", "healthy", "host-a", "1 min 40 s ago")


@pytest.mark.full
def test_list_filters_pagination_and_empty_results(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    found = here.publish(55)
    here.work(INVALID)
    ops = here.browser()
    first = ops.get("/deliveries?state=dead").text
    assert len(set(re.findall(r"/deliveries/(dlv_\w+)", first))) == 50
    rest = ops.get(link(first, "Older")).text
    seen = set(re.findall(r"/deliveries/(dlv_\w+)", first + rest))
    assert seen == set(found)
    assert "No deliveries match" in text(ops, "/deliveries?state=dead&category=dns")
    assert ops.get(f"/deliveries?q={found[0]}").url.path == f"/deliveries/{found[0]}"
    assert ops.get("/deliveries?q=portal").url.path == f"/destinations/{here.ids['portal']}"
    assert found[-1] in ops.get("/deliveries?q=lease.paid&since=1h").text
    assert re.findall(r"/deliveries/(dlv_\w+)", ops.get("/deliveries?q=E-4").text) == [found[3]]
    monkeypatch.setattr("redrive.insight.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.insight.bounded_queries._CHUNK_ROWS", 30)
    rare = ops.get("/deliveries?state=delivered").text
    assert "No matches among the newest" in words(rare)
    assert "No deliveries match" not in words(rare), "older deliveries have not been searched yet"
    assert "No deliveries match" in words(ops.get(link(rare, "Search older")).text)
    for path in (
        "/deliveries?after=x",
        "/deliveries?since=yesterday",
        "/redrives?after=x",
        "/?since=x",
        "/audit?after=x",
    ):
        assert ops.get(path).status_code == 422, path


@pytest.mark.full
def test_search_finds_keys_across_tenants(here: Night) -> None:
    """Covers the last of many tenants, an event ID that looks like a type, and a tenant without destinations."""
    for number in range(25):
        here.destination(f"hook-{number:02}", f"t{number:02}")
    event = here.app.publish("lease.paid", {}, event_id="inv.2026.17", tenant="t24").deliveries[0]
    spec = JobSpec("mail", {}, key="A-7", tenant="zoe", policy=ONCE)
    job = here.app.enqueue_many([spec], allow_unknown=True)[0].delivery_id
    ops = here.browser()
    for q, found in {"inv.2026.17": event, "A-7": job}.items():
        assert set(re.findall(r"/deliveries/(dlv_\w+)", ops.get(f"/deliveries?q={q}").text)) == {found}
    assert ops.get("/deliveries?q=lease.paid").url.query == b"event=lease.paid&since=24h"


def test_search_keeps_the_selected_tab(here: Night) -> None:
    portal = here.destination("portal")
    (dead,) = here.publish()
    here.work(INVALID)
    here.publish(event_type="lease.ended")
    ops = here.browser()

    def found(state: str, q: str = "E-1") -> set[str]:
        return set(re.findall(r"/deliveries/(dlv_\w+)", ops.get(f"/deliveries?q={q}&state={state}").text))

    assert (found("dead"), found("all"), found("waiting")) == ({dead}, {dead}, set())
    assert (found("due", "E-2"), found("held", "E-2"), found("running", "E-2")) != (set(), set(), set())
    nothing = ops.get("/deliveries?q=E-1&state=waiting").text
    assert ops.get(link(nothing, "in any state")).text.count(dead)
    assert ops.get("/deliveries?q=lease.paid&state=dead").url.query == b"event=lease.paid&since=24h&state=dead"
    assert ops.get("/deliveries?q=portal&state=dead").url.query == f"destination={portal}&state=dead".encode()


def test_tabs_show_counts_and_distinguish_failure_time_from_accept_time(here: Night) -> None:
    here.destination("portal", policy=Policy(max_attempts=2, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    here.publish(4)
    here.work(INVALID)
    here.publish(3)
    here.work(BUSY)
    (due,) = here.publish()
    ops = here.browser()
    assert "All Dead 4 Due 1 Waiting 4 Held 0 Running 0 Delivered Cancelled" in text(ops, "/deliveries")
    home = ops.get("/").text
    assert re.findall(r"/deliveries/(dlv_\w+)", ops.get(link(home, "1")).text) == [due], "due now"
    here.app.operations.pausing.hold(due, reason="wait", actor="ops")
    assert "Due 0 Waiting 4 Held 1" in text(ops, "/deliveries?tenant=acme")
    here.desk.pass_time(2 * HOUR)
    here.work(INVALID)
    page = ops.get("/deliveries?since=1h").text
    assert "All Dead-lettered 3 Due" in words(page)
    assert "3 deliveries accepted earlier were dead-lettered" in words(page)
    assert words(ops.get(link(page, "view them")).text).count("failed 10:00:00") == 3


def test_empty_result_counts_matches_without_each_filter(here: Night) -> None:
    here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    ops = here.browser()
    page = text(ops, f"/deliveries?state=dead&category=dns&destination={here.ids['portal']}")
    assert "in any state 0 deliveries" in page
    assert mentions(page, "any destination 0", "any error 3")
    assert "in any state 3 deliveries" in text(ops, "/deliveries?state=held&category=http_4xx")
    own = here.browser("their own", Role.VIEWER, ["acme"])
    assert "in any state not counted" in text(own, "/deliveries?state=held&category=http_4xx")


def test_custom_time_range(here: Night) -> None:
    here.destination("portal")
    here.publish(2)
    here.work(INVALID)
    here.desk.pass_time(HOUR)
    here.publish()
    ops = here.browser()
    answer = ops.get("/deliveries?q=&state=&since=3h&from=2027-01-15T08:00&to=2027-01-15T08:30")
    assert answer.url.query == b"since=2027-01-15T08%3A00Z&until=2027-01-15T08%3A30Z"
    assert "2 deliveries, accepted from 08:00:00 back to 08:00:00" in words(answer.text)
    audit = ops.get("/audit?from=2027-01-15T08:30&to=")
    assert "added destination" not in words(audit.text)
    assert "added destination" in text(ops, "/audit?to=2027-01-15T08:30")


@pytest.mark.promise("console-halts-all")
def test_halt_all_is_offered_during_a_ledger_outage(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.destination("portal")
    dead = here.publish(3)
    here.work(INVALID)
    for one in dead:
        plan = here.app.plans.create(Selection(deliveries=(one,)), reason="mended", actor="dev")
        here.app.releases.start(plan.id)
    ops, eve = here.browser("ops", Role.OPERATOR), here.browser("eve", Role.VIEWER)
    assert mentions(text(ops, "/audit"), "3 replays", "running", "Halt all")
    assert "Halt all replays" not in text(eve, "/audit")

    def fails(*_: object, **__: object) -> None:
        raise LedgerUnavailable("the ledger did not answer within 5 s")

    with monkeypatch.context() as broken:
        broken.setattr("redrive.insight.bounded_queries.BoundedQueries.deliveries", fails)
        broken.setattr("redrive.operations.pausing.Pausing.active_pauses", fails)
        page = ops.get("/deliveries")
        assert page.status_code == 503
        assert mentions(words(page.text), "ledger", "not", "within 5 s")
        assert link(page.text, "Sweeps") == "/sweeps", "in its frame"
        assert "Halt all replays" not in text(eve, "/deliveries", 503)
    press(ops, page.text, "Halt all replays")
    assert [(view.state, view.decided_by) for view in here.app.plans.list()] == [("halted", "ops")] * 3
    assert link(ops.get("/nothing").text, "Sweeps") == "/sweeps"


@pytest.mark.full
def test_approver_sees_checks_and_canary_results(here: Night) -> None:
    here.destination("portal")
    dead = here.publish(25)
    here.work(INVALID)
    ops, boss = here.browser("ops", Role.OPERATOR), here.browser("boss", Role.APPROVER)
    asked = press(ops, ops.get("/redrives/new").text, "Request approval to replay 25", reason="mended", canary="5")
    assert mentions(words(asked), "One tenant", "acme")
    assert "approver other than ops" in words(asked)
    waiting = boss.get(link(boss.get("/redrives").text, "portal, 25")).text
    assert "You can approve" in words(waiting)
    press(boss, waiting, "Approve and start", name="portal", reason="checked", decision="approve")
    here.release()
    report = text(ops, "/redrives/" + here.app.plans.list()[0].id)
    assert "Canary 5 of 5 were delivered" in report
    page = text(ops, f"/deliveries/{dead[0]}")
    assert re.search(r"Payload \d bytes\D+version \d+: 1 attempt\b", page)


@pytest.mark.promise("console-text")
def test_user_text_is_escaped(here: Night) -> None:
    evil = "<script>alert(1)</script>"
    here.destination("portal", tenant=evil)
    (delivery,) = here.publish(1, evil)
    here.work(INVALID)
    ops = here.browser(evil)
    plan = ops.get("/redrives/new").text
    shown = press(ops, plan, "Replay 1", reason=f'"{evil}')
    destination, redrive = here.ids["portal"], here.app.plans.list()[0].id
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
    for page in [shown, *(ops.get(path).text for path in paths)]:
        assert html.escape(evil) in page
        assert evil not in page
        assert len(re.findall("<script", page)) == 1
        assert not re.search(r'(?:src|href|action)="(?:https?:)?//|style=| on\w+=', page)


def test_audit_log_exports_as_csv(here: Night) -> None:
    here.destination("portal")
    answer = here.browser().get("/audit.csv?action=destination")
    assert answer.headers["content-type"] == "text/csv; charset=utf-8"
    assert [line.split(",")[5] for line in answer.text.splitlines()] == ["action", "destination.add"]


def test_unreadable_ledger_returns_503(tmp_path: Path) -> None:
    (tmp_path / "ledger.db").write_bytes(b"no database" * 1000)
    ada = Actor("ada", Role.ADMIN, "console")
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        answer = TestClient(Console(app, resolve_actor=lambda request: ada)).get("/")
    assert answer.status_code == 503, words(answer.text)
    assert "is not a SQLite database" in words(answer.text)


def test_unexpected_error_is_logged_with_a_request_id(
    here: Night, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    ops = here.browser()
    monkeypatch.setattr("redrive.insight.overview.Overview.situation", lambda *a, **k: 1 / 0)
    page = text(ops, "/", 500)
    assert mentions(page, "bug", "Nothing was changed")
    number = re.search(r"request (\w+)\.", page)
    assert number is not None
    assert number[1] in caplog.text
