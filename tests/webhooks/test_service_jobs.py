"""A declared service's jobs through a restart, behind a proxy, and after their death."""

import json
import socket
from itertools import pairwise
from unittest.mock import AsyncMock

import pytest
from sqlalchemy import create_engine
from tests.support.engine_support import SECRET, Receiver

from redrive import AddressPolicy
from redrive.domain.units import MINUTE, SECOND
from redrive.errors import LedgerUnavailable
from redrive.receiver import Inbox, verify
from redrive.webhooks import handler
from redrive.webhooks.service_options import parse_services

pytestmark = pytest.mark.slow
DEAD = "redrive.job.dead"


@pytest.fixture(autouse=True)
def secret(monkeypatch):
    monkeypatch.setenv("JOBS_SECRET", SECRET)


@pytest.fixture
def closed_port():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


def declare(saas, **services):
    """Declare services at the rig's receiver, each under the path of its name."""
    tables = {
        name: {"url": saas.hooks.url(f"/{name}"), "secret": "env:JOBS_SECRET", "job_types": [f"{name}.**"], **options}
        for name, options in services.items()
    }
    saas.app._services = parse_services(tables)
    saas.work()


def requests(saas, path="/jobs"):
    return [json.loads(body) for seen_path, _, body in saas.hooks.seen if seen_path == path]


def attempts(saas, job):
    return saas.app.operations.attempts(job)


@pytest.mark.promise("services-unsent")
def test_single_attempt_job_backs_off_until_its_service_returns(saas, closed_port):
    policy = {"max_attempts": 1, "base": "2s", "factor": 2, "cap": "16s", "jitter": "none"}
    declare(saas, jobs={"url": f"http://127.0.0.1:{closed_port}/jobs", **policy})
    (job,) = saas.publish("jobs.import").deliveries
    for _ in range(6):
        saas.work(after=20)
    waits = [(attempt.next_at - attempt.ended_at) // SECOND for attempt in attempts(saas, job)]
    assert waits == [2, 4, 8, 16, 16, 16]
    view = saas.app.operations.show(job)
    assert (view.disposition, view.attempt) == ("waiting", 0)
    assert [blocker.code for blocker in saas.app.insight.health().blockers if blocker.severity == "incident"]

    declare(saas, jobs=policy)
    saas.work(after=20)
    assert saas.app.operations.show(job).disposition == "delivered"
    assert [headers["redrive-attempt"] for _, headers, _ in saas.hooks.seen] == ["0.1"]


def test_job_that_never_connects_expires(saas, closed_port):
    declare(saas, jobs={"url": f"http://127.0.0.1:{closed_port}/jobs", "max_attempts": 1, "max_age": "5m"})
    saas.publish("jobs.import")
    for _ in range(6):
        saas.work(after=60)
    (letter,) = saas.app.operations.dead_letters().items
    assert (letter.cause, letter.ambiguous) == ("age_exhausted", False)


@pytest.mark.parametrize(("status", "disposition"), [(401, "delivered"), (403, "dead")])
def test_single_attempt_job_survives_a_refused_signature(saas, status, disposition):
    declare(saas, jobs={"max_attempts": 1})
    saas.hooks.answers["/jobs"] = status
    (job,) = saas.publish("jobs.import").deliveries
    saas.work()
    saas.hooks.answers["/jobs"] = 204
    saas.work(after=600)
    assert saas.app.operations.show(job).disposition == disposition


def report_unknown_type(saas, message="unknown job type jobs.import. Add it to the jobs of createHandler"):
    report = {"outcome": "error", "error": {"name": "UnknownJobTypeError", "message": message}}
    saas.hooks.answers["/jobs"], saas.hooks.bodies["/jobs"] = 500, json.dumps(report).encode()


def test_single_attempt_job_of_an_unknown_type_backs_off_and_alerts_until_its_service_knows_it(saas):
    declare(saas, jobs={"max_attempts": 1, "base": "1m", "factor": 2, "cap": "8m", "jitter": "none"})
    report_unknown_type(saas)
    (job,), notices = saas.publish("jobs.import").deliveries, []
    with saas.application(alerts="page") as app:
        app.handler("page")(lambda context, notice: notices.append(notice))
        for _ in range(6):
            app.run(burst=True)
            saas.clock.advance("9m")
    assert [(attempt.next_at - attempt.ended_at) // MINUTE for attempt in attempts(saas, job)] == [1, 2, 4, 8, 8, 8]
    assert ("jobs.import" in notices[0]["summary"], "UnknownJobTypeError" in notices[0]["summary"]) == (True, True)

    saas.hooks.answers.clear()
    saas.work()
    assert saas.app.operations.show(job).disposition == "delivered"


def test_job_of_a_type_that_stays_unknown_expires_without_an_effect(saas):
    declare(saas, jobs={"max_attempts": 1, "max_age": "5m"})
    report_unknown_type(saas)
    saas.publish("jobs.import")
    for _ in range(6):
        saas.work(after=60)
    (letter,) = saas.app.operations.dead_letters().items
    assert (letter.cause, letter.ambiguous) == ("age_exhausted", False)


def test_error_of_a_job_that_has_started_uses_an_attempt_whatever_its_name(saas):
    declare(saas, jobs={"max_attempts": 1})
    report_unknown_type(saas, "no parser for this file")
    (job,) = saas.publish("jobs.import").deliveries
    saas.work()
    assert saas.app.operations.show(job).disposition == "dead"


@pytest.mark.promise("services-wrong-secret")
@pytest.mark.parametrize("job_types", [1, 3])
@pytest.mark.full_except("sqlite-3", "postgres-1")
def test_wrong_secret_is_announced_as_that_although_one_tenant_meets_it(saas, job_types):
    declare(saas, jobs={})
    saas.hooks.answers["/jobs"], notices = 401, []
    for number in range(6):
        saas.publish(f"jobs.type{number % job_types}")
    with saas.application(alerts="page") as app:
        app.handler("page")(lambda context, notice: notices.append(notice))
        for _ in range(6):
            app.run(burst=True)
            saas.clock.advance(50)
    first = notices[0]
    assert ("JOBS_SECRET" in first["summary"], "acme" in first["summary"] + first["command"]) == (True, False), first
    assert "JOBS_SECRET" not in repr(saas.app.insight.health(tenant="acme"))


def test_inbox_tells_a_key_that_is_reused_after_an_erasure_from_a_retry_or_replay(saas):
    declare(saas, jobs={"max_attempts": 2})
    for order in range(3):
        saas.hooks.answers["/jobs"] = 500
        (job,) = saas.app.publish("jobs.receipt", {"order": order}, event_id="receipt", tenant="acme").deliveries
        for _ in range(2):
            saas.work(after=600)
        saas.hooks.answers.clear()
        saas.app.recover(job, reason="fixed", allow_in_doubt=True)
        for _ in range(2):
            saas.work(after=5)
        saas.app.erase_tenant("acme", reason="account closed")
    assert saas.received() == [job] * 9
    messages = [verify(SECRET, headers, body, tolerance_s=10**9) for _, headers, body in saas.hooks.seen]
    assert ["tenant_erased_at" in message.json() for message in messages] == [False] * 3 + [True] * 6
    inbox, engine = Inbox(), create_engine("sqlite://")
    with engine.begin() as connection:
        inbox.create(connection)
        assert [inbox.record_if_new(connection, message.id) for message in messages] == [True, False, False] * 3
    engine.dispose()


def test_refused_connection_to_a_customer_uses_an_attempt(saas, closed_port):
    saas.app.endpoint_address_policy = AddressPolicy.build(["127.0.0.0/8"], [closed_port], allow_http=True)
    saas.acme.create(f"http://127.0.0.1:{closed_port}/hooks")
    (delivery,) = saas.publish().deliveries
    saas.work()
    assert saas.app.operations.show(delivery).attempt == 1


@pytest.mark.promise("services-gateway-timeout")
@pytest.mark.parametrize(("status", "is_running"), [(504, True), (524, True), (502, False)])
def test_retry_after_a_gateway_timeout_waits_for_the_timeout_of_the_job(saas, status, is_running):
    declare(saas, jobs={"base": "1s", "cap": "1s", "retry_after_cap": "1s", "types": {"jobs.slow": {"timeout": "5m"}}})
    saas.hooks.answers["/jobs"] = status
    (job,) = saas.publish("jobs.slow").deliveries
    for seconds in (0, 295, 10):
        saas.work(after=seconds)
    gaps = [later.started_at - earlier.started_at for earlier, later in pairwise(attempts(saas, job))]
    assert [gap >= 5 * MINUTE for gap in gaps] == ([True] if is_running else [False, False])
    assert {headers["redrive-timeout"] for _, headers, _ in saas.hooks.seen} == {"300"}


@pytest.mark.promise("services-job-deaths")
def test_service_is_told_once_about_each_death_of_its_own_jobs(saas):
    failing = {"max_attempts": 1, "max_age": "1h"}
    saas.hooks.answers.update({"/jobs": 500, "/mail": 500, "/quiet": 500})
    declare(saas, jobs=failing)
    saas.publish("jobs.earlier")
    saas.work()
    saas.clock.advance(1)
    declare(
        saas,
        jobs={"job_types": ["jobs.**", DEAD], **failing},
        mail={"job_types": ["mail.**", DEAD], **failing},
        quiet=failing,
    )
    (job,) = saas.app.publish("jobs.import", {"file": 7}, event_id=("import", 7), tenant="acme").deliveries
    saas.publish("mail.send", tenant="zenith")
    saas.publish("quiet.job")
    for _ in range(3):
        saas.work(after=200)

    (death,) = [request for request in requests(saas) if request["type"] == DEAD]  # its own failure is not announced
    assert death["tenant"] == "acme"
    assert death["data"] | {"died_at": None} == {
        "id": job,
        "type": "jobs.import",
        "key": "import/7",
        "cause": "attempts_exhausted",
        "category": "http_5xx",
        "outcome": "retryable",
        "error": None,
        "message": None,
        "attempts": 1,
        "died_at": None,
        "data": {"file": 7},
    }
    assert [(request["type"], request["tenant"]) for request in requests(saas, "/mail")] == [
        ("mail.send", "zenith"),
        (DEAD, "zenith"),
    ]
    assert [request["type"] for request in requests(saas, "/quiet")] == ["quiet.job"]


def test_worker_without_the_services_table_announces_deaths(saas):
    declare(saas, jobs={"job_types": ["jobs.**", DEAD], "max_attempts": 1})
    saas.app._services = None  # as under app.run(), which does not read redrive.toml
    saas.hooks.answers["/jobs"] = 500
    (job,) = saas.publish("jobs.import").deliveries
    for _ in range(2):
        saas.work(after=1)
    assert [request["data"]["id"] for request in requests(saas) if request["type"] == DEAD] == [job]


def test_death_has_the_stored_message_and_tells_an_unknown_outcome_apart(saas):
    def respond(received, number):
        request = json.loads(received.body)
        if request["type"] == DEAD:
            deaths[request["data"]["type"]] = [request["data"][field] for field in ("outcome", "error", "message")]
            return 204
        report = {"outcome": "error", "error": {"name": "ZipError", "message": 'bad "zip"'}}
        return (500, {}, json.dumps(report).encode()) if request["type"] == "jobs.broken" else 504

    deaths = {}
    saas.app._task_defaults = {"store_error_message": True}
    with Receiver(respond) as service:
        declare(saas, jobs={"url": service.url("/jobs"), "job_types": ["jobs.**", DEAD], "max_attempts": 1})
        saas.publish("jobs.broken")
        saas.publish("jobs.slow")
        for _ in range(2):
            saas.work(after=1)
    assert deaths == {"jobs.broken": ["retryable", "ZipError", 'bad "zip"'], "jobs.slow": ["unknown", None, None]}


def test_expiry_and_a_failed_replay_are_announced(saas):
    declare(saas, jobs={"job_types": ["jobs.**", DEAD], "max_age": "1m", "max_attempts": 1})
    saas.publish("jobs.import")
    saas.work(after=120)
    saas.work(after=1)
    saas.hooks.answers["/jobs"] = 500
    saas.app.recover(handler="http/jobs.import", reason="fixed")
    for _ in range(3):
        saas.work(after=5)
    causes = [request["data"]["cause"] for request in requests(saas) if request["type"] == DEAD]
    assert causes == ["age_exhausted", "attempts_exhausted"]


def test_event_never_carries_the_payload_of_another_tenant(saas):
    declare(saas, jobs={"job_types": ["jobs.**", DEAD]})
    (job,) = saas.publish("jobs.import").deliveries
    for tenant in ("acme", "zenith"):
        saas.app.publish(DEAD, {"id": job}, event_id="forged", tenant=tenant, destination="jobs")
    saas.work()
    payloads = {request["tenant"]: request["data"]["data"] for request in requests(saas) if request["type"] == DEAD}
    assert payloads == {"acme": {"order": 1}, "zenith": None}


def test_job_is_not_sent_or_charged_while_its_tenants_erasures_cannot_be_read(saas, monkeypatch):
    declare(saas, jobs={"max_attempts": 1})
    (job,) = saas.app.publish("jobs.receipt", {}, tenant="acme").deliveries
    with monkeypatch.context() as patch:
        patch.setattr(handler, "find_erasure_time", AsyncMock(side_effect=LedgerUnavailable("no connection")))
        saas.work()
    assert saas.received() == []
    saas.work(after=600)
    assert saas.received() == [job]
