"""The six verbs cover an operator's everyday actions, and the hints that lead to them work."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import LOCAL, ok, receiver, run
from tests.support.console_forms import link, press
from tests.support.console_rig import SAME_ORIGIN

from redrive import InvalidInput, Permanent, Policy, Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR
from redrive.ledger.limits import limit_scopes

pytestmark = pytest.mark.slow


def act(line: str) -> Any:
    return ok(*shlex.split(line), "--reason", "incident", "-o", "json").json


def refusal(line: str) -> dict[str, Any]:
    return run(*shlex.split(line), "--reason", "incident", "-o", "json").error


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()

        @app.handler("mail", policy=Policy(max_attempts=2, base="1h", cap="1h", max_age="1d"))
        def mail(ctx: object, payload: str) -> None:
            raise Permanent("policy") if payload == "dead" else KeyError(payload)

        yield app


def fail(app: Redrive, *states: str, tenant: str = "acme") -> list[str]:
    """Create a failed job in each state, ``dead`` or ``waiting``, and return the IDs."""
    ids = [app.enqueue("mail", state, key=n, tenant=tenant).delivery_id for n, state in enumerate(states)]
    app.run(burst=True)
    return ids


def test_recover_by_id_retries_and_replays_only_those_deliveries(app: Redrive) -> None:
    dead, waiting, _, _ = fail(app, "dead", "waiting", "dead", "waiting")
    result = act(f"recover {dead} {waiting} --yes")
    assert (result["retried"], result["replay"]["selected"], result["left_out"], result["newly_dead"]) == (1, 1, 0, 0)
    with pytest.raises(InvalidInput):
        app.preview_recovery((waiting,), handler="other")


def test_console_recovers_only_the_selected_rows(app: Redrive) -> None:
    dead, waiting, other_dead, other_waiting = fail(app, "dead", "waiting", "dead", "waiting")
    due_times = {job: app.operations.show(job).available_at for job in (waiting, other_waiting)}
    with TestClient(Console(app), headers=SAME_ORIGIN) as browser:
        browser.post("/sign-in", data={"token": app.tokens.create("ada", Role.OPERATOR)[0]})
        press(browser, browser.get(f"/bulk?action=recover&row={dead}&row={waiting}").text, "Recover", reason="fixed")
        assert [job for job, due_at in due_times.items() if app.operations.show(job).available_at < due_at] == [waiting]
        preview = browser.get(link(browser.get(f"/deliveries/{other_dead}").text, "Recover"))
        press(browser, preview.text, "Recover", reason="fixed")
    assert [replay.selected for replay in app.plans.list()] == [1, 1]


def test_recover_of_a_failure_group_keeps_to_its_cause_and_the_selected_tenant(app: Redrive) -> None:
    fail(app, "dead", "waiting")
    fail(app, "dead", tenant="zenith")
    (group,) = (group for group in app.failures.list().groups if group.dead)
    assert act(f"recover {group.id} --dry-run")["replay"]["selected"] == 2
    result = act(f"recover {group.id} --tenant acme --yes")
    assert (result["retried"], result["replay"]["selected"]) == (0, 1)


def test_delivery_is_paused_resumed_corrected_and_cancelled_by_id(app: Redrive) -> None:
    waiting, wrong, unwanted = fail(app, "waiting", "dead", "dead")
    for line, hold in (("pause", "operator"), ("resume --dry-run", "operator"), ("resume", None)):
        act(f"{line} {waiting}")
        assert app.operations.show(waiting).hold == hold
    assert act(f"cancel {waiting} --yes")["cancelled"]
    assert act(f"correct {wrong} null")["corrects"] == wrong
    assert act(f"cancel {unwanted} --yes")["closed"] == 1


def test_cancel_by_filter_selects_dead_letters_only_on_request(app: Redrive) -> None:
    fail(app, "waiting", "dead", "dead")
    assert act("cancel --handler mail --yes")["count"] == 1
    assert act("cancel --dead --handler mail --yes")["closed"] == 2


def test_replay_is_paused_resumed_and_cancelled_by_id(app: Redrive) -> None:
    fail(app, "dead", "dead")
    replay = act("recover --handler mail --yes")["replay"]["id"]
    assert refusal(f"cancel {replay}")["param"] == "yes"
    for line, state in (("pause --yes", "halted"), ("resume", "releasing"), ("cancel --yes", "ended")):
        act(f"{line} {replay}")
        assert app.plans.show(replay).state == state


def test_options_that_an_id_would_ignore_are_refused(app: Redrive) -> None:
    for line, param in {
        "pause mail": "id",
        "pause dlv_1 --for 1h": "duration",
        "resume rdr_1 --all": "everything",
        "recover flr_1 dlv_1": "id",
        "recover flr_1 --not-ambiguous": "ambiguous",
        "recover dlv_1 --resume": "resume",
        "cancel rdr_1 --dead": "dead",
        "cancel --dead --handler mail --not-held": "held",
    }.items():
        assert refusal(line)["param"] == param, line
    for flag in ("--ambiguous", "--not-ambiguous"):
        assert refusal(f"recover dlv_1 {flag}")["hint"] == f"remove {flag}"


def test_report_of_a_failed_canary_suggests_recovering_the_canary_too(
    app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail(app, "dead", "dead", "dead")
    replay = act("replay plan --handler mail --canary 1")["id"]
    app.releases.start(replay)
    app.run(burst=True)
    assert app.plans.show(replay).state == "halted"
    hints = re.findall(r": redrive (re.*)", run("replay", "report", replay).err)
    assert [hint.split()[0] for hint in hints] == ["recover", "resume"]
    monkeypatch.setattr("redrive.cli.commands.recover.is_interactive", lambda: True)  # a script needs evidence of a fix
    assert act(f"{hints[0]} --dry-run")["replay"]["selected"] == 1


@pytest.fixture
def crm(app: Redrive) -> str:
    """Send one event to a destination that rejects it, and return the destination's ID."""
    with receiver() as server:
        Path("redrive.toml").write_text(LOCAL.format(port=server.port))
        server.answers["/crm"] = 422
        ok("destination", "add", "crm", server.url("/crm"), "--allow-http", "--tenant", "acme")
        app.publish("order.paid", {}, event_id="1", tenant="acme")
        ok("worker", "--burst")
    return app.destinations.get("crm", tenant="acme").destination_id


def test_disabled_destination_is_named_in_the_hint_and_enabled_only_after_confirmation(app: Redrive, crm: str) -> None:
    app.destinations.disable(crm, reason="broken")
    (hint,) = re.findall(r": redrive (.*)", ok("recover", "--tenant", "acme", "--resume").err)
    assert act(f"{hint} --dry-run")["replay"]["selected"] == 1

    assert refusal(f"resume --destination {crm}")["code"] == "not_found"
    act(f"resume --destination {crm} --dry-run")
    assert not app.destinations.get(crm).enabled
    act(f"resume --destination {crm} --yes")
    assert app.destinations.get(crm).enabled


def test_resume_lifts_a_429_block_after_confirmation(app: Redrive) -> None:
    gate = Gate(GateKind.DESTINATION, "crm")
    app.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, gate, now + HOUR, "http_429"))
    assert refusal("resume --destination crm")["code"] == "not_found"
    assert app.limits.list()
    act("resume --destination crm --yes")
    assert not app.limits.list()
    assert refusal("resume --destination crm --yes")["code"] == "not_found"


@pytest.mark.parametrize("command", ["recover", "resend", "resend --backfill", "cancel"])
def test_event_type_pattern_is_refused_instead_of_matching_nothing(app: Redrive, crm: str, command: str) -> None:
    error = refusal(f"{command} --destination {crm} --event-type 'order.*' --yes")
    assert (error["code"], error["param"]) == ("invalid_input", "event_type")


def test_cancel_points_from_an_event_id_to_the_filter_that_takes_it(app: Redrive, crm: str) -> None:
    publication = app.publish("order.paid", {}, tenant="acme", delay="1h")
    option = re.search(r"--event-id \S+", refusal(f"cancel {publication.event_id} --yes")["hint"])
    assert option
    act(f"cancel {option[0]} --tenant acme --yes")
    assert app.operations.show(publication.deliveries[0]).disposition == "cancelled"


def test_recover_points_from_a_task_to_its_handler(app: Redrive) -> None:
    @app.task(name="shop.billing.tasks.welcome")
    def welcome() -> None:
        raise Permanent("policy")

    welcome.enqueue()
    app.run(burst=True)
    assert "--handler" in ok("recover", "--task", welcome.name).err
    assert welcome.name in refusal("recover --handler welcome --yes")["hint"]


def test_hint_of_a_destinations_history_selects_the_same_tenants_destination(app: Redrive, crm: str) -> None:
    ok("destination", "add", "crm", app.destinations.get(crm).settings.url, "--allow-http", "--tenant", "zenith")
    (hint,) = re.findall(r": redrive (why .*)", ok("show", "crm", "--tenant", "acme").err)
    ok(*shlex.split(hint))


def test_changing_subscriptions_names_the_dropped_ones(app: Redrive, crm: str) -> None:
    change = ("destination", "change", "crm", "--tenant", "acme", "--event-type", "order.*")
    ok(*change)
    assert "order.*" not in ok(*change, "--event-type", "mail.*").err
    assert "mail.*" in ok(*change).err


def test_cancel_points_from_a_failure_group_to_its_filters(app: Redrive) -> None:
    dead, waiting = fail(app, "dead", "waiting")
    (group,) = (group for group in app.failures.list().groups if group.dead)
    flags = re.search(r" with (.*), and add", refusal(f"cancel {group.id} --yes")["hint"])
    assert flags
    act(f"cancel {flags[1]} --dead --yes")
    assert not app.operations.dead_letters().items
    assert [app.operations.show(job).disposition for job in (dead, waiting)] == ["dead", "waiting"]
