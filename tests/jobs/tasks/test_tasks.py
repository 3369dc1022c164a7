"""Typed tasks, from registration to the arguments that a worker restores."""

import asyncio
import enum
import functools
import io
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, ConfigDict, Field, SecretStr, field_validator
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from tests.jobs.tasks.recorder import recorder

from redrive import ConfigError, Conflict, Context, InvalidInput, PayloadInvalid, Redrive, ResultUnavailable, Retry
from redrive.testing import Sandbox

ID = UUID(int=7)


class Currency(enum.Enum):
    EUR = "eur"


@dataclass
class Line:
    price: Decimal


@dataclass
class DiscountedLine(Line):
    percent: int


class Order(BaseModel):
    model_config = ConfigDict(strict=True)
    order_id: UUID = Field(alias="orderId")
    lines: list[Line]
    note: str = ""

    @field_validator("note")
    @classmethod
    def reject_notes(cls, note: str) -> str:
        if note:
            raise ValueError(f"unexpected {note}")
        return note


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customer"
    id: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture
def app():
    return Redrive()


@pytest.fixture
def box(app, tmp_path):
    with Sandbox(app, ledger=f"sqlite:///{tmp_path}/shop.db") as box:
        yield box


@pytest.mark.slow
def test_task_arguments_are_deserialized_to_their_annotated_types(app, box):
    values = [ID, date(2026, 1, 2), datetime.now(UTC), timedelta(days=400), Decimal("0.10"), Currency.EUR, b"\xff\x00"]
    values += [Line(Decimal(1)), Order(orderId=ID, lines=[Line(Decimal("9.90"))]), 2**70]
    cases = [(type(value), value) for value in values]
    cases += [(dict[UUID, set[int]], {ID: {1, 2}}), (tuple[int, UUID], (1, ID)), (Any, {"a": [1, None]})]
    received = []
    for annotation, value in cases:
        task, task_values = recorder(app, annotation)
        task.enqueue(value)
        received.append(task_values)
    box.drain()
    assert [(type(value), value) for (value,) in received] == [(type(value), value) for _, value in cases]


@pytest.mark.parametrize(
    ("annotation", "value", "stored"),
    [
        (UUID, str(ID), str(ID)),
        (Any, {"pair": (1, 2)}, {"pair": [1, 2]}),
        (dict[int, set[str]], {1: set("hgfedcba")}, {"1": list("abcdefgh")}),
        (datetime, datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Oslo")), "2026-10-25T02:30:00+01:00"),
    ],
)
def test_task_arguments_are_serialized_to_the_expected_json(app, annotation, value, stored):
    assert recorder(app, annotation)[0].spec(value).payload == {"value": stored}


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (UUID, "hunter2", "value:"),
        (Annotated[int, Field(gt=0)], 0, "value:"),
        (list[Line], [Line("hunter2")], "value.0.price:"),
        (list[Line], [DiscountedLine(Decimal(1), 5)], "value.0:"),
        (dict[str, int], {"hunter2@example.org": "x"}, "value.*:"),
        (Any, SecretStr("hunter2"), "value:"),
        (float | None, float("nan"), "value:"),
        (Any, {"currency": Currency.EUR}, "value.currency:"),
        (Any, {1: "hunter2", "1": "hunter2"}, "value:"),
        (Any, object(), "value:"),
        (Any, [Customer(id=1)], "ORM"),
        (int, Customer(id=1), "ORM"),
    ],
)
def test_argument_that_cannot_round_trip_is_rejected_without_leaking_its_value(app, annotation, value, expected):
    with pytest.raises(PayloadInvalid) as caught:
        recorder(app, annotation)[0].enqueue(value)
    assert expected in str(caught.value)
    assert "hunter2" not in str(caught.value)


def test_iterator_argument_is_stored_whole_or_rejected(app):
    for annotation in (list[str], list[int] | list[str]):
        assert recorder(app, annotation)[0].spec(iter("ab")).payload == {"value": ["a", "b"]}
    for annotation, value in [
        (list[int], map({"a": 1, "c": 3}.get, "abc")),
        (dict[str, set[int]], {"viewers": (user for user in (1, None))}),
        (dict, {"file": io.StringIO("text")}),
    ]:
        with pytest.raises(PayloadInvalid):
            recorder(app, annotation)[0].spec(value)


def test_invalid_iterator_in_a_result_is_not_stored_as_an_empty_list(app, box):
    @app.task
    def list_viewers() -> dict[str, list[int]]:
        return {"viewers": iter([1, None])}

    job = list_viewers.enqueue()
    box.drain()
    with pytest.raises(ResultUnavailable):
        job.result()


def test_task_accepts_positional_keyword_and_variadic_parameters(app, box):
    calls = {}

    @app.task
    async def call(a, /, b: int = 2, *rest: UUID, key: str = None, **extra: Decimal):  # noqa: RUF013
        calls[a] = (b, rest, key, extra)

    call.enqueue(1, key=None)
    asyncio.run(call.enqueue_async(2, 3, ID, key="k", rest=Decimal(1), self=Decimal(2)))
    for args, kwargs in [((), {}), ((1,), {"a": 1})]:
        with pytest.raises(TypeError, match="'a'"):
            call.enqueue(*args, **kwargs)
    box.drain()
    assert calls == {1: (2, (), None, {}), 2: (3, (ID,), "k", {"rest": Decimal(1), "self": Decimal(2)})}


@pytest.mark.slow
def test_each_enqueue_creates_a_new_job_unless_it_has_an_idempotency_key(app, box):
    task, received = recorder(app, int)
    keyed = task.using(key=ID).using(delay="5m")
    assert [variant.enqueue(1).created for variant in (task, task, keyed, keyed)] == [True, True, True, False]
    with pytest.raises(Conflict):
        keyed.enqueue(2)
    with pytest.raises(InvalidInput):
        task.using(key=None).enqueue(1)
    app.enqueue_many(task.spec(number) for number in (2, 2))
    box.drain()
    assert sorted(received) == [1, 1, 1, 2, 2]


def test_a_task_is_enqueued_in_the_callers_transaction(app, box, tmp_path):
    task, _ = recorder(app, int)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        for number, end in enumerate([connection.rollback, connection.commit]):
            connection.execute("BEGIN IMMEDIATE")
            task.using(connection=connection).enqueue(number)
            end()
        with pytest.raises(InvalidInput):
            task.using(connection=connection).spec(1)
    assert [work.payload for work in box.deliveries()] == [{"value": 1}]


@pytest.mark.slow
def test_stored_arguments_that_no_longer_validate_are_dead_lettered_with_the_field(app, box):
    task, received = recorder(app, Order)
    order = {"order_id": str(ID), "lines": []}
    payloads = {
        "value.lines.0.price:": {"value": order | {"lines": [{"price": "hunter2"}]}},
        "value.note:": {"value": order | {"note": "hunter2"}},
        "value:": {},
        "removed:": {"value": order, "removed": "hunter2"},
        "due:": {"value": order, "due": "2026-01-02"},
        "JSON object": ["hunter2"],
    }
    jobs = {field: app.enqueue(task.name, payload, key=field) for field, payload in payloads.items()}
    box.drain(may_die=True)
    assert received == []
    assert [(letter.category, letter.attempts) for letter in box.dead_letters()] == [("payload_invalid", 1)] * len(jobs)
    for field, job in jobs.items():
        history = repr(app.operations.timeline(job.delivery_id))
        assert history.count(field) > 1  # once as the key
        assert "hunter2" not in history


@pytest.mark.slow
def test_task_called_directly_receives_no_context(app, box):
    results = []

    @app.task
    def inner(ctx: Context | None, number: int):
        return ctx and ctx.attempt, number

    @app.task(timeout="30s")
    def outer(ctx: Context, number: int):
        if ctx.attempt == 1:
            raise Retry
        results.append(inner(number))

    assert inner(1) == (None, 1)
    with pytest.raises(InvalidInput):
        outer(1)
    outer.enqueue(5)
    box.drain()
    assert results == [(None, 5)]
    assert len(box.deliveries()) == 1


def test_a_decorated_function_keeps_its_signature(app):
    @app.task
    @functools.cache
    def double(number: int):
        return number * 2

    assert (double(2), double.__name__, double.spec("3").payload) == (4, "double", {"number": 3})


def test_forward_references_are_resolved_on_first_use(app, monkeypatch):
    task, _ = recorder(app, "list[Later]")
    with pytest.raises(ConfigError, match="Later"):
        task.spec([])
    monkeypatch.setitem(recorder.__globals__, "Later", Line)
    assert task.spec([Line(Decimal(1))]).payload == {"value": [{"price": "1"}]}


def test_unsupported_callables_and_duplicate_task_names_are_rejected_at_registration(app):
    def generator():
        yield

    def method(self, number): ...
    def late_context(number: int, ctx: Context): ...
    def model(customer: Customer): ...
    def unsupported(peer: socket.socket): ...

    for function in (generator, method, late_context, model, unsupported, lambda: None, "name", Line):
        with pytest.raises(ConfigError):
            app.task(function)
    assert not app._handlers
    app.task(name="taken")(lambda: 1)
    with pytest.raises(ConfigError):
        app.task(name="taken")(lambda: 2)


def test_celery_style_calls_raise_errors_that_name_the_replacement(app):
    task, _ = recorder(app, int)
    with pytest.raises(AttributeError, match=r"\.enqueue"):
        task.delay(1)
    with pytest.raises(TypeError, match="delay="):
        task.using(countdown=1)
    with pytest.raises(TypeError, match="Context"):
        app.task(bind=True)


@pytest.mark.slow
@pytest.mark.full_except("script")
@pytest.mark.parametrize("command", [["shop/mail.py"], ["-m", "shop.mail"]], ids=["script", "module"])
def test_task_defined_in_a_main_script_is_named_after_its_importable_module(tmp_path, command):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").write_text("import redrive\napp = redrive.Redrive()")
    (tmp_path / "shop/mail.py").write_text(
        "from shop import app\n@app.task\ndef send(): ...\nprint(send.name)\nimport shop.mail"
    )
    output = subprocess.check_output([sys.executable, *command], cwd=tmp_path, env={"PYTHONPATH": "."}, text=True)
    assert output.split() == ["shop.mail.send"] * 2
