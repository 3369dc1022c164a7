"""Internal destinations: one service that runs the jobs of all tenants."""

import base64
import json
import shlex
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest
from standardwebhooks import Webhook, WebhookVerificationError
from tests.support.cli_rig import ok
from tests.support.copies import copy_of
from tests.support.endpoints_rig import CUSTOMER, add_internal
from tests.support.engine_support import SECRET, drain
from tests.support.plans import start_replay_or_resend
from tests.support.policies import full_policy

from redrive import Conflict, DestinationSettings, InvalidInput, NotFound, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind, Limit, Rate
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.ledger.lifecycle.worker_report import store_report
from redrive.webhooks.settings import SigningSecret

pytestmark = pytest.mark.slow

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)
ONCE = full_policy(max_attempts=1)


def jobs_received(saas):
    return [json.loads(body) for path, _, body in saas.hooks.seen if path == "/jobs"]


def recipients(saas, publication):
    return {saas.app.operations.show(delivery_id).destination for delivery_id in publication.deliveries}


def release(saas, selection):
    start_replay_or_resend(saas.app, selection, reason="testing")
    for _ in range(3):
        saas.work(after=5)


@pytest.mark.promise("internal-isolation")
def test_jobs_go_only_to_the_internal_destination_and_keep_their_tenant(saas):
    jobs, endpoint = add_internal(saas).destination_id, saas.acme.create(saas.hooks.url("/acme"))
    namesake = DestinationSettings(saas.hooks.url("/namesake"), event_types=("jobs.**",), allow_http=True)
    saas.app.destinations.add("jobs", namesake, tenant="acme")
    expected = {
        ("jobs.reset", "acme", None): {jobs},
        ("jobs.reset", "new", None): {jobs},
        ("jobs.reset", "acme", "jobs"): {jobs},
        ("unlisted", "acme", jobs): {jobs},
        ("jobs.reset", "acme", endpoint.id): set(),
        ("order.paid", "acme", None): {endpoint.id},
    }
    assert {case: recipients(saas, saas.publish(*case[:2], destination=case[2])) for case in expected} == expected
    saas.work()
    assert sorted((job["type"], job["tenant"]) for job in jobs_received(saas)) == sorted(
        case[:2] for case, ids in expected.items() if ids == {jobs}
    )
    assert [delivery.event_type for delivery in saas.acme.deliveries(endpoint, actor=CUSTOMER).items] == ["order.paid"]
    with pytest.raises(NotFound):
        saas.acme.payload(saas.received("/jobs")[0], actor=CUSTOMER)


@pytest.mark.promise("internal-isolation")
def test_job_is_not_backfilled_or_resent_to_an_endpoint(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    saas.publish("jobs.early")  # before the type became a job type
    saas.work()
    jobs = add_internal(saas, reason="a job reached a customer")
    saas.publish("jobs.reset")
    saas.publish("unlisted", destination="jobs")
    order = saas.publish("order.paid")
    saas.work()
    backfill = {"destination": saas.acme.create(saas.hooks.url("/new")).id, "backfill": True}
    for selection in (backfill, {"destination": endpoint.id}, {"tenant": "acme"}):
        assert {copy.event for copy in saas.app.preview_resend(**selection).copies} == {order.event_id}
    saas.app.destinations.update("jobs", replace(jobs.settings, event_types=()), reason="no longer published")
    saas.app.destinations.remove("jobs", reason="replaced")
    assert saas.app.preview_resend(**backfill).event_types == ("jobs.early", "order.paid")


def test_subscription_to_a_type_that_tenants_receive_needs_a_reason(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    saas.publish("order.paid")
    saas.publish("jobs.old", destination=endpoint.id)
    with pytest.raises(Conflict):
        add_internal(saas, "audit", event_types=("order.*",))
    jobs = add_internal(saas)
    widened = replace(jobs.settings, event_types=("jobs.**", "order.paid"))
    with pytest.raises(Conflict):
        saas.app.destinations.update("jobs", widened)
    assert recipients(saas, saas.publish("order.paid")) == {endpoint.id}

    saas.app.destinations.update("jobs", widened, reason="it is a job")
    saas.app.destinations.update("jobs", replace(widened, policy=ONCE))
    assert recipients(saas, saas.publish("order.paid")) == {jobs.destination_id}


@pytest.mark.promise("internal-isolation")
def test_subscription_that_keeps_published_jobs_from_tenants_is_not_dropped_by_accident(saas):
    saas.acme.create(saas.hooks.url("/acme"))
    jobs = add_internal(saas, event_types=("jobs.**", "addressed.*"))
    saas.publish("jobs.reset")
    saas.publish("addressed.reset", destination="jobs")
    with pytest.raises(Conflict):
        saas.app.destinations.update("jobs", replace(jobs.settings, event_types=("addressed.*",)))
    with pytest.raises(Conflict):
        saas.app.destinations.remove("jobs", reason="unused")
    assert recipients(saas, saas.publish("jobs.reset")) == {jobs.destination_id}

    saas.app.destinations.update("jobs", replace(jobs.settings, event_types=("jobs.reset",)))
    successor = add_internal(saas, "successor")
    saas.app.destinations.remove("jobs", reason="replaced")
    assert recipients(saas, saas.publish("jobs.reset")) == {successor.destination_id}


@on_sqlite
def test_command_warns_that_a_dropped_job_type_can_reach_endpoints(saas):
    ok(
        "destination",
        "add",
        "jobs",
        "https://jobs.example/run",
        "--internal",
        "--event-type",
        "jobs.**",
        "--ledger",
        saas.url,
    )
    result = ok("destination", "change", "jobs", "--event-type", "tasks.**", "--ledger", saas.url)
    assert any("jobs.**" in line and "endpoints" in line for line in result.err.splitlines())


@pytest.mark.parametrize(("healthy_types", "is_open"), [(["jobs.b"], False), ([], True)])
def test_circuit_breaker_stays_closed_for_one_failing_job_type_while_another_succeeds(saas, healthy_types, is_open):
    jobs = add_internal(saas)
    tally = DestinationTally(
        jobs.destination_id, len(healthy_types), 50, None, None, succeeded_types=healthy_types, failed_types=["jobs.a"]
    )
    report = WorkerReport(destinations=[tally])
    for _ in range(3):
        opened = saas.app.ledger.transact_sync(lambda tx, now: store_report(tx, now, 1, report, BreakerRules()))
        saas.clock.advance(2)
    assert bool(opened) == is_open


@on_sqlite
def test_example_of_a_job_type_is_refused(saas):
    saas.configure(event_types={"jobs.reset": {"description": "Listed by mistake.", "example": {}}})
    add_internal(saas)
    with pytest.raises(Conflict):
        saas.acme.send_example(saas.acme.create(saas.hooks.url("/acme")), "jobs.reset")


def test_resent_job_keeps_its_tenant_and_handler(saas):
    add_internal(saas)
    (original,) = saas.publish("unlisted", destination="jobs", version=2).deliveries
    saas.publish("jobs.other", tenant="zenith")
    saas.work()
    release(saas, {"destination": "jobs", "tenant": "acme"})
    copy = saas.app.operations.show(saas.received()[-1])
    assert (len(saas.received()), copy.id != original, copy.handler) == (3, True, "http/unlisted")
    assert jobs_received(saas)[-1] == {"type": "unlisted", "version": 2, "tenant": "acme", "data": {"order": 1}}
    with pytest.raises(InvalidInput):
        saas.app.preview_resend(destination="jobs", backfill=True)


@on_sqlite
@pytest.mark.promise("internal-signature")
def test_standard_verifier_accepts_a_job_and_detects_a_changed_tenant_type_or_version(saas, monkeypatch):
    monkeypatch.setenv("JOBS_SECRET", SECRET)
    add_internal(saas, secrets=(SigningSecret("env:JOBS_SECRET"),))
    saas.app.publish("jobs.receipt", b' {"tenant": "zenith"} ', tenant="acme", version=2)
    saas.work()
    saas.app.publish("jobs.scan", b"\xff", tenant="acme", content_type="image/png")
    saas.work()
    assert saas.app.destinations.test("jobs").delivered
    receipt, scan, test = (Webhook(SECRET).verify(body, headers) for _, headers, body in saas.hooks.seen)
    assert receipt == {"type": "jobs.receipt", "version": 2, "tenant": "acme", "data": {"tenant": "zenith"}}
    assert (base64.b64decode(scan["data_base64"]), scan["content_type"]) == (b"\xff", "image/png")
    assert (test.keys(), test["type"]) == (receipt.keys(), "redrive.test")
    assert {headers["content-type"] for _, headers, _ in saas.hooks.seen} == {"application/json"}
    _, headers, body = saas.hooks.seen[0]
    for original, forged in ((b"acme", b"evil"), (b"receipt", b"refund"), (b":2", b":1")):
        with pytest.raises(WebhookVerificationError):
            Webhook(SECRET).verify(body.replace(original, forged), headers)


@pytest.mark.promise("internal-job-types")
def test_job_type_fails_pauses_and_recovers_as_one_handler(saas):
    add_internal(saas, policy=ONCE)
    saas.hooks.answers["/jobs"] = 500
    for number in range(6):
        saas.publish("jobs.digest", tenant=f"t{number}")
    saas.work()
    [group] = saas.app.failures.list().groups
    assert (group.kind, group.name, group.status, group.tenant_count) == ("handler", "http/jobs.digest", 500, 6)
    incidents = [blocker for blocker in saas.app.insight.health().blockers if blocker.severity == "incident"]
    assert [(blocker.code, blocker.name) for blocker in incidents] == [
        ("failing", group.name),
        ("dead_letters", group.name),
    ]

    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    ok(*shlex.split(group.pause_command)[1:], "--yes", "--ledger", saas.url)
    saas.publish("jobs.digest")
    saas.publish("jobs.receipt")
    saas.work(after=30)
    assert [job["type"] for job in jobs_received(saas)] == ["jobs.receipt"]
    [group] = saas.app.failures.list().groups
    ok(*shlex.split(group.recover_command)[1:], "--ledger", saas.url)  # without a reason, this is a preview
    saas.app.recover(**group.filters, include_retryable=True, reason="fixed", resume=True)
    for _ in range(7):  # each run releases one step of the replay
        saas.work(after=30)
    assert sorted(job["tenant"] for job in jobs_received(saas)[1:]) == ["acme", *(f"t{number}" for number in range(6))]


def test_worker_finishes_a_sequence_of_several_job_types(saas):
    add_internal(saas)
    expected = [saas.publish(f"jobs.step{number % 2}", sequence="order").deliveries[0] for number in range(4)]
    drain(saas.app)
    assert saas.received() == expected


def test_sequence_spans_services_and_python_jobs(saas):
    add_internal(saas)
    add_internal(saas, "billing", "/billing")
    ran = []
    saas.app.handler("archive")(lambda context, payload: ran.append(payload))
    saas.hooks.answers["/billing"] = 503
    (pay,) = saas.publish("jobs.pay", sequence="order", destination="billing").deliveries
    saas.publish("jobs.ship", sequence="order", destination="jobs")
    saas.app.enqueue("archive", 1, key=1, tenant="acme", sequence="order")
    saas.app.run(burst=True)
    assert (set(saas.received()), ran) == ({pay}, [])


@on_sqlite
def test_defaults_limit_concurrency_and_retry_certificate_errors(saas):
    jobs = add_internal(saas)
    gate = Gate(GateKind.DESTINATION, jobs.destination_id)

    def limit_with(configured):
        saas.app._configured_limits = {Gate(GateKind.DESTINATION, "jobs"): configured}
        saas.app.limits.apply()
        return next(view for view in saas.app.limits.list() if view.gate == gate)

    assert [view.concurrency for view in saas.app.limits.list()] == [10]
    assert limit_with(Limit(concurrency=50)).concurrency == 50
    assert limit_with(Limit(rate=Rate.parse("5/s"))).concurrency == 10
    assert jobs.settings.certificate == "retryable"
    assert add_internal(saas, "strict", certificate="permanent").settings.certificate == "permanent"


@on_sqlite
def test_neither_410_nor_a_week_of_failures_disables_it(saas):
    add_internal(saas, policy=full_policy(max_attempts=100, max_age="30d"))
    for status in (410, 500):
        saas.hooks.answers["/jobs"] = status
        for _ in range(7):
            saas.publish("jobs.digest")
            saas.work(after="1d")
    assert saas.app.destinations.get("jobs").enabled


def test_disabling_holds_every_tenants_jobs_and_removal_cancels_them(saas):
    jobs = add_internal(saas)
    saas.publish("jobs.a")
    assert saas.app.destinations.disable("jobs", reason="deploy") == 1
    saas.publish("jobs.b", tenant="zenith")
    saas.work()
    for tenant in (None, "acme"):
        assert [(blocker.code, blocker.tenant) for blocker in saas.app.insight.health(tenant=tenant).blockers] == [
            ("disabled", None)
        ]
    [blocker] = saas.app.insight.health().blockers
    ok(*shlex.split(blocker.command)[1:], "--ledger", saas.url)
    saas.work(after=30)
    assert len(saas.received()) == 2
    saas.publish("jobs.a")
    saas.app.destinations.update("jobs", replace(jobs.settings, event_types=()), reason="no longer published")
    assert saas.app.destinations.remove("jobs", reason="replaced").waiting == 1
    assert not saas.publish("jobs.a", destination=jobs.destination_id).deliveries


@on_sqlite
@pytest.mark.parametrize("settings", [{"event_types": ("*",)}, {"event_types": ("*.paid",)}, {"credential_scope": "a"}])
def test_settings_that_would_affect_tenants_destinations_are_refused(saas, settings):
    with pytest.raises(InvalidInput):
        add_internal(saas, **settings)
    jobs = add_internal(saas, event_types=())
    with pytest.raises(InvalidInput):
        saas.app.destinations.update("jobs", replace(jobs.settings, **settings))
    assert not saas.publish().deliveries


def test_schedules_of_the_application_and_of_a_tenant_name_it(saas):
    add_internal(saas)
    cleanup = {"every": "1h", "event_type": "jobs.cleanup", "destination": "jobs"}
    saas.app.tenant_schedules.set("report", tenant="acme", every="1h", event_type="jobs.report", destination="jobs")
    with saas.application(schedules={"cleanup": cleanup}) as app:
        for delay in (0, "1h", 1):
            saas.clock.advance(delay)
            app.run(burst=True)
    assert {(job["type"], job["tenant"]) for job in jobs_received(saas)} == {
        ("jobs.cleanup", "default"),
        ("jobs.report", "acme"),
    }


@on_postgres
def test_sql_publishes_a_job_for_a_tenant_that_its_transaction_creates(saas):
    add_internal(saas)
    saas.acme.create(saas.hooks.url("/acme"))
    items = [{"event_type": "jobs.reset", "payload": {}, "event_id": 1, "tenant": tenant} for tenant in ("acme", "b")]
    with psycopg.connect(saas.url) as conn:
        conn.execute("SELECT redrive.publish('welcome', '{}', '1', 'new', destination => 'jobs')")
        conn.execute("SELECT redrive.publish_many(%s)", [json.dumps(items)])
    saas.work(after=30)
    assert sorted(job["tenant"] for job in jobs_received(saas)) == ["acme", "b", "new"]
    assert not saas.received("/acme")


@on_sqlite
def test_client_and_cli_manage_it_without_a_tenant(saas):
    saas.app.address_policy = None
    token = saas.app.tokens.create("ada", Role.ADMIN)[0]
    server = AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, token) as client:
        added = client.destinations.add("mail", DestinationSettings("https://mail.example/run"), internal=True)
        assert (added.is_internal, added.settings.certificate) == (True, "retryable")
        assert client.destinations.disable("mail", tenant=added.tenant, reason="deploy") == 0
    ledger = ("--ledger", saas.url, "-o", "json")
    ok("destination", "add", "jobs", "https://jobs.example/run", "--internal", *ledger)
    assert ok("destination", "change", "jobs", "--event-type", "jobs.**", *ledger).json["event_types"] == ["jobs.**"]
    listed = ok("destination", "list", "--all-tenants", *ledger).json["items"]
    assert [(row["name"], row["is_internal"], row["certificate"]) for row in listed] == [
        ("jobs", True, "retryable"),
        ("mail", True, "retryable"),
    ]


def test_erasure_deletes_one_tenants_jobs_and_leaves_the_destination_to_the_others(saas):
    add_internal(saas)
    erased, kept = (saas.publish("jobs.a", tenant=tenant).deliveries[0] for tenant in ("zenith", "acme"))
    saas.app.erase_tenant("zenith", reason="request")
    saas.work()
    assert saas.received() == [kept]
    with pytest.raises(NotFound):
        saas.app.operations.show(erased)
    assert saas.publish("jobs.a", tenant="zenith", destination="jobs").deliveries


@pytest.mark.full_except("sqlite")
def test_adopted_copy_cannot_reach_the_internal_destination(saas, request):
    jobs = add_internal(saas)
    saas.publish("jobs.a")
    options = {"environment": "staging", "clock": saas.clock, "address_policy": saas.app.address_policy}
    saas.app.close()
    with copy_of(saas.url, request) as copy_url, Redrive(copy_url, **options) as staging:
        staging.adopt_ledger("development", reason="refresh")
        for destination in (None, jobs.destination_id):
            assert not staging.publish("jobs.a", {}, tenant="acme", destination=destination).deliveries
        with pytest.raises(NotFound):
            staging.publish("jobs.a", {}, destination="jobs")
        staging.run(burst=True)
    assert not saas.received()
