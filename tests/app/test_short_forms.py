"""The calls that a new user tries first work in the library and the client."""

import asyncio
import dataclasses
import enum
import json
from collections import deque
from datetime import date, timedelta
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from uuid import UUID

import pytest
from pydantic import BaseModel, SecretStr
from tests.support.cli_rig import ok
from tests.support.console_rig import INVALID, console_rig

from redrive import ConfigError, Conflict, Event, InvalidInput, PayloadInvalid, Permanent, Policy, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.testing import Sandbox

ID = UUID(int=7)


class Colour(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Line:
    price: Decimal
    tags: set[str]


class Order(BaseModel):
    id: UUID
    lines: list[Line]


class Login(BaseModel):
    password: SecretStr


VALUES = [
    (UUID, ID),
    (Decimal, Decimal("1.50")),
    (date, date(2030, 1, 2)),
    (timedelta, timedelta(seconds=90)),
    (bytes, b"\xff\xfe"),
    (Colour, Colour.RED),
    (set[str], set("edcba")),
    (frozenset[UUID], frozenset({ID})),
    (deque[int], deque([2, 1])),
    (dict[int, Decimal], {1: Decimal(2)}),
    (dict[UUID, Colour], {ID: Colour.RED}),
    (Path, Path("a/b")),
    (IPv4Address, IPv4Address("127.0.0.1")),
    (Line, Line(Decimal(3), set("edcba"))),
    (Order, Order(id=ID, lines=[Line(Decimal(3), set("edcba"))])),
]


@pytest.fixture
def app(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as application:
        application.init()
        yield application


@pytest.fixture
def client(app):
    server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
    with Client(server.address, app.tokens.create("ada", Role.ADMIN)[0]) as api_client:
        yield api_client
    server.close()


@pytest.fixture
def publishers(app, client):
    return [
        app.publish,
        client.publish,
        lambda *args, **options: app.publish_many([Event(*args, **options)])[0],
        lambda *args, **options: asyncio.run(app.publish_async(*args, **options)),
    ]


def test_publish_encodes_values_as_tasks_do(app, publishers):
    expected = []
    for index, (annotation, value) in enumerate(VALUES):

        def function(value): ...

        function.__annotations__["value"] = annotation
        expected.append(app.task(name=f"task{index}")(function).spec(value).payload["value"])
    values = [value for _, value in VALUES]
    for index, publish in enumerate(publishers):
        for name, payload, stored in (("nested", values, expected), ("model", values[-1], expected[-1])):
            publish("order.paid", payload, event_id=(name, index))
            assert json.loads(app.operations._event_payload("default", (name, index))[1]) == stored


def test_publish_refuses_values_that_json_would_lose(publishers):
    for publish in publishers:
        for payload in ({1: "a", "1": "b"}, Login(password="hunter2"), [object()], [iter([1])], {(1, 2): 3}):
            with pytest.raises(PayloadInvalid):
                publish("order.paid", payload, event_id=1)


@pytest.mark.promise("identity-key-required")
def test_each_call_without_a_key_creates_new_work(app, client, publishers):
    app.handler("mail")(lambda context, payload: None)
    for call in (*publishers, app.enqueue, client.enqueue, lambda *args: asyncio.run(app.enqueue_async(*args))):
        first, second = call("mail", {}), call("mail", {})
        assert first.created
        assert second.created
        assert first.id != second.id


def test_job_can_be_cancelled_once(app):
    task = app.task(name="mail")(lambda: None)
    job = task.enqueue()
    assert job.cancel() is True
    assert app.operations.show(job.id).disposition == "cancelled"
    with pytest.raises(Conflict):
        task.job(job.id).cancel(reason="again")


def test_max_attempts_overrides_only_that_part_of_the_default_policy():
    app = Redrive(task_defaults={"policy": Policy(max_age="1h")})
    task = app.task(name="mail", max_attempts=3)(lambda: None)
    with Sandbox(app):
        assert app.operations.policy(task.enqueue().id) == JOBS.overlay(Policy(max_attempts=3, max_age="1h"))
    with pytest.raises(ConfigError):
        app.handler("other", max_attempts=0)


@pytest.mark.slow
@pytest.mark.parametrize("interface", ["app", "client"])
def test_dead_letters_are_listed_and_recovered(app, interface, request):
    backend, addresses = request.getfixturevalue(interface), {}
    task = app.task(name="mail", policy=Policy(max_attempts=2, base="1ms"))(lambda user: addresses[user])
    jobs = {tenant: task.using(tenant=tenant).enqueue("ada") for tenant in ("acme", "zenith")}
    app.run(until_idle=True)
    assert [letter.delivery for letter in backend.operations.dead_letters(DeadLetterFilter(tenant="acme")).items] == [
        jobs["acme"].id
    ]
    assert len(backend.operations.dead_letters(limit=1).items) == 1
    with pytest.raises(InvalidInput):
        backend.recover(reason="no filter")
    addresses["ada"] = "ada@example.com"
    backend.recover(handler="mail", tenant="acme", include_retryable=True, reason="fixed")
    app.run(until_idle=True)
    assert jobs["acme"].result(0) == "ada@example.com"
    assert [letter.delivery for letter in backend.operations.dead_letters().items] == [jobs["zenith"].id]


def test_recover_finds_a_destination_by_its_name(tmp_path):
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("crm")
        rig.publish()
        rig.work(INVALID)
        assert len(rig.app.operations.dead_letters(DeadLetterFilter(destination="crm")).items) == 1
        assert rig.app.recover(destination="crm", reason="fixed").replay is not None


@pytest.mark.parametrize("retention", [None, {"delivered": "30d"}])
def test_creating_a_ledger_reports_once_that_retention_is_off(tmp_path, retention):
    lines = []
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", retention=retention) as app:
        app.init(progress=lines.append)
        app.init(progress=lines.append)
        assert sum("retention" in line for line in lines) == (app.retention is None) == (retention is None)


@pytest.mark.slow
@pytest.mark.parametrize("is_stored", [True, False])
def test_permanent_failure_shows_its_reason_or_the_setting_that_stores_it(app, is_stored):
    @app.task(name="bill", store_error_message=is_stored)
    def bill():
        raise Permanent("account is frozen")

    job = bill.enqueue()
    app.run(burst=True)
    for subject in (("show", job.id), ("failures", app.failures.list().groups[0].id)):
        result = ok(*subject, "--ledger", app.url)
        assert ("frozen" in result.out) is is_stored
        assert ("store_error_message" in result.out + result.err) is not is_stored
