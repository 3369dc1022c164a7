"""Work that a job creates without a tenant belongs to that job's tenant."""

import asyncio
import copy
import importlib
import sqlite3
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from redrive import DestinationSettings, Event, InvalidInput, JobSpec, Permanent, Redrive
from redrive.domain.job_options import NO_OPTIONS
from redrive.jobs.producer.job_spec import prepare_job
from redrive.jobs.producer.large_batch import LARGE_BATCH
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.testing import Sandbox

CHILD = JobSpec("child")
QUEUES = {"orders": {"kind": "rabbitmq", "url": "amqp://127.0.0.1/", "queue": "orders"}}


@pytest.fixture
def app():
    app = Redrive(queues=QUEUES)
    app.task(name="child")(lambda: None)
    return app


@pytest.fixture
def sandbox(app):
    with Sandbox(app) as sandbox:
        yield sandbox


def run_parent(sandbox, action, tenant="acme"):
    """Run a function in a job, and return the tenants of the other deliveries."""
    sandbox.app.handler("parent")(lambda ctx, payload: action() and None)
    sandbox.app.enqueue("parent", tenant=tenant)
    sandbox.drain()
    return child_tenants(sandbox)


def child_tenants(sandbox):
    return [delivery.view.tenant for delivery in sandbox.deliveries() if delivery.view.handler != "parent"]


def enqueue_in_transaction(app, **options):
    with closing(sqlite3.connect(app.url.removeprefix("sqlite:///"))) as connection, connection:
        connection.execute("BEGIN IMMEDIATE")
        app.enqueue("child", connection=connection, **options)


CALLS = {
    "enqueue": lambda app, **options: app.enqueue("child", **options),
    "task": lambda app, **options: app.task(name="typed")(lambda: None).using(delay="1h", **options).enqueue(),
    "many": lambda app, **options: app.enqueue_many([JobSpec("child", **options)]),
    "copy": lambda app, **options: app.enqueue_many([copy.deepcopy(JobSpec("child", **options))]),
    "async": lambda app, **options: asyncio.run(app.enqueue_async("child", **options)),
    "transaction": enqueue_in_transaction,
    "batch": lambda app, **options: app.batch([CHILD], on_success=CHILD, **options),
    "batch_member": lambda app, **options: app.batch([JobSpec("child", **options), CHILD], on_complete=CHILD),
    "batch_async": lambda app, **options: asyncio.run(app.batch_async([], on_success=CHILD, **options)),
    "send": lambda app, **options: app.send("orders", {}, sequence="a", **options),
    "send_async": lambda app, **options: asyncio.run(app.send_async("orders", {}, **options)),
}


@pytest.mark.parametrize("call", CALLS)
def test_child_inherits_only_an_omitted_tenant(app, sandbox, call):
    cases = [({}, "acme")]
    cases += [({"tenant": tenant}, tenant) for tenant in ("default", "globex")]
    app.handler("parent")(lambda ctx, options: CALLS[call](app, **options) and None)
    for options, expected in cases:
        app._handlers.pop("typed", None)
        earlier_count = len(child_tenants(sandbox))
        app.enqueue("parent", options, tenant="acme")
        sandbox.drain()
        assert set(child_tenants(sandbox)[earlier_count:]) == {expected}


def test_async_job_passes_its_tenant_to_a_large_enqueue_but_not_to_later_callers(app, sandbox):
    @app.task(name="parent")
    async def parent():
        await asyncio.to_thread(app.enqueue_many, [replace(CHILD, delay="1h")] * LARGE_BATCH)

    parent.using(tenant="acme").enqueue()
    sandbox.drain()
    app.enqueue("child")
    assert child_tenants(sandbox) == ["acme"] * LARGE_BATCH + ["default"]


def test_keys_and_locks_apply_in_the_inherited_tenant(app, sandbox):
    app.enqueue("child", key=1, tenant="acme")
    assert run_parent(sandbox, lambda: [app.enqueue("child", key=key, lock="a") for key in (1, 2)]) == ["acme"] * 2


def test_added_member_gets_the_batchs_tenant(app, sandbox):
    batch = app.batch([replace(CHILD, delay="1h")])
    assert run_parent(sandbox, lambda: batch.add([CHILD])) == ["default"] * 2


def test_batch_with_an_inherited_tenant_refuses_an_explicit_default(app, sandbox):
    def create_batches():
        assert app.batch([]).tenant == "acme"
        with pytest.raises(InvalidInput):
            app.batch([CHILD, replace(CHILD, tenant="default")])

    assert run_parent(sandbox, create_batches) == []


PUBLISHES = {
    "publish": lambda app, **options: app.publish("order.paid", {}, **options),
    "many": lambda app, **options: app.publish_many([Event("order.paid", {}, **options)]),
    "async": lambda app, **options: asyncio.run(app.publish_async("order.paid", {}, **options)),
}


@pytest.mark.parametrize("call", PUBLISHES)
def test_tenants_job_must_name_the_tenant_of_an_event(app, sandbox, call):
    for tenant in ("default", "acme"):
        sandbox.inbox("order.paid", tenant=tenant)

    def publish():
        with pytest.raises(InvalidInput) as raised:
            PUBLISHES[call](app)
        assert raised.value.param == "tenant"
        for tenant in ("acme", "default"):
            PUBLISHES[call](app, tenant=tenant)

    assert sorted(run_parent(sandbox, publish)) == ["acme", "default"]


def test_job_without_a_tenant_publishes_without_one(app, sandbox):
    sandbox.inbox("order.paid")
    assert run_parent(sandbox, lambda: app.publish("order.paid", {}), tenant="default") == ["default"]


def test_middleware_can_name_a_tenant_where_the_caller_omitted_it(app, sandbox):
    @app.hooks.around_enqueue
    def select_tenant(specs):
        specs[:] = [replace(spec, tenant="globex") if spec.tenant == "default" else spec for spec in specs]
        yield

    assert run_parent(sandbox, lambda: (app.enqueue("child"), app.batch([CHILD]))) == ["globex"] * 2


def test_alerts_tenant_is_not_inherited(sandbox):
    assert run_parent(sandbox, lambda: sandbox.app.enqueue("child"), tenant="redrive.alerts") == ["default"]


@pytest.mark.parametrize(("tenant", "swept_tenant"), [("redrive.swept/7", None), ("tenant-0123456789ab", "7")])
def test_sweeps_job_for_an_ambiguous_tenant_must_name_its_childs(app, sandbox, tenant, swept_tenant):
    @app.handler("parent")
    def parent(ctx, payload):
        with pytest.raises(InvalidInput):
            app.enqueue("child")
        app.enqueue("child", tenant="acme")

    job = prepare_job(JobSpec("parent", tenant=tenant), app._handlers["parent"], False, 100, sandbox.clock)
    app._accept([job._replace(options=NO_OPTIONS._replace(swept_tenant=swept_tenant)) if swept_tenant else job])
    sandbox.drain()
    assert child_tenants(sandbox) == ["acme"]


@pytest.mark.parametrize("uses_flask", [False, True])
def test_job_middleware_and_dead_letter_hooks_inherit_the_jobs_tenant(app, uses_flask):
    if uses_flask:
        from flask import Flask

        from redrive.contrib.flask import FlaskRedrive

        FlaskRedrive(app, bind=False).init_app(Flask(__name__))

    @app.task(name="parent")
    def parent():
        raise Permanent("declined")

    @app.hooks.around_job
    def follow_up(ctx, payload):
        if ctx.scope == "parent":
            app.enqueue("child")
        yield

    @app.hooks.on_dead_letter
    async def report(letter):
        await app.enqueue_async("child")

    app.hooks.on_dead_letter(lambda letter: app.enqueue("child"))
    with Sandbox(app) as sandbox:
        for tenant in ("acme", "default", "globex"):
            parent.using(tenant=tenant, scope="parent").enqueue()
        sandbox.drain(may_die=True)
        assert sorted(child_tenants(sandbox)) == ["acme"] * 3 + ["default"] * 3 + ["globex"] * 3


SHOP = """
from redrive import Redrive
app = Redrive("sqlite:///shop.db")
app.handler("child")(lambda ctx, payload: None)
app.handler("parent", isolate=True)(lambda ctx, payload: app.enqueue("child") and None)
"""


@pytest.mark.slow
def test_isolated_job_passes_on_its_tenant(tmp_path, monkeypatch, request):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    request.addfinalizer(lambda: sys.modules.pop("family_shop", None))
    Path("family_shop.py").write_text(SHOP)
    with importlib.import_module("family_shop").app as app:
        app.init()
        app.enqueue("parent", tenant="acme")
        app.run(until_idle=True)
        (child,) = app.operations.search(DeliveryFilter(handler="child")).items
    assert child.tenant == "acme"


SCHEDULE_CALLS = {
    "set": {"handler": "child", "every": "1h"},
    "run": {},
    "pause": {"reason": "unused"},
    "resume": {},
    "delete": {},
}


@pytest.mark.parametrize("method", SCHEDULE_CALLS)
def test_tenants_job_cannot_change_a_schedule_without_naming_the_tenant(app, sandbox, method):
    original = app.tenant_schedules.set("digest", "child", every="1d")

    def change():
        with pytest.raises(InvalidInput) as raised:
            getattr(app.tenant_schedules, method)("digest", **SCHEDULE_CALLS[method])
        return raised.value.param

    params = []
    run_parent(sandbox, lambda: params.append(change()))
    assert (params, app.tenant_schedules.get("digest")) == (["tenant"], original)


@pytest.mark.parametrize("tenant", ["acme", "default"])
def test_tenants_job_can_set_a_schedule_with_a_tenant(app, sandbox, tenant):
    run_parent(sandbox, lambda: app.tenant_schedules.set("digest", "child", every="1d", tenant=tenant))
    assert [view.tenant for view in app.tenant_schedules.list().items] == [tenant]


@pytest.mark.parametrize("selector", ["key", "lock"])
def test_tenants_job_cannot_cancel_other_tenants_jobs_by_omitting_the_tenant(app, sandbox, selector):
    jobs = [app.enqueue("child", key="a", lock="a", tenant=tenant, delay="1h") for tenant in ("acme", "globex")]

    def cancel():
        with pytest.raises(InvalidInput):
            app.cancel(reason="paid", **{selector: "a"})
        app.cancel(reason="paid", tenant="acme", **{selector: "a"})

    run_parent(sandbox, cancel)
    assert [job.state for job in jobs] == ["cancelled", "delivered"]


def test_tenants_job_must_name_the_tenant_of_a_new_destination(app, sandbox):
    settings = DestinationSettings(sandbox.inbox().url, ["order.*"], allow_http=True)

    def add():
        with pytest.raises(InvalidInput):
            app.destinations.add("customer", settings)
        app.destinations.add("customer", settings, tenant="acme")

    run_parent(sandbox, add)
    assert [found.tenant for found in app.destinations.list() if found.name == "customer"] == ["acme"]
