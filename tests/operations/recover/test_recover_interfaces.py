"""Recoveries through the CLI, the REST API and the console."""

import html
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.api_rig import ApiRig
from tests.support.bulk_rig import CONFIRM, address, cli, submit  # noqa: F401
from tests.support.cli_rig import ok, run
from tests.support.console_rig import BUSY, SECOND, ConsoleRig, console_rig
from tests.support.recovery_rig import ONCE, SLOW, Jobs, fail_webhooks, finish, run_worker, settled

from redrive.console.pages import recover
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


@pytest.fixture
def testbed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    monkeypatch.chdir(tmp_path)
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("crm", policy=SLOW)
        yield rig


def figures(page: Any) -> list[int]:
    """Return the counts at the top of a page."""
    section = page.text.partition('class="figs"')[2].partition("</dl>")[0]
    return [int(count) for count in re.findall(r"<dd>(?:<a[^>]*>)?(\d+)", section)]


@pytest.mark.parametrize("max_inline", [300, 1], ids=["inline", "background"])
def test_console_recovers_a_paused_live_group_with_one_confirmation(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, max_inline: int
) -> None:
    monkeypatch.setattr(recover, "_MAX_INLINE", max_inline)
    fail_webhooks(testbed, waiting=3)
    browser = testbed.browser("ann", Role.OPERATOR)
    stale = settled(browser, browser.get("/recover?tenant=acme"))
    testbed.desk.pass_time(SECOND)
    fail_webhooks(testbed, waiting=0)
    testbed.app.pause(tenant="acme", as_is=True, reason="outage")
    preview = settled(browser, submit(browser, stale))
    assert (figures(preview), testbed.app.plans.list()) == ([3, 2, 0], [])
    assert submit(browser, preview, reason="").status_code == 422
    for _ in range(2):
        result = settled(browser, submit(browser, preview))
        assert figures(result) == [3, 2, 2]
    (replay,) = testbed.app.plans.list()
    assert f"/redrives/{replay.id}" in result.text
    testbed.release()
    assert testbed.app.operations.status().dispositions["delivered"].count == 5


def test_console_replays_jobs_that_raised_only_with_consent(testbed: ConsoleRig) -> None:
    jobs = Jobs(testbed)
    jobs.enqueue("waiting")
    jobs.enqueue("dead", policy=ONCE)
    run_worker(testbed)
    jobs.error, browser = None, testbed.browser()

    def confirm(*fields: str) -> None:
        page = browser.get("/recover?handler=job&error=KeyError").text
        action = html.unescape(re.findall(r'next" method="post" action="([^"]*)"', page)[0])
        values = {name: re.findall(f'name="{name}" value="([^"]*)"', page)[0] for name in ("seen-digest", *fields)}
        assert browser.post(action, data={**values, "reason": "fixed"}).status_code == 200
        finish(testbed)

    confirm()
    assert jobs.effects == {"waiting": 1}
    confirm("include_unknown")
    assert jobs.effects == {"waiting": 1, "dead": 1}


def test_console_offers_no_confirmation_that_would_be_refused(testbed: ConsoleRig) -> None:
    fail_webhooks(testbed)
    testbed.app._recovery = RecoveryRules.parse({"operator": {"deliveries": 1, "rate": "10/s"}})
    browser = testbed.browser("ann", Role.OPERATOR)
    page = browser.get("/recover?tenant=acme").text
    assert ('name="reason"' in page, "/bulk/retry" in page) == (False, True)
    assert browser.post("/recover", data={"reason": "fixed"}).status_code == 422
    assert browser.get("/recover?tenant=acme&handler=").status_code == 422
    assert testbed.browser("eve", Role.VIEWER).get("/recover?tenant=acme").status_code == 403
    assert "/recover?tenant=acme" in browser.get("/bulk/retry?tenant=acme").text


@pytest.mark.usefixtures("cli")
def test_cli_previews_and_recovers_over_the_api(testbed: ConsoleRig) -> None:
    fail_webhooks(testbed, dead=11)
    command = ("recover", "--destination", "crm")
    hint = ok("delivery", "retry", "--destination", "crm")
    assert "redrive recover --destination crm" in hint.out + hint.err
    testbed.app.destinations.disable(testbed.ids["crm"], reason="outage")
    assert run(*command, *CONFIRM).code == run(*command, "--dry-run").code == 5
    assert "--resume" in ok(*command).out
    preview = ok(*command, "--resume", *CONFIRM, "--dry-run", "-o", "json").json
    assert (preview["retry"]["count"], preview["replay"]["selected"], preview["needs_approval"]) == (2, 11, True)
    assert run(*command, "--resume", "--reason", "fixed", "-o", "json").error["param"] == "yes"
    assert run("recover", *CONFIRM, "-o", "json").error["code"] == "invalid_input"
    assert (testbed.work(), testbed.app.plans.list()) == (0, [])
    result = run(*command, "--resume", *CONFIRM)
    assert (result.code, testbed.app.plans.list()[0].id in result.out) == (8, True)
    testbed.desk.pass_time(SECOND)
    assert testbed.work() == 2


@pytest.mark.usefixtures("cli")
def test_cli_names_the_pause_that_the_recovery_does_not_lift(testbed: ConsoleRig) -> None:
    fail_webhooks(testbed)
    for gate in (Gate(GateKind.HANDLER, "webhook"), Gate(GateKind.TENANT, "acme")):
        testbed.app.pause(**scope_options(gate), reason="bug")
    restricted = Actor("eve", Role.ADMIN, tenants=frozenset({"acme"}))
    preview = testbed.app.plans.preview(Selection(), actor=restricted)
    assert preview.resume_commands == ("redrive resume --tenant acme --reason fixed",)
    command = ("recover", "--tenant", "acme", "--resume", *CONFIRM)
    result = run(*command)
    assert result.code == 5
    (suggestion,) = re.findall(r"redrive (resume .*)", result.err)
    ok(*suggestion.split())
    ok(*command)


@pytest.mark.usefixtures("cli")
def test_failure_list_suggests_a_command_that_recovers_jobs_with_one_attempt(testbed: ConsoleRig) -> None:
    jobs = Jobs(testbed)
    jobs.enqueue("dead", policy=ONCE)
    run_worker(testbed)
    jobs.error = None
    (suggestion,) = re.findall(r"redrive (recover flr_.*)", ok("failures").err)
    assert "webhook" not in ok(*suggestion.split(), *CONFIRM).err
    finish(testbed)
    assert jobs.effects == {"dead": 1}


@pytest.mark.usefixtures("cli")
def test_preview_of_a_failure_group_names_its_handler_although_its_jobs_are_excluded(testbed: ConsoleRig) -> None:
    Jobs(testbed).enqueue("dead", policy=ONCE)
    run_worker(testbed)
    (group,) = testbed.app.failures.list().groups
    handler = group.filters["handler"]
    testbed.app.pause(handler=handler, reason="investigating")
    assert f"handler {handler}: nothing would be replayed" in ok("recover", group.id).out


@pytest.mark.promise("cli-dry-run")
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("rules", [{"operator": {"deliveries": 1, "rate": "10/s"}}, {"proof_for": ["permanent"]}])
def test_dry_run_is_refused_like_the_recovery(testbed: ConsoleRig, rules: dict[str, Any]) -> None:
    fail_webhooks(testbed)
    testbed.app._recovery = RecoveryRules.parse(rules)
    command, env = ("recover", "--destination", "crm"), {"REDRIVE_TOKEN": testbed.token("eve", Role.OPERATOR)}
    real = run(*command, *CONFIRM, "-o", "json", env=env)
    assert real.code != 0
    assert run(*command, "--dry-run", "-o", "json", env=env) == real
    assert run(*command, *CONFIRM, "--dry-run", env=env).code == real.code
    assert ok(*command, "-o", "json", env=env).json["refusal"]
    assert (testbed.work(), testbed.app.plans.list()) == (0, [])


def test_api_requires_the_previews_time_with_its_digest(testbed: ConsoleRig) -> None:
    fail_webhooks(testbed)
    user = ApiRig(testbed).person("ann", Role.OPERATOR)
    preview = user.post("/recoveries/preview", destination="crm")
    request = {"destination": "crm", "reason": "fixed", "digest": preview["digest"]}
    user.post("/recoveries", 422, **request)
    request["selected_at"] = preview["selected_at"]
    user.post("/recoveries", 409, **{**request, "digest": "0"})
    results = [user.post("/recoveries", **request) for _ in range(2)]
    assert [(result["retried"], result["repeated"]) for result in results] == [(2, False), (2, True)]


@pytest.mark.usefixtures("cli")
def test_halted_replay_shows_the_new_exception(testbed: ConsoleRig) -> None:
    jobs = Jobs(testbed)
    for key in "abc":
        jobs.enqueue(key, policy=ONCE)
    run_worker(testbed)
    jobs.error = ZeroDivisionError
    selection = Selection(DeadLetterFilter(handler="job"), allow_in_doubt=True)
    replay = testbed.app.plans.create(selection, reason="fixed", pacing=Pacing(canary=1), start=True)
    finish(testbed)
    testbed.app.releases._step(replay.id)
    assert testbed.app.plans.show(replay.id).state == "halted"
    assert "ZeroDivisionError" in testbed.browser().get(f"/redrives/{replay.id}").text
    assert "ZeroDivisionError" in run("replay", "report", replay.id).out


@pytest.mark.usefixtures("cli")
def test_previews_after_plain_503s_do_not_warn_of_duplicates(testbed: ConsoleRig) -> None:
    destination = testbed.destination("erp", "zoe", policy=ONCE)
    testbed.publish(2, "zoe")
    testbed.work(BUSY)
    browser, preview = testbed.browser(), ok("recover", "--destination", destination)
    pages = [browser.get(path, params={"tenant": "zoe"}).text for path in ("/recover", "/redrives/new")]
    for text in (preview.out + preview.err, *pages):
        assert not re.search(r"\d (may have taken effect|may be processed)|Possible effect:", text)
