"""``job.state`` is read from the ledger."""

import asyncio
import dataclasses
import pickle
import sqlite3
from contextlib import closing

import pytest

from redrive import InvalidInput, Redrive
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
