"""Fills every field that a tenant or its users can influence with distinct text. It knows nothing of erasure rules."""

import contextlib
import json
from urllib.parse import urlsplit

import sqlalchemy as sa
from celery import Celery
from tests.support.cleanup_rig import DUE
from tests.support.cli_rig import ok
from tests.support.duties import run_duties
from tests.support.endpoints_rig import add_internal
from tests.support.import_rig import Sqs
from tests.support.policies import full_policy
from tests.support.portal_rig import Visitor
from tests.support.waiting import until

from redrive import UNIQUE, Conflict, DestinationSettings, JobSpec, NoOp, Permanent
from redrive.contrib.celery import capture
from redrive.contrib.celery.backup import BrokerBackup
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.contrib.celery.writer import ReportWriter
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.preview import Selection

SCHEMA = (
    "CREATE TABLE note (id TEXT PRIMARY KEY, tenant TEXT NOT NULL, at {time} NOT NULL, body TEXT, file {blob})",
    "CREATE INDEX note_age ON note (tenant, at, id)",
    "CREATE TABLE line (id TEXT PRIMARY KEY, note TEXT REFERENCES note (id) ON DELETE CASCADE)",
    "CREATE INDEX line_note ON line (note)",
)


def register_handlers(saas):
    """Give the application handlers that store their payloads' text wherever a handler can."""
    app = saas.app
    app.alerts = "noop"
    saas.configure(notify="noop", overrides={"422": "permanent"})
    app.handler("noop")(lambda context, payload: None)

    @app.handler("job", store_result=True, store_error_message=True, idempotent=True)
    def job(context, payload):
        if "progress" in payload:
            context.progress(1, 2, payload["progress"])
            context.checkpoint(payload["checkpoint"])
        if "error" in payload:
            raise ValueError(payload["error"])
        if "permanent" in payload:
            raise Permanent(payload["permanent"])
        if "no_op" in payload:
            raise NoOp(payload["no_op"])
        return payload.get("result")


class Planter:
    """Plants one tenant's text. Each piece has the form ``zz<tenant, reversed>-<field>``."""

    def __init__(self, saas, tenant):
        self.saas, self.app, self.tenant = saas, saas.app, tenant
        self.prefix = f"zz{tenant[::-1]}"
        self.pattern = rf"{self.prefix}-[a-z_]+"
        self.stored = set()
        """The text that must be readable in the database before the erasure."""
        self.ids = set()
        """Generated IDs, which identify the rows that have only encrypted or hashed text."""

    def text(self, field, *, is_stored=True):
        text = f"{self.prefix}-{field}"
        assert text not in self.stored
        if is_stored:
            self.stored.add(text)
        return text

    def user(self, field, role=Role.ADMIN):
        return Actor(f"{self.text(f'{field}_user')}@example.com", role, tenants=frozenset({self.tenant}))

    def by(self, field):
        """Return the reason and actor of a change by one of the tenant's users."""
        return {"reason": self.text(f"{field}_reason"), "actor": self.user(field)}

    def by_staff(self, field):
        return {"reason": self.text(f"{field}_reason"), "actor": "staff"}

    def enqueue(self, payload=None, **options):
        return self.app.enqueue("job", payload or {}, **{"key": UNIQUE, "tenant": self.tenant, **options}).delivery_id

    def tombstones(self):
        """Leave the traces of work that retention has already deleted."""
        self.enqueue(
            key=self.text("purged_key", is_stored=False), destination=self.text("purged_service", is_stored=False)
        )
        self.app.publish("order.paid", {}, event_id=self.text("purged_event", is_stored=False), tenant=self.tenant)
        self.saas.work()
        self.saas.clock.advance("2d")
        assert self.app.operations.purge(RetentionRules.parse({"delivered": "1d"}), actor="staff").delivered

    def jobs(self):
        text, app = self.text, self.app
        payload, key = {text("payload_field"): text("payload"), "result": text("result")}, text("key")
        self.service = text("service")
        self.succeeded = self.enqueue(
            payload,
            key=key,
            scope=text("scope"),
            destination=self.service,
            lock=text("lock"),
            metadata={text("metadata_field"): text("metadata")},
        )
        self.enqueue(payload, key=key, destination=self.service)
        with contextlib.suppress(Conflict):
            self.enqueue({"other": text("conflicting_payload", is_stored=False)}, key=key, destination=self.service)
        self.enqueue({"no_op": text("no_op")})
        self.retrying = self.enqueue(
            {"error": text("error"), "progress": text("progress"), "checkpoint": text("checkpoint")},
            policy=full_policy(base="1h"),
        )
        self.dead = [self.enqueue({"permanent": text(f"failure_{name}")}) for name in "abcde"]
        sequence, pending_key = text("sequence"), text("pending_key")
        for name in ("head", "tail"):
            self.enqueue({"permanent": text(f"sequence_{name}")}, sequence=sequence, on_dead="block")
            self.enqueue({"version": text(f"debounced_{name}")}, key=pending_key, debounce="1h")
        cancelled, held = self.enqueue(delay="1d"), self.enqueue(delay="1d")
        app.cancel(cancelled, **self.by("cancel"))
        app.pause(held, **self.by("hold"))
        app.resume(held, **self.by("release"))
        bulk_scope = text("bulk_scope")
        self.enqueue(delay="1d", scope=bulk_scope)
        app.cancel(scope=bulk_scope, **self.by_staff("bulk_cancel"))

    def batches(self):
        for state, delay in (("finished", None), ("open", "1d"), ("cancelled", "1d")):
            member = JobSpec("job", {"result": self.text(f"{state}_result")}, self.text(f"{state}_member"), delay=delay)
            callback = JobSpec("job", {"text": self.text(f"{state}_callback")}, UNIQUE)
            batch = self.app.batch([member], on_complete=callback, key=self.text(f"{state}_batch"), tenant=self.tenant)
        self.app.batches.cancel(batch.id, **self.by("batch_cancel"))

    def schedules(self):
        schedules, tenant = self.app.tenant_schedules, self.tenant
        running, paused, deleted = (self.text(f"{state}_schedule") for state in ("running", "paused", "deleted"))
        payload, creation = {"text": self.text("schedule_payload")}, self.by("schedule")
        for name in (running, paused, deleted):
            schedules.set(name, "job", every="1m", payload=payload, tenant=tenant, **creation)
        schedules.pause(paused, tenant=tenant, **self.by("schedule_pause"))
        schedules.delete(deleted, tenant=tenant, **self.by_staff("schedule_delete"))

    def webhooks(self):
        text, app, hooks, endpoints = self.text, self.app, self.saas.hooks, self.app.endpoints(self.tenant)
        path = f"/{text('path')}?token={text('query')}"
        hooks.answers[path], hooks.bodies[path] = 422, text("response").encode()
        self.endpoint = endpoints.create(
            hooks.url(path).replace("//", f"//user:{text('url_password', is_stored=False)}@"),
            description=text("description"),
            event_types=["order.*", text("subscription")],
            headers={text("header_name"): text("header_value", is_stored=False)},
            actor=self.user("endpoint", Role.CUSTOMER),
        )
        endpoints.rotate_secret(self.endpoint, actor=self.user("rotate", Role.CUSTOMER))
        endpoints.reveal_secret(self.endpoint, actor=text("plain_actor"))
        hooks.answers[gone_path := f"/{text('gone_path')}"] = 410
        hooks.answers[busy_path := f"/{text('busy_path')}"] = 429
        others = [endpoints.create(hooks.url(other)) for other in (gone_path, busy_path, f"/{text('removed_path')}")]
        endpoints.disable(others[-1], actor=self.user("disable", Role.CUSTOMER))
        endpoints.remove(others[-1], actor=self.user("remove", Role.CUSTOMER))
        settings = DestinationSettings(
            hooks.url(f"/{text('destination_path')}"), allow_http=True, credential_scope=text("credential")
        )
        self.destination = app.destinations.add(
            text("destination"), settings, tenant=self.tenant, **self.by_staff("add")
        ).destination_id
        self.ids |= {self.destination, self.endpoint.id, *(endpoint.id for endpoint in others)}
        self.event_key = text("event_key")
        app.publish(
            f"order.{text('event_type')}",
            b"\xff" + text("binary_event").encode(),
            content_type=f"application/{text('content_type')}",
            event_id=self.event_key,
            tenant=self.tenant,
            scope=text("event_scope"),
            sequence=text("event_sequence"),
        )
        self.ids.add(endpoints.create(hooks.url("/project"), channels=[text("endpoint_channel")]).id)
        app.publish("note.added", {}, tenant=self.tenant, channels=[text("event_channel")])
        if not any(destination.is_internal for destination in app.destinations.list()):
            add_internal(self.saas)
        app.publish("jobs.report", [text("job_payload_http")], event_id=text("job_key_http"), tenant=self.tenant)
        event = app.publish("order.paid", {}, event_id=text("erased_event"), tenant=self.tenant)
        endpoints.erase_payload(event.event_id, actor=text("payload_eraser"))

    def portal(self):
        form = {
            "url": self.saas.hooks.url(f"/{self.text('portal_path')}"),
            "description": self.text("portal_description"),
        }
        visitor = Visitor(self.app, self.tenant)
        endpoint_id = urlsplit(str(visitor.post("/endpoints/new", **form).url)).path.rpartition("/")[2]
        header = {"name": self.text("portal_header"), "value": self.text("portal_secret", is_stored=False)}
        visitor.post(f"/endpoints/{endpoint_id}/headers", **header)
        self.ids.add(endpoint_id)
        self.app.endpoints(self.tenant).portal_link("https://example.com/portal", user=self.text("portal_user"))

    def access(self):
        tokens, tenants = self.app.tokens, [self.tenant]
        tokens.create(
            self.text("token"),
            Role.VIEWER,
            tenants=tenants,
            event_types=[self.text("token_filter")],
            actor=self.user("token"),
        )
        name = self.text("revoked_token")
        tokens.create(name, Role.CUSTOMER, tenants=tenants, actor="staff")
        tokens.revoke(next(token.id for token in tokens.list() if token.actor == name), **self.by_staff("revoke"))
        tokens.revoke_sessions(tenant=self.tenant, user=self.text("signed_out_user"), **self.by("sign_out"))

    def recoveries(self):
        """Act on the finished work."""
        app, endpoints = self.app, self.app.endpoints(self.tenant)
        halted, rejected = (Selection(deliveries=(dead,)) for dead in self.dead[:2])
        replay = app.plans.create(halted, **self.by("plan")).id
        app.plans.approve(replay, **self.by("approve"))
        app.releases.start(replay, actor=self.user("start"))
        app.releases._step(replay)
        app.releases.halt(replay, **self.by("halt"))
        app.plans.reject(app.plans.create(rejected, **self.by_staff("staff_plan")).id, **self.by("reject"))
        seen = app.preview_resend(event_id=self.event_key)
        app.resend(event_id=self.event_key, seen=seen, **self.by_staff("resend"), start=False)
        app.cancel(self.dead[2], dead=True, **self.by_staff("discard"))
        app.correct(self.dead[4], {"text": self.text("correction")}, **self.by("correct"))
        app.recover(destination=self.endpoint.id, attended=True, **self.by_staff("recover"))
        app.retry([self.retrying], **self.by_staff("retry"))
        list(app.dead_letters.export(DeadLetterFilter(event_key=self.event_key), actor=self.user("export")))
        app.operations.payload(self.succeeded, actor=self.user("view"))
        app.operations.arguments([self.succeeded, self.retrying], actor=self.user("arguments"))
        endpoints.recover(self.endpoint, since="1h", actor=self.text("endpoint_recover_user"))
        app.destinations.test(self.destination, tenant=self.tenant, **self.by("probe"))

    def limits(self):
        app = self.app
        for field, gate in {
            "tenant": Gate(GateKind.TENANT, self.tenant),
            "destination": Gate(GateKind.DESTINATION, self.destination),
        }.items():
            app.limits.set(gate, rate="100/s", **self.by_staff(f"{field}_limit"))
            app.pause(**scope_options(gate), **self.by_staff(f"{field}_pause"))
            app.resume(**scope_options(gate), **self.by_staff(f"{field}_resume"))
        app.destinations.disable(self.destination, tenant=self.tenant, **self.by("destination_disable"))

    def captured_task(self):
        """Report a failure as a Celery worker does."""
        text, celery = self.text, Celery(broker="memory://", set_as_current=False)
        capture(celery, self.app, store_error_message=True)
        task_id, arguments = text("task_id"), [[text("task_argument")], {}, {}]
        headers = {"task": "shop.charge", "id": task_id, "user": text("task_header")}
        message = (
            "shop.charge",
            task_id,
            headers,
            {"reply_to": text("task_property")},
            "application/json",
            json.dumps(arguments).encode(),
            arguments,
        )
        failure = TaskFailure(
            *message,
            TaskRoute("celery", "", "celery"),
            "KeyError",
            text("task_error"),
            text("task_traceback", is_stored=False),
            None,
            "shop",
            1,
            10,
        )
        writer = ReportWriter(
            self.app, self.app.queues["celery"], lambda task: self.tenant, BrokerBackup(celery, "celery", self.app)
        )
        writer.add(failure)
        writer.flush()
        until(
            lambda: self.app.operations.dead_letters(DeadLetterFilter(tenant=self.tenant, destination="celery")).items
        )

    def messages(self, sqs_url, folder):
        """Send a message, import it as a dead letter, and consume another."""
        text = self.text
        with (
            contextlib.closing(Sqs(sqs_url)) as outgoing,
            contextlib.closing(Sqs(sqs_url, visibility_s=60)) as incoming,
        ):
            consumed = {**incoming.table, "consume": "job", "key": "key", "tenant": "tenant"}
            self.app.add_queues({"outgoing": outgoing.table, "incoming": consumed})
            options = {"key": text("message_key"), "headers": {"user": text("message_header")}, "tenant": self.tenant}
            self.app.send("outgoing", {"text": text("message")}, **options)
            body = json.dumps({"text": text("consumed_body"), "key": text("consumed_key"), "tenant": self.tenant})
            attributes = {"user": {"DataType": "String", "StringValue": text("consumed_header")}}
            incoming.client.send_message(QueueUrl=incoming.url, MessageBody=body, MessageAttributes=attributes)
            self.saas.work()
            self.ids.add(until(outgoing.receive)[0]["MessageId"])
            until(lambda: not outgoing.receive())
        config = folder / "import.toml"
        config.write_text("".join(f'queues.outgoing.{name} = "{value}"\n' for name, value in outgoing.table.items()))
        ok("dead", "import", "outgoing", "--config", str(config), "--ledger", self.saas.url)

    def notes(self, swept):
        """Insert expired rows into the application's tables."""
        for name in "ab":
            key, digits = self.text(f"note_key_{name}"), self.text(f"note_file_{name}").encode().hex()
            body = self.text(f"note_{name}")
            file = f"x'{digits}'" if swept.engine.name == "sqlite" else f"'\\x{digits}'"
            swept.do(
                f"INSERT INTO note VALUES ('{key}', '{self.tenant}', '2020-01-01', '{body}', {file})",
                f"INSERT INTO line VALUES ('{self.text(f'line_{name}')}', '{key}')",
            )


def create_notes(swept):
    """Create the application's tables, unless they exist."""
    if not sa.inspect(swept.engine).has_table("note"):
        blob = "BLOB" if swept.engine.name == "sqlite" else "BYTEA"
        swept.do(*(sql.format(time=swept.time, blob=blob) for sql in SCHEMA))


def plant_everything(saas, swept, planters):
    """Give each planter's tenant data of every kind that needs no broker."""
    app = saas.app
    create_notes(swept)
    for planter in planters:
        planter.tombstones()
    for planter in planters:
        for plant in (
            planter.jobs,
            planter.batches,
            planter.schedules,
            planter.webhooks,
            planter.portal,
            planter.access,
        ):
            plant()
        planter.notes(swept)
    policy = {"table": "note", "tenant": "tenant", "age": "at", "keep": "180d", "archive": "30d", "partition": 1}
    app.cleanup_policies.add({"notes": {**policy, "holds": False}})
    app.sweeps.install()
    cancelled_sweep = app.sweeps.run("notes", DUE.replace(hour=1)).id  # its partitions keep row keys
    app.sweeps.cancel(cancelled_sweep, reason="too early")
    sweep = app.sweeps.run("notes", DUE).id
    saas.work(after="61s")
    for planter in planters:
        list(app.sweeps.export(sweep, tenant=planter.tenant, **planter.by_staff("archive_export")))
        planter.captured_task()
        planter.recoveries()
        planter.limits()
    for _ in range(3):
        saas.clock.advance("5m")
        run_duties(app, DutyKind.ALERTS)
