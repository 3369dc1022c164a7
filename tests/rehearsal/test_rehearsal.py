"""``redrive ledger rehearse`` with real processes: beside a fleet, with planted faults, and when interrupted."""

import asyncio
import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest
from tests.support import cli_rig
from tests.support.cli_rig import LOCAL, CliResult, alive, children, command, environment, ok, run, wait_for_exit
from tests.support.mechanism_rig import mechanism as mechanism
from tests.support.mechanism_rig import new_queue, on_queue, rows
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import Conflict, Redrive
from redrive.domain.actor import Role
from redrive.domain.limits import Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.tables.counters import MAX_DESTINATIONS
from redrive.rehearsal import guards
from redrive.rehearsal.names import ROUTES, TENANTS
from redrive.rehearsal.outage import role_and_rate

TIMEOUT_S = 400
CHECKS = 16
STRICT = '[recovery]\napprove_over = 2\nproof_for = ["attempts_exhausted"]\n'
SQLITE_ONLY = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.fixture
def app(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    """An empty ledger, configured in the working directory."""
    monkeypatch.chdir(tmp_path)
    configure(f'ledger = "{url}"\n')
    with Redrive(url) as new_app:
        new_app.init()
        yield new_app


@pytest.fixture
def crm(app: Redrive) -> Iterator[cli_rig.Receiver]:
    """The receiver of a real destination."""
    with cli_rig.receiver() as receiver:
        configure(LOCAL.format(port=receiver.port))
        ok("destination", "add", "crm", receiver.url("/"), "--allow-http")
        yield receiver


def configure(text: str) -> None:
    with Path("redrive.toml").open("a") as file:
        file.write(text)


@contextlib.contextmanager
def start_cli(*arguments: str, **variables: str) -> Iterator[subprocess.Popen[str]]:
    pipes: dict[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command(*arguments), env=environment(**variables), text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def rehearse(*arguments: str, **variables: str) -> CliResult:
    with start_cli("ledger", "rehearse", "-o", "json", *arguments, **variables) as process:
        return wait_for_exit(process, TIMEOUT_S)


def plant_fault(code: str) -> dict[str, str]:
    """Return the variables that make a rehearsal and its workers run ``code`` at startup."""
    Path("sitecustomize.py").write_text(code)
    return {"PYTHONPATH": os.pathsep.join((str(Path.cwd()), environment()["PYTHONPATH"]))}


def checks_with_status(result: CliResult, status: str) -> list[str]:
    return [check["name"] for check in result.json["checks"] if check["status"] == status]


def assert_passed(result: CliResult) -> None:
    assert result.code == 0, result.out + result.err
    assert len(checks_with_status(result, "passed")) == CHECKS, result.out
    assert all(check["evidence"] for check in result.json["checks"])


def assert_clean(app: Redrive) -> None:
    deliveries = [delivery for delivery in app.operations.search(limit=1000).items if delivery.tenant in TENANTS]
    assert not [delivery for delivery in deliveries if delivery.disposition in ("waiting", "leased")]
    assert not [dead_letter for dead_letter in app.operations.dead_letters().items if dead_letter.tenant in TENANTS]
    assert all(plan.state.is_final and not plan.progress.in_flight for plan in app.plans.list())
    assert not [worker for worker in app.operations.workers() if worker.routes == ROUTES]
    assert not [destination for destination in app.destinations.list() if destination.tenant in TENANTS]
    for listing in (
        "status",
        "status stats",
        "status metrics",
        "doctor",
        "policy tune",
        "limit list",
        "destination list --all-tenants",
    ):
        assert "redrive-rehearsal" not in run(*listing.split()).out, listing
    assert app.operations.verify().ok
    ok("ledger", "audit", "verify")


def assert_separate_workers(app: Redrive) -> None:
    pairs = {
        (delivery.tenant in TENANTS, str(attempt.worker).startswith("rehearsal_"))
        for delivery in app.operations.search(limit=1000).items
        for attempt in app.operations.attempts(delivery.id)
    }
    assert pairs == {(True, True), (False, False)}


@pytest.mark.slow
@SQLITE_ONLY
@pytest.mark.promise("rehearsal-is-isolated")
def test_self_test_passes_without_disturbing_real_deliveries(app: Redrive, crm: cli_rig.Receiver) -> None:
    configure(STRICT)
    crm.answers["/"] = 400
    (rejected,) = app.publish("order.paid", {}, event_id="rejected").deliveries
    with start_cli("worker"):
        until(lambda: app.operations.dead_letters().items)
        crm.answers.clear()
        with start_cli("ledger", "rehearse", "-o", "json", "--junit", "report.xml") as process:
            until(lambda: app.plans.list() or process.poll() is not None, TIMEOUT_S)
            for number in range(20):
                app.publish("order.paid", {}, event_id=number)
            assert_passed(wait_for_exit(process, TIMEOUT_S))
        until(lambda: len(crm.seen) == 21)
    assert_separate_workers(app)
    assert_clean(app)
    assert [letter.delivery for letter in app.operations.dead_letters().items] == [rejected]
    assert [plan.needs_approval for plan in app.plans.list()] == [True]
    suite = ET.parse("report.xml").getroot()[0]
    assert (suite.get("failures"), len(suite.findall("testcase"))) == ("0", CHECKS)


@pytest.mark.full
def test_self_test_passes_with_every_broker_and_leaves_waiting_jobs_alone(
    app: Redrive, crm: cli_rig.Receiver, mechanism: str
) -> None:
    configure(f'mechanism = "{mechanism}"\n[schedules.tick]\nhandler = "job"\nevery = "10s"\n')
    if mechanism.startswith("http"):
        server, _, name = mechanism.rsplit("/", 2)
        new_queue("sqs", server, f"{name}-rehearsal")
    if mechanism != "database":
        on_queue(mechanism, lambda broker: broker.send(3))
    app.publish("order.paid", {}, event_id="due")
    app.enqueue("job", {}, key="expired", policy=full_policy(max_age="1s"), allow_unknown=True)
    before = app.operations.search().items
    assert_passed(rehearse())
    assert [
        delivery for delivery in app.operations.search(limit=1000).items if delivery.tenant not in TENANTS
    ] == before
    assert not crm.seen
    assert mechanism == "database" or on_queue(mechanism, lambda broker: broker.depth()) == 3
    assert_clean(app)


@pytest.mark.full
@SQLITE_ONLY
def test_self_test_is_inconclusive_if_its_sqs_queue_is_missing_or_metrics_have_too_many_destinations(
    app: Redrive, sqs_url: str
) -> None:
    @app.handler("job")
    async def job(ctx: object, payload: object) -> None: ...

    for number in range(MAX_DESTINATIONS):
        app.enqueue("job", {}, key=number, destination=f"service-{number}")
    asyncio.run(app.work(until_idle=True))
    result = rehearse("--mechanism", new_queue("sqs", sqs_url))
    assert (result.code, checks_with_status(result, "inconclusive")) == (0, ["mechanism", "metrics"]), result.out


FAULTS = {
    "retry": """
from redrive.domain.policy import ResolvedPolicy
ResolvedPolicy.delay = lambda *arguments: 0
""",
    "approval": """
from redrive.operations.replays import plans
plans.is_same_person = lambda one, other: False
""",
    "halt": """
from redrive.operations.replays import releases
releases.halt = lambda *arguments: set()
""",
    "replay": """
from redrive.domain import limits
limits.available_tokens = lambda *arguments: 100
""",
    "rejection": """
from dataclasses import replace
from redrive.webhooks.outcomes import OutcomeTable
classify = OutcomeTable.classify
def misread(self, seen, *rest):
    return classify(self, replace(seen, status=500) if getattr(seen, "status", 0) == 422 else seen, *rest)
OutcomeTable.classify = misread
""",
    "lost_response": """
from redrive.webhooks.observation import Response
from redrive.webhooks.outcomes import OutcomeTable
classify = OutcomeTable.classify
def assume_success(self, seen, *rest):
    return classify(self, seen if isinstance(seen, Response) else Response(200), *rest)
OutcomeTable.classify = assume_success
""",
    "logs": """
import logging
from redrive.webhooks.handler import WebhookHandler
execute = WebhookHandler.execute
def leak(self, lease, guard):
    logging.getLogger("redrive.webhooks").debug("sending %s", lease.payload)
    return execute(self, lease, guard)
WebhookHandler.execute = leak
""",
}


@pytest.mark.full
@SQLITE_ONLY
@pytest.mark.parametrize("check", FAULTS)
def test_injected_fault_fails_only_the_matching_self_test_check(app: Redrive, check: str) -> None:
    result = rehearse("--junit", "report.xml", **plant_fault(FAULTS[check]))
    assert (result.code, checks_with_status(result, "failed")) == (1, [check]), result.out
    assert [case.get("name") for case in ET.parse("report.xml").findall(".//failure/..")] == [check]
    assert_clean(app)


@pytest.mark.full
@pytest.mark.parametrize(
    ("number", "moment"),
    [
        (signal.SIGINT, "SELECT 1 FROM @attempt WHERE status = 503"),
        (signal.SIGTERM, "SELECT 1 FROM @redrive WHERE state = 'halted'"),
    ],
    ids=["retrying", "replaying"],
)
def test_self_test_cleans_up_when_interrupted_by_a_signal(app: Redrive, number: int, moment: str) -> None:
    with start_cli("ledger", "rehearse") as process:
        until(lambda: rows(app, moment), TIMEOUT_S)
        workers = children(process.pid)
        process.send_signal(number)
        assert wait_for_exit(process, TIMEOUT_S).code == 130
    assert [alive(pid) for pid in workers] == [False, False]
    assert_clean(app)


@pytest.mark.full
def test_self_test_cleans_up_after_a_previous_run_that_was_killed(app: Redrive) -> None:
    stall = """
import pathlib, time
from redrive.operations.replays.releases import Releases
Releases.halt = lambda *arguments, **options: (pathlib.Path("stalled").touch(), time.sleep(400))
"""
    with start_cli("ledger", "rehearse", **plant_fault(stall)):
        until(Path("stalled").exists, TIMEOUT_S)
        idle, busy = sorted(app.operations.workers(), key=lambda worker: worker.leases)
        os.kill(busy.pid, signal.SIGKILL)
    until(lambda: not alive(idle.pid))
    assert (app.operations.due().leased, len(app.releases.list_running())) == (1, 1)
    assert_passed(rehearse())
    assert_clean(app)


@pytest.mark.slow
@SQLITE_ONLY
def test_dry_run_sends_and_writes_nothing(app: Redrive, crm: cli_rig.Receiver) -> None:
    audit = rows(app, "SELECT * FROM @audit")
    assert ok("ledger", "rehearse", "--dry-run", "--junit", "report.xml", "-o", "json").json["tenants"] == list(TENANTS)
    assert "crm" in ok("ledger", "rehearse", "--dry-run", "--destination", "crm").out
    assert rows(app, "SELECT * FROM @audit") == audit
    assert (crm.seen, app.operations.search().items, Path("report.xml").exists()) == ([], [], False)


@SQLITE_ONLY
def test_concurrent_second_self_test_is_refused(app: Redrive) -> None:
    def lock() -> contextlib.AbstractContextManager[None]:
        return guards.locked(app.ledger, lambda seconds: None, lambda text: None)

    with lock(), pytest.raises(Conflict), lock():
        pass
    with lock():
        pass


@pytest.mark.slow
@SQLITE_ONLY
def test_self_test_fails_before_publishing_when_everything_is_paused(app: Redrive) -> None:
    ok("pause", "--all", "--reason", "incident")
    result = run("ledger", "rehearse", "-o", "json")
    assert (result.code, checks_with_status(result, "failed")) == (1, ["delivery"])
    assert not app.operations.search().items
    assert_clean(app)


@pytest.mark.parametrize(
    ("deliveries", "limit", "role", "rate"),
    [(4, "30/min", Role.OPERATOR, "30/min"), (3, "5/s", Role.APPROVER, "1/s"), (9, "5/h", Role.APPROVER, "1/s")],
)
def test_self_test_replays_with_the_least_privileged_role_and_a_rate_that_the_config_permits(
    deliveries: int, limit: str, role: Role, rate: str
) -> None:
    rules = RecoveryRules.parse({"operator": {"deliveries": deliveries, "rate": limit}})
    assert role_and_rate(rules) == (role, Rate.parse(rate))


@pytest.mark.slow
@SQLITE_ONLY
@pytest.mark.parametrize(
    ("responses", "statuses"),
    [
        ([(200, "false"), (200, "true")], ["passed", "passed"]),
        ([(200, "false"), (200, "false")], ["passed", "inconclusive"]),
        ([(200, "false"), (409, "false")], ["passed", "failed"]),
        ([(200, "true")], ["failed", "skipped"]),
        ([(0, "false")], ["failed", "skipped"]),
    ],
)
def test_self_test_sends_the_same_event_twice_to_see_whether_the_webhook_receiver_deduplicates(
    app: Redrive, crm: cli_rig.Receiver, responses: list[tuple[int, str]], statuses: list[str]
) -> None:
    def respond(headers: dict[str, str], body: bytes) -> dict[str, str]:
        crm.answers["/"], is_duplicate = responses[len(crm.seen) - 1]
        return {"Webhook-Duplicate": is_duplicate}

    crm.act = respond
    result = run("ledger", "rehearse", "--destination", "crm", "--yes", "-o", "json")
    assert [check["status"] for check in result.json["checks"]] == statuses
    assert result.code == int("failed" in statuses)
    assert [headers["redrive-event-type"] for _, headers, _ in crm.seen] == ["redrive.test"] * len(responses)
    assert len({(headers["webhook-id"], body) for _, headers, body in crm.seen}) == 1
    assert len({headers["redrive-attempt-id"] for _, headers, _ in crm.seen}) == len(responses)
    assert not app.operations.search().items


@pytest.mark.slow
@SQLITE_ONLY
@pytest.mark.promise("rehearsal-needs-confirmation")
def test_self_test_of_a_real_destination_needs_confirmation_and_obeys_ssrf_rules(crm: cli_rig.Receiver) -> None:
    assert run("ledger", "rehearse", "--destination", "crm").code == 3
    assert run("ledger", "rehearse", "--destination", "crm", "--yes", "--no-allow-http").code == 1
    assert run("ledger", "rehearse", "--destination", "crm", "--yes", "--junit", "missing/report.xml").code == 2
    assert not crm.seen
