"""An application with several tenants, for tests of the erasure engine."""

import pytest

from redrive import AddressPolicy, DestinationSettings, JobSpec, Permanent, Redrive, WorkerSettings
from redrive.domain.actor import Actor, Role
from redrive.operations.erasure.engine import TenantEraser
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock

_LIST_TABLES = {
    "sqlite": "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'sqlite_*'",
    "postgres": "SELECT tablename FROM pg_tables WHERE schemaname = 'redrive'",
}


class ErasureRig:
    """The handler ``job`` fails for the payload ``fail`` until ``is_fixed`` is set. ``ran`` lists its successes."""

    def __init__(self, url):
        self.clock, self.ran, self.is_fixed = Clock(), [], False
        self.app = Redrive(url, clock=self.clock, worker=WorkerSettings(slots=4, solo_children=0))
        self.app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [443])
        self.app.init()
        self.eraser = TenantEraser(self.app.ledger)

        @self.app.handler("job", store_result=True)
        async def job(context, payload):
            if payload == "fail" and not self.is_fixed:
                raise Permanent("broken")
            self.ran.append(context.tenant)
            return f"{context.tenant}-private"

    def start(self, tenant="acme"):
        return self.eraser.start(tenant, actor="ann", reason="account closed")

    def erase(self, tenant="acme"):
        self.start(tenant)
        return self.eraser.run(tenant)

    def populate(self, *tenants):
        """Give each tenant a little of everything, with the text ``TENANT-private``, and pause it."""
        app = self.app
        dead = {tenant: app.enqueue("job", "fail", key=1, tenant=tenant).delivery_id for tenant in tenants}
        for tenant in tenants:
            app.enqueue("job", key=2, tenant=tenant, destination=f"{tenant}-private")
        app.run(burst=True)
        for tenant in tenants:
            text = f"{tenant}-private"
            app.plans.create(Selection(deliveries=(dead[tenant],)), reason=text, start=True, attended=True)
            app.publish("order.paid", [text], event_id=f"{text}-unsubscribed", tenant=tenant)
            app.destinations.add(text, DestinationSettings(f"https://127.0.0.1/{text}"), tenant=tenant, actor=text)
            app.publish("order.paid", [text], event_id=text, tenant=tenant)
            members = [JobSpec("job", text, key, tenant, sequence=text) for key in "abc"]
            app.batch(members, key=text, tenant=tenant, on_complete=JobSpec("job", text, "callback", tenant))
            app.tenant_schedules.set(text, tenant=tenant, handler="job", every="1h")
            app.tokens.revoke(app.tokens.create(text, Role.OPERATOR, tenants=[tenant])[1].id)
            app.tokens.revoke_sessions(user=text)
            app.audit._refuse(Actor(text, Role.OPERATOR, "api", frozenset({tenant})), "list tokens", "not an admin")
            app.pause(tenant=tenant, as_is=True, reason=text)

    def dump(self):
        """Return the rows of each table as text."""

        def read(tx):
            prefix = "{schema}." if tx.dialect == "postgres" else ""
            tables = [name for (name,) in tx.rows(_LIST_TABLES[tx.dialect])]
            return {name: sorted(map(repr, tx.rows(f"SELECT * FROM {prefix}{name}"))) for name in tables}

        return self.app.ledger.read_sync(read)

    def rows_with(self, text):
        return [(table, row) for table, rows in sorted(self.dump().items()) for row in rows if text in row]


@pytest.fixture
def rig(url):
    rig = ErasureRig(url)
    with rig.app:
        yield rig
