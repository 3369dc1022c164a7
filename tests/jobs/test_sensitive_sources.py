"""Sensitive events, their readers, and the producers that do not have a sensitive handler."""

import json
import tomllib

import psycopg
import pytest
from tests.support.api_rig import ApiUser
from tests.support.cleanup_rig import POLICY
from tests.support.cli_rig import receiver
from tests.support.endpoints_rig import KEY
from tests.support.portal_rig import TEMPLATE, Visitor
from tests.support.source_rig import Source
from tests.support.table_scan import find_text, read_tables

from redrive import JobSpec, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.domain.sensitive import ENCRYPTED_TYPE, is_encrypted
from redrive.errors import ConfigError, Conflict, InvalidInput, PayloadInvalid
from redrive.receiver import verify

pytestmark = pytest.mark.slow
SECRET = "hunter2hunter2"


def register(app, **options):
    """Register a sensitive handler, and return the list of the payloads that it receives."""
    payloads = []
    app.handler("mail", sensitive=True, **options)(lambda ctx, payload: payloads.append(payload))
    return payloads


def test_receiver_gets_the_original_body_and_type_with_a_valid_signature(saas):
    endpoint = saas.acme.create(saas.hooks.url("/a"))
    options = {"event_id": 1, "tenant": "acme", "content_type": "text/plain", "sensitive": True}
    (delivery,) = saas.app.publish("order.paid", SECRET, **options).deliveries
    assert not saas.app.publish("order.paid", SECRET, **options).created
    with pytest.raises(Conflict):
        saas.app.publish("order.paid", "another", **options)
    with pytest.raises(Conflict, match="encrypted"):
        saas.app.operations.payload(delivery)
    assert not find_text(read_tables(saas.url), SECRET)
    saas.work()
    ((_, headers, body),) = saas.hooks.seen
    assert (headers["content-type"], body) == ("text/plain", SECRET.encode())
    verify(saas.acme.reveal_secret(endpoint), headers, body, now=int(headers["webhook-timestamp"]))


def test_schema_is_checked_before_encryption(saas):
    saas.app.check_schemas = True
    saas.app.destinations.set_schema("order.paid", {"type": "object", "properties": {"order": {"type": "integer"}}})
    assert saas.publish(sensitive=True).created
    with pytest.raises(PayloadInvalid) as refusal:
        saas.app.publish("order.paid", {"order": SECRET}, sensitive=True)
    assert SECRET not in str(refusal.value)


def test_publish_refuses_a_missing_key_and_the_reserved_content_type(saas):
    with saas.application(secret_keys=()) as keyless, pytest.raises(ConfigError, match="secret_keys"):
        keyless.publish("order.paid", {}, sensitive=True)
    with pytest.raises(InvalidInput, match="reserved"):
        saas.app.publish("order.paid", b"x", content_type=f"{ENCRYPTED_TYPE}; type=text/plain")
    with pytest.raises(InvalidInput, match="True or False"):
        saas.publish(sensitive="no")


def test_correction_resend_and_backfill_stay_sensitive(saas):
    saas.app.configure_webhooks(endpoint_template=TEMPLATE | {"policy": {"max_attempts": 1}})
    saas.acme.create(saas.hooks.url("/a"))
    saas.acme.create(saas.hooks.url("/b"))
    saas.hooks.answers = {"/a": 503}
    saas.app.publish("order.paid", {"token": "old"}, tenant="acme", sensitive=True)
    saas.work()
    deliveries = {view.disposition: view.id for view in saas.app.operations.search().items}
    assert "is encrypted" in Visitor(saas.app).get(f"/deliveries/{deliveries['dead']}").text
    added = saas.acme.create(saas.hooks.url("/c"))
    saas.app.resend(deliveries["delivered"], reason="lost")
    saas.app.resend(destination=added.id, backfill=True, since="1h", reason="new endpoint")
    for _ in range(3):
        saas.work("1m")
    saas.hooks.answers = {}
    saas.app.correct(deliveries["dead"], {"token": SECRET}, reason="typo", allow_in_doubt=True)
    saas.work("1m")
    received = sorted((path, json.loads(body)["token"]) for path, _, body in saas.hooks.seen)
    assert received == [("/a", SECRET), ("/a", "old"), ("/b", "old"), ("/b", "old"), ("/c", "old")]
    assert all(is_encrypted(view.content_type) for view in saas.app.operations.search().items)
    assert not find_text(read_tables(saas.url), SECRET)


def test_readers_report_encrypted_and_erased_payloads(saas):
    operations = saas.app.operations
    saas.app.handler("divide", sensitive=True, max_attempts=1)(lambda ctx, payload: 1 / payload["by"])
    erased, dead = (saas.app.enqueue("divide", {"by": by}).delivery_id for by in (1, 0))
    saas.work()
    assert operations.arguments([erased, dead]) == {erased: "erased", dead: "encrypted"}
    for delivery, word in ((erased, "erased"), (dead, "encrypted")):
        with pytest.raises(Conflict, match=word):
            operations.payload(delivery)
    assert [item["payload"] for item in saas.app.dead_letters.export()] == [None]
    ciphertext = next(row["payload"] for row in read_tables(saas.url)["delivery"] if row["payload"])
    assert not operations.find(bytes(ciphertext)[:8].decode()).items


def test_client_publishes_and_enqueues_sensitive_work(saas):
    payloads = register(saas.app)
    saas.acme.create(saas.hooks.url("/a"))
    saas.work()
    with saas.application() as api_app:
        server = AsgiServer(Api(api_app), "127.0.0.1", 0, only=True)
        try:
            with Client(server.address, saas.app.tokens.create("ci", Role.ADMIN)[0]) as client:
                client.publish("order.paid", {"token": SECRET}, tenant="acme", sensitive=True)
                client.enqueue("mail", {"token": SECRET}, allow_unknown=True)
        finally:
            server.close()
    assert not find_text(read_tables(saas.url), SECRET)
    saas.work()
    assert payloads == [json.loads(saas.hooks.seen[0][2])] == [{"token": SECRET}]


@pytest.mark.parametrize("policy", [None, JOBS])
def test_producer_without_the_handler_encrypts_or_refuses(saas, policy):
    payloads = register(saas.app)
    saas.work()
    spec = JobSpec("mail", {"token": SECRET}, policy=policy)
    with saas.application() as producer, saas.application(secret_keys=()) as keyless:
        producer.enqueue_many([spec], allow_unknown=True)
        producer.batch([spec], allow_unknown=True)
        with pytest.raises(ConfigError, match="secret_keys"):
            keyless.enqueue_many([spec], allow_unknown=True)
        user = ApiUser(Api(keyless), saas.app.tokens.create("ci", Role.ADMIN)[0])
        jobs = [{"handler": "mail", "unique": True, "payload": spec.payload}]
        assert "secret_keys" in user.post("/jobs", 422, jobs=jobs, allow_unknown=True)["message"]
    assert not find_text(read_tables(saas.url), SECRET)
    saas.work()
    assert payloads == [spec.payload] * 2


@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
def test_sql_cannot_enqueue_a_sensitive_job(saas):
    register(saas.app)
    saas.work()
    calls = {
        "enqueue('mail', '{}', '1')": "is sensitive",
        """enqueue_many('[{"handler": "mail", "key": 1}]')""": "is sensitive",
        f"publish('a.b', '{{}}', '1', content_type => '{ENCRYPTED_TYPE}; type=a/b')": "content type",
    }
    with psycopg.connect(saas.url, autocommit=True) as connection:
        for call, reason in calls.items():
            with pytest.raises(psycopg.errors.InvalidParameterValue, match=reason):
                connection.execute(f"SELECT redrive.{call}")


def test_tenant_schedule_with_a_payload_is_refused(saas):
    register(saas.app)
    saas.work()
    options = {"tenant": "acme", "every": "1h", "allow_unknown": True}
    with saas.application() as other:
        for app in (saas.app, other):
            with pytest.raises(InvalidInput, match="is sensitive"):
                app.tenant_schedules.set("digest", "mail", payload={"token": SECRET}, **options)
            app.tenant_schedules.set("digest", "mail", **options)


@pytest.mark.parametrize("source", ["schedule", "queue", "after_delete"])
def test_worker_refuses_a_source_that_stores_the_payload(tmp_path, source):
    policy = tomllib.loads(POLICY)["cleanup"]["notes"] | {"after_delete": {"handler": "mail", "columns": ["id"]}}
    cleanup = {"notes": policy} if source == "after_delete" else {}
    with receiver() as broker, Redrive(f"sqlite:///{tmp_path}/ledger.db", secret_keys=[KEY], cleanup=cleanup) as app:
        app.init()
        register(app)
        if source == "schedule":
            app.schedule("daily", every="1d", payload={"token": SECRET}, sensitive=True)(lambda ctx, payload: None)
        elif source == "queue":
            queue = {"kind": "rabbitmq", "url": f"amqp://127.0.0.1:{broker.port}", "queue": "in", "dead": "dead"}
            app.add_queues({"in": queue | {"consume": "mail", "import": True}})
        with pytest.raises(ConfigError, match="unencrypted"):
            app.run(burst=True)
        assert not find_text(read_tables(app.url), SECRET)


@pytest.mark.parametrize("body", ["json", "bytes"])
def test_consumer_encrypts_messages_and_leaves_them_without_a_key(request, tmp_path, monkeypatch, body):
    monkeypatch.chdir(tmp_path)
    source, url = Source("redis-stream", request), f"sqlite:///{tmp_path}/redrive.db"
    with Redrive(url) as keyless, Redrive(url, secret_keys=[KEY]) as app:
        app.init()
        queues = source.create(consume="mail", body=body)
        source.publish([{"token": SECRET}])
        register(keyless)
        keyless.add_queues(queues)
        with pytest.raises(ConfigError, match="secret_keys"):
            keyless.run(burst=True)
        payloads = register(app)
        app.add_queues(queues)
        app.run(burst=True)
        assert SECRET in str(payloads)
        assert not find_text(read_tables(url), SECRET)
