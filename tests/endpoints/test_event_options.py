"""Delayed events and payload versions."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import CUSTOMER

from redrive import Conflict, InvalidInput, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.units import HOUR
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.receiver import verify

pytestmark = pytest.mark.slow

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)


@pytest.fixture
def endpoint(saas):
    return saas.acme.create(saas.hooks.url("/acme"))


def versions(saas):
    return [headers.get("redrive-event-version") for _, headers, _ in saas.hooks.seen]


def delay_and_version(app, delivery_id):
    view = app.operations.show(delivery_id)
    return view.first_due_at - view.first_queued_at, view.event_version


@pytest.mark.promise("event-delay")
@pytest.mark.promise("event-version")
def test_delay_outlasts_max_age_and_keeps_the_sequence(saas, endpoint):
    options = {"event_id": "trial", "tenant": "acme", "sequence": "a"}
    (delayed,) = saas.app.publish("trial.ending", {}, delay="30d", version=2, **options).deliveries
    assert saas.app.publish("trial.ending", {}, version=2, **options).deliveries == (delayed,)
    for version in (None, 3):
        with pytest.raises(Conflict):
            saas.app.publish("trial.ending", {}, version=version, **options)
    (follower,) = saas.publish(sequence="a").deliveries
    (overdue,) = saas.publish(at=datetime(2020, 1, 1, tzinfo=UTC), version=1).deliveries
    saas.work()
    assert saas.received() == [overdue]
    saas.work(after="30d")
    assert (saas.received(), versions(saas)) == ([overdue, delayed, follower], ["1", "2", None])
    secret = saas.acme.reveal_secret(endpoint)
    messages = [verify(secret, headers, body, tolerance_s=10**8) for _, headers, body in saas.hooks.seen]
    assert [message.event_version for message in messages] == [1, 2, None]


@pytest.mark.promise("event-delay")
@pytest.mark.full_except("sqlite")
def test_delayed_event_is_never_sent_early(saas, endpoint):
    (delivery_id,) = saas.publish(delay="1h").deliveries
    saas.acme.resume(saas.acme.disable(endpoint), actor=CUSTOMER)
    saas.acme.recover(endpoint, since=datetime.now(UTC) - timedelta(days=1), actor=CUSTOMER)
    with pytest.raises(Conflict):
        saas.acme.resend(delivery_id, actor=CUSTOMER)
    saas.app.retry([delivery_id], reason="fixed")
    view = saas.app.operations.show(delivery_id)
    assert (view.hold, view.available_at) == (None, view.first_queued_at + HOUR)
    backfill = {"destination": saas.acme.create(saas.hooks.url("/new")).id, "backfill": True}
    assert not saas.app.preview_resend(**backfill).copies
    saas.clock.advance("61m")
    assert len(saas.app.preview_resend(**backfill).copies) == 1


@pytest.mark.promise("event-version")
@pytest.mark.full_except("sqlite")
def test_replay_correction_and_resend_keep_the_version(saas):
    saas.configure(policy={"max_attempts": 1})
    saas.acme.create(saas.hooks.url("/acme"))
    saas.hooks.answers["/acme"] = 422
    (replayed,), (corrected,) = (saas.publish(version=version).deliveries for version in (2, 3))
    saas.work()
    saas.hooks.answers.clear()
    saas.acme.resend(replayed)
    saas.app.correct(corrected, {"order": 7}, reason="typo")
    saas.work(after=1)
    saas.acme.resend(replayed)
    saas.work(after=1)
    assert sorted(versions(saas)) == ["2", "2", "2", "3", "3"]


@on_postgres
def test_claim_that_is_repeated_after_a_lost_response_has_the_version(saas, endpoint):
    saas.publish(version=2)
    claim = """SELECT info::json ->> 'event_version' FROM redrive.reserve(1, ARRAY[redrive.route_of('webhook', 1)],
        1, 0, 0, 60000000, 0, %s, false, '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', NULL, NULL)
        WHERE seq > 0"""
    with closing(psycopg.connect(saas.url)) as conn:
        assert [conn.execute(claim, [is_lost]).fetchall() for is_lost in (False, True)] == [[("2",)]] * 2


@on_sqlite
def test_client_and_cli_pass_the_options(saas, endpoint):
    at = (datetime.now(UTC) + timedelta(days=1)).replace(microsecond=0)
    token = saas.app.tokens.create("ada", Role.OPERATOR, tenants=["acme"])[0]
    command = ("publish", "a", "--unique", "--tenant", "acme", "--ledger", saas.url, "-o", "json")
    server = AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, token) as client:
        delayed = [
            *client.publish("a", {}, event_id=1, tenant="acme", delay=3600, version=2).deliveries,
            *ok(*command, "--delay", "1h", "--payload-version", "2").json["deliveries"],
        ]
        assert [delay_and_version(client, delivery_id) for delivery_id in delayed] == [(HOUR, 2)] * 2
        timed = [
            *client.publish("a", {}, event_id=2, tenant="acme", at=at).deliveries,
            *ok(*command, "--at", at.isoformat()).json["deliveries"],
        ]
        assert [client.operations.show(delivery_id).first_due_at for delivery_id in timed] == [at.timestamp() * 1e6] * 2
        schedule = client.tenant_schedules.set("report", every="1h", event_type="a", destination=endpoint.id, version=2)
        assert (schedule.event_type, schedule.destination, schedule.version) == ("a", endpoint.id, 2)


@on_postgres
def test_sql_takes_the_options_and_rejects_the_same_values_as_python(saas, endpoint):
    event = {"event_type": "a", "payload": {}, "event_id": 2, "tenant": "acme"}
    with psycopg.connect(saas.url, autocommit=True) as conn:

        def publish_many(**options):
            items = json.dumps([event | options], default=str)
            return conn.execute("SELECT deliveries[1] FROM redrive.publish_many(%s)", [items]).fetchone()[0]

        query = "SELECT deliveries[1] FROM redrive.publish('a', '{}', '1', 'acme', delay => '1 hour', version => 2)"
        assert delay_and_version(saas.app, *conn.execute(query).fetchone()) == (HOUR, 2)
        assert delay_and_version(saas.app, publish_many(delay=3600, version=32767)) == (HOUR, 32767)
        assert not saas.app.publish(**event, version=32767).created
        for options in (
            *({"version": version} for version in (0, 32768, 100000, "2", 1.5, True)),
            {"delay": -1},
            {"delay": 1, "at": datetime.now(UTC)},
            {"at": datetime(2999, 1, 1, tzinfo=UTC)},
        ):
            with pytest.raises(psycopg.errors.InvalidParameterValue):
                publish_many(**options)
            with pytest.raises(InvalidInput):
                saas.app.publish(**event, **options)


@on_postgres
@pytest.mark.parametrize(
    "call",
    [
        "publish('a', '{}', '1', %s, destination => %s)",
        """publish_many(json_build_array(json_build_object(
            'event_type', 'a', 'payload', '{}'::json, 'event_id', 1, 'tenant', %s::text, 'destination', %s::text)))""",
    ],
    ids=["publish", "publish_many"],
)
def test_sql_event_with_a_destination_reaches_no_other_destination(saas, endpoint, call):
    jobs = saas.acme.create(saas.hooks.url("/jobs"))
    query = f"SELECT deliveries FROM redrive.{call}"
    with psycopg.connect(saas.url, autocommit=True) as conn:
        for arguments in (["globex", jobs.id], ["acme", "unknown"], ["acme", ""]):
            with pytest.raises(psycopg.errors.InvalidParameterValue):
                conn.execute(query, arguments)
        ((delivery_id,),) = conn.execute(query, ["acme", jobs.id]).fetchone()
    assert saas.app.operations.show(delivery_id).destination == jobs.id
    assert not saas.app.publish("a", {}, event_id=1, tenant="acme", destination=jobs.id).created
    assert not saas.app.preview_resend(destination=endpoint.id, backfill=True).copies


def test_event_that_its_destination_does_not_subscribe_to_is_logged_and_can_be_backfilled(saas, caplog):
    jobs = saas.acme.create(saas.hooks.url("/jobs"), event_types=["jobs.*"])
    saas.publish("jobs.mail", destination=jobs.id)
    saas.publish("broadcast")
    for _ in range(2):
        assert not saas.publish("mail", destination=jobs.id).deliveries
    [warning] = [record.getMessage() for record in caplog.records if record.name == "redrive.webhooks"]
    assert {"mail", jobs.id, "acme"} <= set(warning.split())
    saas.acme.update(jobs, event_types=["jobs.*", "mail"])
    assert saas.app.preview_resend(destination=jobs.id, backfill=True).selected == 2


@on_postgres
def test_sql_warns_of_a_new_event_that_its_destination_does_not_subscribe_to(saas):
    jobs = saas.acme.create(saas.hooks.url("/jobs"), event_types=["jobs.*"])
    events = [("jobs.mail", jobs.id), ("broadcast", None), ("mail", jobs.id)]
    items = [
        {"event_type": name, "event_id": name, "payload": {}, "tenant": "acme", "destination": destination}
        for name, destination in events
    ]
    notices = []
    with psycopg.connect(saas.url, autocommit=True) as conn:
        conn.add_notice_handler(lambda notice: notices.append((notice.severity, notice.message_primary)))
        for _ in range(2):
            conn.execute("SELECT * FROM redrive.publish_many(%s)", [json.dumps(items)])
    ((severity, message),) = notices
    assert (severity, " mail " in message, jobs.id in message) == ("WARNING", True, True)


def test_event_id_filter_takes_the_id_that_publish_returns(saas):
    saas.configure(policy={"max_attempts": 1})
    saas.acme.create(saas.hooks.url("/acme"))
    saas.hooks.answers["/acme"] = 422
    publication, _ = saas.publish(), saas.publish()
    saas.work()
    operations, event_id = saas.app.operations, publication.event_id
    backfill = {"destination": saas.acme.create(saas.hooks.url("/new")).id, "backfill": True, "event_id": event_id}
    assert [copy.event for copy in saas.app.preview_resend(**backfill).copies] == [event_id]
    for tenant, expected in ((None, publication.deliveries), ("acme", publication.deliveries), ("zenith", ())):
        deliveries = operations.search(DeliveryFilter(event_key=event_id, tenant=tenant)).items
        dead_letters = operations.dead_letters(DeadLetterFilter(event_key=event_id, tenant=tenant)).items
        assert tuple(view.id for view in deliveries) == tuple(view.delivery for view in dead_letters) == expected


@on_sqlite
@pytest.mark.full
def test_ledger_copy_keeps_the_options(saas, endpoint, database):
    (delivery_id,) = saas.publish(delay="1h", version=2).deliveries
    schedule = saas.app.tenant_schedules.set(
        "report", tenant="acme", every="1h", event_type="a", destination=endpoint.id, version=3
    )
    ok("ledger", "copy", "--ledger", saas.url, "--to", database)
    with Redrive(database) as copy:
        assert delay_and_version(copy, delivery_id) == (HOUR, 2)
        assert copy.tenant_schedules.get("report", tenant="acme") == schedule
        assert copy.operations.verify().ok
