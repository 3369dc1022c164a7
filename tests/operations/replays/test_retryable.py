"""Replays of jobs whose own policy retries their exception, and the limit on a delivery's replays."""

# ruff: noqa: F811 - the fixtures are imported

import html
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.bulk_rig import CONFIRM, address, cli, submit, testbed  # noqa: F401
from tests.support.cli_rig import ok, run
from tests.support.console_rig import INVALID, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.recovery_rig import ONCE, TWICE, Jobs, exhaust_attempts, fail_webhooks, finish, run_worker

from redrive import Unknown
from redrive.domain.actor import Actor, Role
from redrive.domain.policy import OnUnknown
from redrive.domain.units import SECOND
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.preview_text import last_replay_text, retryable_text

DEFAULT = Selection(DeadLetterFilter(tenant="acme"))
RETRYABLE = replace(DEFAULT, include_retryable=True)


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path), approve_over=1) as instance:
        yield instance


@pytest.mark.slow
@pytest.mark.promise("replay-retryable")
def test_only_exceptions_that_the_policy_retries_are_included(rig: ConsoleRig) -> None:
    app, effects = rig.app, []
    cases: dict[str, tuple[list[Exception], dict[str, Any]]] = {
        "bug": ([KeyError(), KeyError()], {}),
        "listed": ([KeyError(), KeyError()], {"retry_on": [KeyError]}),
        "settled": ([KeyError(), KeyError()], {}),
        "hold": ([KeyError(), KeyError()], {"policy": replace(TWICE, on_unknown=OnUnknown.HOLD)}),
        "once": ([KeyError()], {"policy": ONCE}),
        "unlisted": ([KeyError(), ValueError()], {"retry_on": [KeyError]}),
        "lost": ([Unknown(), KeyError()], {}),
        "django": ([KeyError()], {"policy": replace(TWICE, max_attempts=3)}),
    }

    @app.handler("charge", policy=TWICE)
    async def charge(ctx: Any, payload: dict[str, str]) -> None:
        if errors := cases[payload["case"]][0]:
            raise errors.pop(0)
        effects.append(payload["case"])

    app._handlers["charge"].no_retry_policy = cases["django"][1]["policy"].version
    for name, (_, options) in cases.items():
        app.enqueue("charge", {"case": name}, key=name, tenant="acme", **options)
    exhaust_attempts(rig)
    default, preview = app.preview_recovery(tenant="acme"), app.preview_recovery(tenant="acme", include_retryable=True)
    assert (default.replay.left_out, default.replay.retryable_left_out) == ({"in_doubt": 8}, 3)
    assert (preview.replay.left_out, preview.replay.retryable) == ({"in_doubt": 5}, 3)
    with pytest.raises(Conflict):
        app.recover(tenant="acme", include_retryable=True, reason="fixed", seen=default)
    with pytest.raises(InvalidInput):
        app.plans.create(DEFAULT, reason="fixed", seen=preview.replay)

    plan = app.recover(tenant="acme", include_retryable=True, reason="fixed", seen=preview).replay
    assert (plan.awaits_approval, app.plans.diff(plan.id).left_out) == (True, {"in_doubt": 5})
    app.plans.approve(plan.id, reason="checked", actor=Actor("bob", Role.APPROVER), digest=preview.replay.digest)
    entries = app.audit.list(AuditFilter(target=plan.id)).items
    assert [entry.as_dict()["after"]["retryable"] for entry in entries] == [3, 3]
    app.cancel(key="settled", tenant="acme", dead=True, reason="done by hand")
    app.releases.start(plan.id)
    finish(rig)
    assert sorted(effects) == ["bug", "listed"]


@pytest.mark.slow
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("remote", [True, False], ids=["api", "database"])
def test_allow_in_doubt_alone_includes_retryable_jobs(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, remote: bool
) -> None:
    jobs = Jobs(testbed)
    jobs.enqueue("invoice", policy=TWICE)
    exhaust_attempts(testbed)
    jobs.error = None
    if not remote:
        monkeypatch.setenv("REDRIVE_LEDGER", testbed.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
    for command in (["replay"], ["replay", "plan"]):
        assert ok(*command, "--handler", "job", "--allow-in-doubt", "-o", "json").json["selected"] == 1
    ok("recover", "--handler", "job", "--allow-in-doubt", *CONFIRM)
    finish(testbed)
    assert list(jobs.effects.elements()) == ["invoice"]


@pytest.mark.slow
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("interface", ["cli", "console"])
def test_printed_command_and_recover_button_restart_a_sequence(testbed: ConsoleRig, interface: str) -> None:
    jobs = Jobs(testbed)
    for key in ("first", "second"):
        testbed.app.enqueue("job", {"key": key}, key=key, tenant="acme", policy=TWICE, sequence="a", on_dead="block")
    jobs.enqueue("payment", policy=ONCE)
    exhaust_attempts(testbed)
    jobs.error = None
    assert testbed.app.preview_recovery(tenant="acme").retry.skipped == {"awaiting_turn": 1}
    (group,) = testbed.app.failures.list().groups
    if interface == "cli":
        for command in (["replay"], ["replay", "plan"]):
            assert ok(*command, "--handler", "job", "-o", "json").json["selected"] == 0
            assert ok(*command, "--handler", "job", "--include-retryable", "-o", "json").json["selected"] == 1
        result = run(*shlex.split(group.recover_command)[1:], *CONFIRM)
        text = result.out + result.err
    else:
        browser = testbed.browser("ann", Role.OPERATOR)
        page = browser.get("/recover", params=group.filters)
        submit(browser, page, include_unknown="")
        text = page.text
    assert retryable_text(1) in text
    finish(testbed)
    assert list(jobs.effects.elements()) == ["first", "second"]


@pytest.mark.slow
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("count", [1, 21], ids=["by-id", "by-filter"])
@pytest.mark.full_except("by-id")
def test_previews_warn_of_the_last_replay_and_then_give_the_admins_command(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    app, browser = testbed.app, testbed.browser("ann", Role.OPERATOR)
    app.plans.set_approval_threshold(None, reason="one operator")
    fail_webhooks(testbed, dead=count, waiting=0)

    def previews() -> list[str]:
        results = [ok(command, "--tenant", "acme") for command in ("replay", "recover")]
        pages = [browser.get(f"{path}?tenant=acme") for path in ("/redrives/new", "/recover")]
        return [result.out + result.err for result in results] + [html.unescape(page.text) for page in pages]

    for is_last in (False, False, True):
        assert app.plans.preview(DEFAULT).last_replay == count * is_last
        texts = previews() if is_last else []
        plan_id = ok(
            "replay", "plan", "--tenant", "acme", "--canary", "0", "--rate", "1000/s", "--reason", "fixed", "-o", "json"
        ).json["id"]
        texts += [ok("show", plan_id).err, browser.get(f"/redrives/{plan_id}").text]
        assert {last_replay_text(count) in text for text in texts} == {is_last}
        app.releases.start(plan_id, attended=True)
        app.releases._step(plan_id)
        assert testbed.work(INVALID) == count
        app.releases._step(plan_id)
        testbed.desk.pass_time(2 * SECOND)
    assert all("--generations 4" in text for text in previews())
    monkeypatch.setattr("redrive.cli.commands.recover.is_interactive", lambda: True)
    command = [*shlex.split(app.plans.preview(DEFAULT).admin_command)[1:], "--yes", "-o", "json"]
    assert run(*command, env={"REDRIVE_TOKEN": testbed.token("eve", Role.OPERATOR)}).error["code"] == "forbidden"
    assert run(*command).json["replay"]["selected"] == count
    assert len(app.releases.list_running()) == 1


@pytest.mark.full
def test_recover_page_gives_the_admins_command_for_a_job_that_is_held_for_review(testbed: ConsoleRig) -> None:
    Jobs(testbed).enqueue("payment", policy=ONCE)
    run_worker(testbed)
    for _ in range(3):
        testbed.app.recover(tenant="acme", allow_in_doubt=True, reason="checked", attended=True)
        finish(testbed)
    assert "--allow-in-doubt --generations 4" in testbed.browser().get("/recover?tenant=acme").text


def test_recover_page_does_not_show_absent_values_as_filters(testbed: ConsoleRig) -> None:
    fail_webhooks(testbed)
    page = testbed.browser().get("/recover?tenant=acme&error=-&location=-")
    assert (">acme</b>" in page.text, ">-</b>" in page.text) == (True, False)
