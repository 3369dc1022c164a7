"""An application's annotations can use names that are defined later, or only for type checkers."""

import importlib
import sys
from decimal import Decimal

import pytest
from tests.support.lazy_annotations import each_header

from redrive import ConfigError, PayloadInvalid
from redrive.testing import Sandbox

PRELUDE = """
import functools
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, NamedTuple, TypedDict

import pydantic
import redrive

if TYPE_CHECKING:
    from collections.abc import Iterator
    from redrive import Context, DeadLetterView, JobSpec
    from shop.database import Session

app = redrive.Redrive()
calls = []
"""
TASKS = """
def with_session(function):
    @functools.wraps(function)
    def call(*args, **kwargs) -> Session:
        return function("session", *args, **kwargs)
    return call

@app.task
def required_context(ctx: Context, number: int) -> Session:
    calls.append((ctx.attempt, number))

@app.task
async def optional_context(ctx: Context | None, number: int):
    calls.append((ctx.attempt, number))

@app.task
@with_session
def injected(session: Session, number: int):
    calls.append((session, number))

@app.task
def undefined(session: Session): ...

@app.schedule("nightly", every="1d", payload={"lines": [{"price": "2"}]})
@app.task
def scheduled(ctx: Context, lines: list[Line]):
    calls.append(lines)

@dataclass
class Line:
    price: Decimal
"""
RECORDS = """
{decorator}
class Early({base}):
    line: Line

@app.task
def early(order: Early) -> Early:
    return order

@app.task
def late(order: Late | None = None) -> Late:
    return order

{decorator}
class Late({base}):
    line: Line

@dataclass
class Line:
    price: Decimal
"""
HANDLERS = """
class Plain: ...

def confirm(ctx: Context, payload: Session) -> bool: ...

@app.handler("function", unknown="confirm", confirm=confirm)
def function(ctx: Context, payload: Plain[int]) -> "Plain" | None:
    calls.append("function")

class Instance:
    def __call__(self, ctx: Context, payload: functools.Missing):
        calls.append("instance")

def fail(reason: Session, ctx: Context, payload):
    raise redrive.Permanent(reason)

app.handler("instance")(Instance())
app.handler("partial")(functools.partial(fail, "broken"))

@app.schedule("nightly", every="1d")
def nightly(ctx: Context, payload: Session):
    calls.append("schedule")

@app.hooks.around_enqueue
def around_enqueue(specs: list[JobSpec]) -> Iterator[None]:
    calls.append("around_enqueue")
    yield

@app.hooks.around_job
def around_job(ctx: Context, payload) -> Iterator[None]:
    calls.append("around_job")
    yield

@app.hooks.on_dead_letter
def on_dead_letter(letter: DeadLetterView):
    calls.append("on_dead_letter")

@app.hooks.on_worker_start
def on_worker_start() -> Session:
    calls.append("on_worker_start")
"""
pytestmark = each_header


@pytest.fixture
def load(header, tmp_path, monkeypatch):
    def import_application(source):
        (tmp_path / "lazy_shop.py").write_text(header + PRELUDE + source)
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("lazy_shop")

    yield import_application
    sys.modules.pop("lazy_shop", None)


def test_tasks_run_with_lazy_annotations(load):
    shop = load(TASKS)
    with Sandbox(shop.app) as box:
        for number, task in enumerate((shop.required_context, shop.optional_context, shop.injected)):
            task.enqueue(number)
            box.drain()
        box.run_for("25h")
        with pytest.raises(ConfigError, match="Session"):
            shop.undefined.enqueue(1)
    assert shop.calls[:4] == [(1, 0), (1, 1), ("session", 2), [shop.Line(Decimal(2))]]


@pytest.mark.parametrize("base", ["object", "NamedTuple", "pydantic.BaseModel", "TypedDict"])
def test_arguments_and_results_have_types_with_lazy_annotations(load, base):
    source = RECORDS.format(base=base, decorator="@dataclass" if base == "object" else "")
    shop = load(source)
    with Sandbox(shop.app):
        for task, record in ((shop.early, shop.Early), (shop.late, shop.Late)):
            assert task.enqueue({"line": {"price": "1.5"}}).result() == record(line=shop.Line(Decimal("1.5")))
            with pytest.raises(PayloadInvalid):
                task.enqueue({"line": {"price": "free"}})


def test_handlers_hooks_and_middleware_run_with_lazy_annotations(load):
    shop = load(HANDLERS)
    with Sandbox(shop.app) as box:
        for handler in ("function", "instance", "partial"):
            shop.app.enqueue(handler, {}, key=handler)
        box.run_for("25h", may_die=True)
    hooks = {"around_enqueue", "around_job", "on_dead_letter", "on_worker_start"}
    assert set(shop.calls) == {"function", "instance", "schedule", *hooks}
