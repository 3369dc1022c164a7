"""An oversized value is refused before it is converted, and a value that fits after conversion is accepted."""

import itertools
import sys
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Annotated, Any
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel, BeforeValidator, ConfigDict

from redrive import InvalidInput, JobSpec, PayloadInvalid, PayloadTooLarge, Redrive
from redrive.client import Client
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit, min_json_size
from redrive.domain.results import encode_checkpoint, encode_result

LIMIT = 2000


@dataclass
class Box:
    content: Any


class Order(BaseModel):
    model_config = ConfigDict(extra="ignore")

    id: int


def doubled(pair=lambda value: [value, value]):
    """Return 40 small objects whose JSON has a trillion values."""
    value = "x" * 2000
    for _ in range(40):
        value = pair(value)
    return value


@contextmanager
def at_most(calls):
    """Fail as soon as the block has made more than this many Python calls."""
    counter = itertools.count()

    def count(frame, event, argument):
        if event == "call" and next(counter) > calls:
            pytest.fail(f"more than {calls} calls")

    sys.setprofile(count)
    try:
        yield
    finally:
        sys.setprofile(None)


@pytest.fixture
def app(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", max_payload_bytes=LIMIT) as application:
        application.init()
        application.handler("job")(lambda context, payload: None)
        yield application


def task_of(app, annotation):
    def function(value: annotation) -> annotation:
        return value

    return app.task(name="typed")(function)


CALLS = {
    "enqueue": lambda app, value: app.enqueue("job", value),
    "enqueue_many": lambda app, value: app.enqueue_many([JobSpec("job", value)]),
    "sensitive": lambda app, value: app.enqueue("job", value, sensitive=True),
    "metadata": lambda app, value: app.enqueue("job", metadata={"value": value}),
    "publish": lambda app, value: app.publish("order.paid", [UUID(int=1), value], event_id=1),
    "checkpoint": lambda app, value: encode_checkpoint(value),
}


@pytest.mark.parametrize("call", CALLS)
def test_shared_references_are_not_expanded(app, call):
    with pytest.raises(PayloadTooLarge), at_most(20_000):
        CALLS[call](app, doubled())


@pytest.mark.slow
def test_batch_schedule_and_client_do_not_expand_shared_references(app):
    schedules, client = app.tenant_schedules, Client("http://127.0.0.1:1", token="unused")
    for call in (
        lambda: app.batch([JobSpec("job", doubled())]),
        lambda: schedules.set("nightly", "job", every="1d", payload={"value": doubled()}),
        lambda: client.enqueue("job", doubled()),
        lambda: client.publish("order.paid", doubled(), event_id=1),
    ):
        with pytest.raises(PayloadTooLarge), at_most(200_000):
            call()


@pytest.mark.parametrize(
    ("annotation", "make_value"),
    [
        (list[int], lambda: [0] * 100_000),
        (list[int], itertools.count),
        (list[int], lambda: range(10**12)),
        (list[str], lambda: ["x" * 1000] * 1000),
        (set[int], lambda: set(range(2000))),
        (Any, doubled),
        (Box, lambda: doubled(lambda value: Box([value, value]))),
        (Annotated[Any, BeforeValidator(lambda value: value)], doubled),
    ],
)
def test_task_refuses_an_argument_before_it_converts_it(app, annotation, make_value):
    task, value = task_of(app, annotation), make_value()
    if annotation is Any:
        task.spec([])  # builds the codec
    with pytest.raises(PayloadTooLarge), at_most(5000):
        task.spec(value)


def test_objects_in_an_event_count_together(app):
    app.publish("order.paid", Box(1), event_id=1)
    with pytest.raises(PayloadTooLarge), at_most(5000):
        app.publish("order.paid", [Box("x" * 1500)] * 900, event_id=2)


def test_json_text_is_measured_before_it_is_parsed(app):
    with pytest.raises(PayloadTooLarge):
        app.publish("order.paid", b"[" * (LIMIT + 1), event_id=1)


def test_oversized_result_is_omitted(app):
    returns = task_of(app, list[Any])._returns
    returns.dump([], SizeLimit(LIMIT))
    for dump in (None, returns.dump):
        with at_most(5000):
            assert "max_payload_bytes" in encode_result(doubled(), LIMIT, dump).omitted


def test_key_with_shared_references_is_refused(app):
    with pytest.raises(InvalidInput, match="key is limited"), at_most(5000):
        app.enqueue("job", key=doubled())


def test_cycle_is_invalid_rather_than_too_large(app):
    cycle = []
    cycle += [cycle, cycle]
    with pytest.raises(PayloadInvalid, match="nested deeper"):
        app.enqueue("job", cycle)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (list[int], [0] * ((LIMIT - len('{"value":[}')) // 2)),
        (list[float], [0.00001] * 330),
        (set[int], [1] * 10_000),
        (Order, {"id": 1, "notes": "x" * 2**21}),
        (Annotated[str, BeforeValidator(lambda text: text[:10])], "x" * 2**21),
    ],
    ids=["full", "floats", "duplicates", "ignored field", "validator"],
)
def test_argument_that_fits_after_conversion_is_accepted(app, annotation, value):
    assert task_of(app, annotation).enqueue(value).created


def test_middleware_can_replace_a_large_payload(app):
    @app.hooks.around_enqueue
    def offload(specs):
        specs[:] = [replace(spec, payload={"value": []}) for spec in specs]
        yield

    assert task_of(app, list[int]).enqueue([0] * 3000).created


JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=3),
    lambda members: st.lists(members, max_size=3) | st.dictionaries(st.text(max_size=2), members, max_size=3),
    max_leaves=8,
)


@pytest.mark.slow
@given(JSON_VALUES)
def test_estimate_never_exceeds_the_size(value):
    size = len(canonical_json(value))
    assert min_json_size(value, size) <= size
    assert canonical_json(value, SizeLimit(size))
    with pytest.raises(PayloadTooLarge):
        canonical_json(value, SizeLimit(size - 1))
