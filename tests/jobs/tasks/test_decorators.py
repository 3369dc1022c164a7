"""Decorators below ``@app.task`` that supply arguments."""

import functools
import io
from typing import TYPE_CHECKING
from uuid import UUID

import pytest

from redrive import ConfigError, Context, PayloadInvalid, Redrive
from redrive.testing import Sandbox

if TYPE_CHECKING:
    from sqlalchemy.orm import Session

ID = UUID(int=7)
SESSION = io.StringIO()


def as_first(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(SESSION, *args, **kwargs))


def as_keyword(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        kwargs["session"] = SESSION
        return function(*args, **kwargs)

    return wrapper


def with_own_signature(function):
    @functools.wraps(function)
    def wrapper(user_id, notify=False):
        return function(SESSION, user_id, notify)

    return wrapper


def forwarding(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


def describe(session, user, notify):
    return [session is SESSION, user == ID, notify]


def first(session, user, notify=False):
    return describe(session, user, notify)


def first_annotated(session: io.StringIO, user: UUID, notify: bool = False):
    return describe(session, user, notify)


def first_not_imported(session: Session, user: UUID, notify: bool = False):
    return describe(session, user, notify)


def last(user: UUID, session, notify=False):
    return describe(session, user, notify)


def optional(ctx: Context, user: UUID, session=None, notify=False):
    return describe(session, user, notify)


async def keyword_only(user: UUID, notify=False, *, session):
    return describe(session, user, notify)


@pytest.mark.slow
@pytest.mark.promise("task-injected-arguments")
def test_enqueue_does_not_demand_an_argument_that_a_decorator_supplies():
    app = Redrive()
    functions = [*map(as_first, (first, first_annotated, first_not_imported)), forwarding(as_first(first))]
    functions += [*map(as_keyword, (last, optional, keyword_only)), with_own_signature(first_annotated)]
    tasks = [app.task(name=f"task-{number}")(function) for number, function in enumerate(functions)]
    with Sandbox(app) as box:
        calls = [(task.enqueue(ID), task.enqueue(ID, notify=True), task.enqueue(user=ID)) for task in tasks]
        positional = [task.enqueue(ID, True) for task in tasks[:4]]
        box.drain()
        for jobs in calls:
            assert [job.result() for job in jobs] == [[True, True, False], [True, True, True], [True, True, False]]
        assert [job.result() for job in positional] == [[True, True, True]] * 4


def test_other_arguments_are_still_validated_if_the_injected_one_is_annotated():
    task = Redrive().task(as_first(first_annotated))
    assert task.spec(str(ID)).payload == {"user": str(ID)}
    with pytest.raises(TypeError, match="'user'"):
        task.spec()
    with pytest.raises(PayloadInvalid):
        task.spec("nonsense")
    with pytest.raises(PayloadInvalid):
        task._arguments.load({})


class Span:
    def __init__(self, trace):
        self.trace = trace


def restoring_span(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **{**kwargs, "span": Span(**kwargs.get("span", {"trace": None}))})

    return wrapper


@pytest.mark.slow
def test_decorator_converts_an_argument_whose_type_cannot_be_stored():
    app = Redrive()

    @app.task
    @restoring_span
    def notify(user: int, span: Span, copies: int = 1):
        return [user, span.trace == ID, copies]

    with Sandbox(app) as box:
        jobs = [notify.enqueue(7, span={"trace": ID}, copies=2), notify.enqueue(7)]
        box.drain()
        assert [job.result() for job in jobs] == [[7, True, 2], [7, False, 1]]
    with pytest.raises(PayloadInvalid, match="span"):
        notify.spec(7, span=Span(ID))


def test_unknown_keyword_is_rejected():
    with pytest.raises(TypeError, match="'usr'"):
        Redrive().task(as_first(first)).spec(ID, ID, usr=ID)


def test_schedule_does_not_demand_an_injected_argument():
    app = Redrive()
    app.schedule("nightly", every="1d", payload={"user": 1})(app.task(as_first(first)))
    with Sandbox(app) as box:
        app.schedules.run("nightly")
        box.drain()
        box.assert_enqueued(f"{__name__}.first", disposition="delivered", times=1)


def test_decorator_that_only_forwards_its_arguments_keeps_every_check():
    with pytest.raises(TypeError, match="'user'"):
        Redrive().task(forwarding(first)).spec(1)
    with pytest.raises(ConfigError):
        Redrive().task(forwarding(first_annotated))
