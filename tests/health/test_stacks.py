"""Stacks of failed attempts and collapsed attempts, through every interface."""

import asyncio
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import BUSY, HOUR, OK, SECOND, ConsoleRig
from tests.support.failing_deploy import api, deploy, scenario
from tests.support.policies import full_policy

from redrive import Context, Policy, Redrive, Snooze
from redrive.client import Client
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.stack import ExceptionTrace, StackFrame, encode_stack
from redrive.domain.units import DAY
from redrive.health.handlers import HandlerStatistics
from redrive.health.repeated_attempts import RepeatedAttempts, collapse_attempts
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.transfer.copy import copy_ledger

__all__ = ["api", "scenario"]
FILE = f"{__name__.replace('.', '/')}.py"
PATIENT = full_policy(max_attempts=20, max_age=30 * DAY, base=SECOND, cap=SECOND)


def look_up(order: dict[str, Any]) -> None:
    order[order["card"]]


def charge(ctx: Context, order: dict[str, Any]) -> None:
    try:
        look_up(order)
    except KeyError as exc:
        raise RuntimeError(f"cannot charge {order}") from exc


async def charge_async(ctx: Context, order: dict[str, Any]) -> None:
    charge(ctx, order)


def failure_in(function: str) -> Outcome:
    stack = encode_stack([ExceptionTrace("KeyError", (StackFrame("shop/billing.py", 42, function),))])
    return Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", stack=stack)


def history(rig: ConsoleRig, key: str, outcomes: list[Outcome]) -> str:
    """Enqueue a job, attempt it once per outcome, and return its ID."""
    seq = rig.desk.enqueue(key, policy=PATIENT).seq
    rig.desk.kill(outcomes, seq)
    return next(view.id for view in rig.app.operations.search().items if view.key == key)


@pytest.mark.slow
@pytest.mark.parametrize(("handler", "outer"), [(charge, []), (charge_async, ["charge_async"])])
@pytest.mark.promise("stack-frames")
def test_every_interface_shows_the_frames_and_none_stores_values(
    scenario: ConsoleRig, api: str, handler: Any, outer: list[str]
) -> None:
    ids = deploy(scenario, [{"card": f"private-{number}"} for number in range(30)], handler)
    scenario.desk.pass_time(SECOND)  # consecutive claims are a microsecond apart, even on a stopped clock
    (attempt,) = scenario.app.operations.attempts(ids[-1])
    assert [(trace.error, trace.relation, [frame.function for frame in trace.frames]) for trace in attempt.stack] == [
        ("RuntimeError", "raised", [*outer, "charge"]),
        ("KeyError", "cause", ["charge", "look_up"]),
    ]
    line = look_up.__code__.co_firstlineno + 1
    assert attempt.stack[1].frames[1] == StackFrame(FILE, line, "look_up")
    ((stored,),) = scenario.desk.ask("SELECT frames FROM @error_stack")
    with Client(api, scenario.token("ada")) as client:
        assert list(client.operations.attempts(ids[-1])) == [attempt]
    for text in (ok("show", "--timeline", ids[0]).out, scenario.browser().get(f"/deliveries/{ids[0]}").text):
        assert f"{FILE}:{line} in " in text
        assert "private" not in text + stored
    assert "look_up" not in ok("show", "--timeline", ids[0], "-o", "json").out


@pytest.mark.slow
def test_an_async_timeout_shows_where_the_handler_waited_and_a_snooze_has_no_stack(scenario: ConsoleRig) -> None:
    async def wait(ctx: Context, snooze: bool) -> None:
        if snooze:
            raise Snooze("1m")
        await asyncio.Event().wait()

    ids = deploy(scenario, [False, True], wait, timeout="20ms")
    (timed_out,), (snoozed,) = map(scenario.app.operations.attempts, ids)
    (trace,) = timed_out.stack
    assert (trace.error, [frame.function for frame in trace.frames]) == ("TimeoutError", ["wait", "Event.wait"])
    assert (timed_out.error, timed_out.location, snoozed.stack) == (None, None, ())


@pytest.mark.slow
@pytest.mark.promise("stack-retention")
def test_retention_deletes_a_stack_only_after_its_last_attempt(scenario: ConsoleRig) -> None:
    desk, rules = scenario.desk, RetentionRules(delivered="1h")
    permanent = replace(failure_in("shared"), kind=OutcomeKind.PERMANENT)
    history(scenario, "delivered", [failure_in("shared"), failure_in("own"), OK])
    dead = history(scenario, "dead", [permanent])
    desk.pass_time(2 * DAY)
    assert purge(desk.ledger, rules, dry_run=True).delivered == 1
    assert len(desk.ask("SELECT 1 FROM @error_stack")) == 2
    assert purge(desk.ledger, rules).delivered == 1
    assert desk.ask("SELECT frames FROM @error_stack") == [(permanent.stack,)]
    assert scenario.app.operations.attempts(dead)[0].stack

    again = history(scenario, "again", [failure_in("own")])
    assert scenario.app.operations.attempts(again)[0].stack[0].frames[0].function == "own"


@pytest.mark.slow
def test_identical_attempts_are_collapsed_except_in_machine_readable_output(scenario: ConsoleRig) -> None:
    delivery = history(scenario, "a", [failure_in("<old>")] * 2 + [BUSY] * 4 + [failure_in("new")] * 8)
    operations = scenario.app.operations
    entries = operations.timeline(delivery)
    items = list(collapse_attempts(entries, operations.attempts(delivery)))
    series = [item for item in items if isinstance(item, RepeatedAttempts)]
    assert [[attempt.number for attempt in item.attempts] for item in series] == [[3, 4, 5], [*range(7, 14)]]
    assert [entry for item in items for entry in getattr(item, "entries", [item])] == list(entries)

    table = ok("show", "--timeline", delivery).out
    assert re.findall(r"attempt (\d+) of 20 ended", table) == ["1", "2", "6", "14"]
    assert re.findall(r"shop/billing.py:42 in (\S+)", table) == ["<old>", "new"]
    assert ok("show", "--timeline", delivery, "-o", "json").json["entries"] == [entry.as_dict() for entry in entries]

    page = scenario.browser().get(f"/deliveries/{delivery}").text
    visible = re.sub(r"<details>.*?</details>", "", page, flags=re.DOTALL)
    assert re.findall(r"Attempt (\d+) of 20 ended", visible) == ["1", "2", "6", "14"]
    assert len(re.findall(r"Attempt \d+ of 20 ended", page)) == 14
    assert re.findall(r"42 in <b>(.*?)</b>", page) == ["new", "&lt;old&gt;"]
    main = page.partition("<main")[2]
    assert main.index('id="stack"') < main.index('id="line"') < main.index("<form")


def test_a_pause_between_identical_attempts_stays_visible(scenario: ConsoleRig) -> None:
    operations = scenario.app.operations
    delivery = history(scenario, "a", [BUSY] * 3)
    scenario.app.pause(handler="job", reason="deploy")
    scenario.desk.pass_time(HOUR)
    scenario.app.resume(handler="job", reason="deployed")
    scenario.desk.pass_time(SECOND)
    scenario.desk.kill([BUSY] * 3)
    items = collapse_attempts(operations.timeline(delivery), operations.attempts(delivery))
    kinds = [getattr(item, "kind", "series") for item in items]
    assert [kind for kind in kinds if kind in ("series", "paused", "resumed")] == [
        *("series", "paused", "resumed", "series")
    ]


@pytest.mark.slow
def test_ledger_copy_keeps_stacks_and_handler_statistics(tmp_path: Path, database: str) -> None:
    def fail_once(url: str, key: str) -> str:
        with Redrive(url, environment="test") as app:
            app.handler("charge", policy=Policy(max_attempts=1))(charge)
            app.init()
            delivery_id = app.enqueue("charge", {"card": "a"}, key=key).delivery_id
            app.run(burst=True)
        return delivery_id

    source = f"sqlite:///{tmp_path}/ledger.db"
    copied = fail_once(source, "before")
    assert copy_ledger(source, database, "test", actor="ada").rows["error_stack"] == 1
    later = fail_once(database, "after")
    with Redrive(database, environment="test") as app:
        assert app.operations.attempts(copied)[0].stack == app.operations.attempts(later)[0].stack != ()
        assert HandlerStatistics(app.ledger).detail("charge", DAY).total.categories == {"handler_error": 2}
        assert verify(app.ledger).problems == ()
