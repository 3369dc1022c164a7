"""The option that recovers a dead letter, in every printed command and at a terminal."""

# ruff: noqa: F811 - the fixtures are imported

import html
import re
import shlex
import threading
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.bulk_rig import CONFIRM, address, cli, testbed  # noqa: F401
from tests.support.cli_rig import ok, run
from tests.support.console_rig import UNSURE, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.recovery_rig import ONCE, TWICE, Jobs, exhaust_attempts, finish

from redrive import Conflict, JobSpec, Permanent, Policy, Retry, Unknown
from redrive.cli.output import Output
from redrive.domain.policy import OnUnknown
from redrive.domain.units import DAY, HOUR
from redrive.ledger.lifecycle import expected_causes
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.runtime.expected_causes import review_expected_causes
from redrive.worker.outcomes import TIMED_OUT

pytestmark = pytest.mark.slow
RETRYABLE, ALLOW = "--include-retryable", "--allow-in-doubt"
HOLD = replace(TWICE, on_unknown=OnUnknown.HOLD)
FAILURES: dict[str, list[type[Exception]]] = {
    "exception": [OSError, OSError],
    "unlisted": [KeyError],
    "exception-unlisted": [OSError, KeyError],
    "unknown": [Unknown, Unknown],
    "unknown-exception": [Unknown, OSError],
    "permanent": [Permanent],
    "retry": [Retry, Retry],
}
POLICIES: dict[str, tuple[dict[str, Any], list[str | None]]] = {
    # The handler's options, and the option that each of FAILURES needs.
    "retry": ({"policy": TWICE}, [RETRYABLE, None, ALLOW, ALLOW, ALLOW, None, None]),
    "once": ({"policy": ONCE}, [ALLOW, ALLOW, ALLOW, ALLOW, ALLOW, None, None]),
    "django": ({"policy": TWICE}, [ALLOW, None, ALLOW, ALLOW, ALLOW, None, None]),
    "hold": ({"policy": HOLD}, [ALLOW, ALLOW, ALLOW, ALLOW, ALLOW, None, None]),
    "confirm": ({"policy": replace(TWICE, on_unknown=OnUnknown.CONFIRM), "confirm": lambda *_: False}, [None] * 7),
    "idempotent": ({"policy": ONCE, "idempotent": True}, [None] * 7),
}


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance


def register(rig: ConsoleRig, errors: dict[str, list[type[Exception]]], **options: Any) -> Counter[str]:
    """Register a handler that has an effect and then raises its tenant's next error. Return the counts of effects."""
    effects = Counter[str]()

    @rig.app.handler("charge", retry_on=[OSError], **options)
    async def charge(ctx: Any, payload: Any) -> None:
        effects[ctx.tenant] += 1
        if errors[ctx.tenant]:
            raise errors[ctx.tenant].pop(0)

    return effects


def printed_commands(rig: ConsoleRig, delivery_id: str, tenant: str, *, batch_id: str | None = None) -> set[str]:
    """Return the recovery commands that the CLI, the library and alerts give for a tenant's only dead letter."""
    (group,) = rig.app.failures.list(tenant=tenant).groups
    with pytest.raises(Conflict) as ended:
        rig.app.pause(delivery_id, reason="check")
    results = [
        *(run("show", subject) for subject in (delivery_id, batch_id) if subject),
        run("failures", "--tenant", tenant),
        run("delivery", "retry", "--tenant", tenant),
    ]
    blockers = rig.app.insight.health(tenant=tenant).blockers
    codes = {"dead_letters", "sequence_stopped"} if batch_id else {"dead_letters"}
    assert codes <= {blocker.code for blocker in blockers}
    texts = [group.recover_command, ended.value.hint, *(result.out + result.err for result in results)]
    texts += [blocker.command for blocker in blockers if blocker.code in codes]
    commands = [re.findall(r"redrive (recover [^;|\n]*)", text) for text in texts]
    assert not [text for text, matches in zip(texts, commands, strict=True) if not matches]
    return {command for matches in commands for command in matches}


def check_commands(commands: set[str], option: str | None) -> None:
    for command in commands:
        preview = ok(*shlex.split(command), "--dry-run", "-o", "json").json["replay"]
        assert (preview["selected"], ALLOW in command) == (1, option == ALLOW), command


@pytest.mark.promise("recovery-commands-work")
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("policy", POLICIES)
def test_printed_commands_recover_each_kind_of_failed_job(testbed: ConsoleRig, policy: str) -> None:
    app, (options, needed) = testbed.app, POLICIES[policy]
    errors = {name: list(sequence) for name, sequence in FAILURES.items()}
    register(testbed, errors, **options)
    if policy == "django":  # as for a task of django.tasks that has no policy
        app._handlers["charge"].no_retry_policy = TWICE.version
    batches = {}
    for tenant in FAILURES:
        member = JobSpec("charge", {}, "first", tenant, sequence="account", on_dead="block")
        batches[tenant] = app.batch([member], key="run", tenant=tenant).id
        app.enqueue("charge", {}, key="second", tenant=tenant, sequence="account")
    exhaust_attempts(testbed)
    for (tenant, batch_id), option in zip(batches.items(), needed, strict=True):
        (dead_letter,) = app.operations.dead_letters(DeadLetterFilter(tenant=tenant)).items
        check_commands(printed_commands(testbed, dead_letter.delivery, tenant, batch_id=batch_id), option)
        command = shlex.split(app.insight.explain(dead_letter.delivery).command)[1:]
        assert command[2:] == ([option] if option else []), tenant
        errors[tenant].clear()
        ok(*command, *CONFIRM)
    finish(testbed)
    assert Counter(view.disposition for view in app.operations.search().items) == {"delivered": 2 * len(FAILURES)}


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize(("ending", "option"), [("timeout", ALLOW), ("lost", ALLOW), ("expired", None)])
def test_printed_commands_recover_a_job_that_raised_nothing(
    testbed: ConsoleRig, ending: str, option: str | None
) -> None:
    Jobs(testbed).enqueue("card", policy=ONCE)
    if ending == "timeout":
        testbed.work(TIMED_OUT)
    else:
        if ending == "lost":
            assert testbed.desk.reserve(1, routes=[("job", 1)])
        testbed.desk.pass_time(HOUR if ending == "lost" else DAY + HOUR)
        testbed.desk.reap()
    (dead_letter,) = testbed.app.operations.dead_letters().items
    check_commands(printed_commands(testbed, dead_letter.delivery, "acme"), option)


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize(("unknown", "option"), [(OnUnknown.RETRY, None), (OnUnknown.HOLD, ALLOW)])
def test_printed_commands_recover_a_webhook(testbed: ConsoleRig, unknown: OnUnknown, option: str | None) -> None:
    testbed.destination("erp", "globex", policy=replace(ONCE, on_unknown=unknown))
    (delivery_id,) = testbed.publish(1, "globex")
    testbed.work(UNSURE)
    commands = printed_commands(testbed, delivery_id, "globex")
    page = testbed.browser().get("/recover", params={"delivery": delivery_id}).text
    (snippet,) = re.findall(r"<code[^>]*>(?:<span>)?redrive (recover.*?)</code>", page)
    check_commands({*commands, html.unescape(re.sub("<[^>]+>", "", snippet))}, option)


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize(("policy", "option"), [(ONCE, ALLOW), (TWICE, RETRYABLE)], ids=["once", "retry"])
def test_printed_commands_recover_a_surge_of_an_expected_cause(
    testbed: ConsoleRig, policy: Policy, option: str
) -> None:
    app, started_at = testbed.app, testbed.desk.now
    Jobs(testbed).enqueue("card", policy=policy)
    exhaust_attempts(testbed)
    app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    review_expected_causes(app.ledger, threading.Event())
    (mark,) = app.dead_letters.list_expected()
    app.ledger.transact_sync(lambda tx, _: expected_causes.store_surges(tx, {mark.id: {None: started_at}}))
    for tenant in (None, "acme"):
        (blocker,) = (entry for entry in app.insight.health(tenant=tenant).blockers if entry.code == "dead_letters")
        check_commands({blocker.command.removeprefix("redrive ")}, option)


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize(("error", "option"), [(OSError, ALLOW), (Permanent, RETRYABLE)])
def test_printed_commands_recover_a_job_that_failed_again_in_a_replay(
    testbed: ConsoleRig, error: type[Exception], option: str
) -> None:
    app = testbed.app
    register(testbed, {"acme": [Permanent, Permanent, error]}, policy=ONCE)
    for key in ("first", "second"):
        app.enqueue("charge", {}, key=key, tenant="acme", sequence="account", on_dead="continue")
    exhaust_attempts(testbed)
    replay = app.plans.create(Selection(), reason="fixed", start=True, attended=True, pacing=Pacing(canary=1))
    for _ in range(2):
        finish(testbed)
    app.enqueue("charge", {}, key="third", tenant="acme", sequence="account")
    testbed.desk.pass_time(2 * HOUR)
    report = run("replay", "report", replay.id)
    texts = [
        report.out + report.err,
        run("doctor", "-o", "json").out,
        *(obstacle.text for obstacle in app.releases.obstacles(replay.id)),
        *(blocker.remedy for blocker in app.insight.health().blockers if blocker.code == "sequence_stopped"),
    ]
    commands = [re.findall(r"redrive (recover --redrive .*? --reason fixed)", text) for text in texts]
    assert [bool(matches) for matches in commands] == [True] * 4, texts
    assert {command for matches in commands for command in matches} == {
        f"recover --redrive {replay.id} {option} --reason fixed"
    }
    # A script cannot run the command without evidence of a fix, so preview its selection.
    selection = Selection(DeadLetterFilter(redrive=replay.id), allow_in_doubt=option == ALLOW, include_retryable=True)
    assert app.plans.preview(selection).selected == 1


@pytest.mark.promise("unlisted-exception-needs-consent")
@pytest.mark.parametrize("policy", [HOLD, ONCE], ids=["hold", "once"])
def test_exception_that_retry_on_excludes_runs_again_only_with_consent(rig: ConsoleRig, policy: Policy) -> None:
    app = rig.app
    effects = register(rig, {"acme": [KeyError], "globex": [KeyError], "initech": [Permanent]}, policy=policy)
    jobs = {tenant: app.enqueue("charge", {}, key="card", tenant=tenant) for tenant in ("acme", "globex", "initech")}
    exhaust_attempts(rig)
    (dead_letter,) = app.operations.dead_letters(DeadLetterFilter(tenant="acme")).items
    assert (dead_letter.effect, dead_letter.ambiguity) == ("in_doubt", "exception")
    for ambiguous, tenants in ((False, {"initech"}), (True, {"acme", "globex"})):
        assert set(app.plans.preview(Selection(DeadLetterFilter(ambiguous=ambiguous))).tenants) == tenants
    assert app.recover(tenant="acme", include_retryable=True, reason="fixed").left_out_reasons == {"in_doubt": 1}
    with pytest.raises(Conflict):
        app.correct(jobs["globex"].id, {"card": 2}, reason="fixed")
    finish(rig)
    assert effects == {"acme": 1, "globex": 1, "initech": 1}
    app.recover(tenant="acme", allow_in_doubt=True, reason="checked")
    app.correct(jobs["globex"].id, {"card": 2}, allow_in_doubt=True, reason="checked")
    finish(rig)
    assert effects == {"acme": 2, "globex": 2, "initech": 1}
    assert app.operations.verify().problems == ()


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize(
    ("flags", "answers", "code", "replayed"),
    [
        ((), "y y y", 0, 2),
        ((), "y n y", 5, 1),
        ((), "n", 5, 0),
        (("--yes",), "y y y", 5, 0),
        (("--dry-run",), "y y y", 5, 0),
        (("--no-input",), "y y y", 5, 0),
    ],
)
def test_terminal_asks_whether_to_include_jobs_that_may_have_partly_run(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, flags: tuple[str, ...], answers: str, code: int, replayed: int
) -> None:
    jobs = Jobs(testbed)
    jobs.enqueue("mail", policy=TWICE)
    jobs.enqueue("payment", policy=ONCE)
    exhaust_attempts(testbed)
    command, stdin = ("recover", "--handler", "job", "--reason", "fixed", *flags), answers.replace(" ", "\n") + "\n"
    assert run(*command, stdin=stdin).code == 5  # a script is never asked
    monkeypatch.setattr(Output, "can_ask", property(lambda output: not output.no_input))
    assert run(*command, stdin=stdin).code == code
    assert sum(replay.selected for replay in testbed.app.releases.list_running()) == replayed


@pytest.mark.promise("unlisted-exception-needs-consent")
def test_policy_that_repeats_attempts_waives_the_consent_for_a_replay_but_not_for_a_correction(rig: ConsoleRig) -> None:
    effects = register(rig, {"acme": [KeyError]}, policy=TWICE)
    job = rig.app.enqueue("charge", {}, key="card", tenant="acme")
    exhaust_attempts(rig)
    with pytest.raises(Conflict):
        rig.app.correct(job.id, {"card": 2}, reason="fixed")
    rig.app.recover(tenant="acme", reason="fixed")
    finish(rig)
    assert effects == {"acme": 2}
