"""``job.state`` is read from the ledger."""

import asyncio
import dataclasses
import pickle
import sqlite3
from contextlib import closing

import pytest

from redrive import InvalidInput, Redrive
from redrive.errors import NotFound
from redrive.testing import Sandbox


@pytest.fixture
def app():
    app = Redrive(queues={"orders": {"kind": "rabbitmq", "url": "amqp://127.0.0.1/", "queue": "orders"}})
    app.handler("mail")(lambda ctx, payload: None)
    return app


def test_state_follows_the_job(app):
    task = app.task(name="typed")(lambda: None)
    with Sandbox(app) as sandbox:
        jobs = [app.enqueue("mail"), asyncio.run(app.enqueue_async("mail")), task.enqueue(), app.send("orders", {})]
        jobs.append(task.job(task.enqueue().id))
        assert {job.state for job in jobs} == {"waiting"}
        app.cancel(jobs[3].id, reason="not needed")
        sandbox.drain()
        assert [job.state for job in jobs] == ["delivered"] * 3 + ["cancelled", "delivered"]


def test_job_that_was_rolled_back_is_missing(app):
    with Sandbox(app), closing(sqlite3.connect(app.url.removeprefix("sqlite:///"))) as connection:
        connection.execute("BEGIN IMMEDIATE")
        job = app.enqueue("mail", connection=connection)
        connection.rollback()
        assert job.state == "missing"


def test_job_can_be_serialized_without_its_state(app):
    with Sandbox(app):
        job = app.enqueue("mail")
    assert dataclasses.asdict(job)["delivery_id"] == job.id
    with pytest.raises(InvalidInput):
        _ = pickle.loads(pickle.dumps(job)).state


def test_task_treats_the_job_of_another_task_or_named_tenant_as_missing(url):
    with Redrive(url, environment="test") as app:
        app.init()
        reset, export = app.task(name="reset")(lambda: "link"), app.task(name="export")(lambda: "file")
        done, pending = reset.using(tenant=7).enqueue(), reset.using(tenant=7, delay="1h").enqueue()
        app.run(burst=True)
        for other in (export, export.using(tenant=7), reset.using(tenant="acme"), reset.using(tenant="default")):
            assert other.job(done.id).state == "missing"
            with pytest.raises(NotFound):
                other.job(done.id).result(0)
            with pytest.raises(NotFound):
                asyncio.run(other.job(done.id).result_async(0))
            with pytest.raises(NotFound):
                other.job(pending.id).cancel()
        with pytest.raises(InvalidInput):
            reset.using(tenant=None).job(done.id)
        assert reset.job(done.id).result(0) == reset.using(tenant=7).job(done.id).result(0) == "link"
        assert reset.using(tenant="7").job(pending.id).cancel()
