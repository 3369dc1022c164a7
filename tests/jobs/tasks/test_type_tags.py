"""Values whose type no annotation names."""

import json
from collections import UserString, defaultdict
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from django.utils.functional import lazystr
from pydantic import BaseModel, ConfigDict, Field, TypeAdapter
from tests.jobs.tasks.recorder import recorder

from redrive import Conflict, PayloadInvalid, Redrive
from redrive.domain.payload import canonical_json
from redrive.testing import Sandbox

ID = UUID(int=7)
SCALARS = [ID, datetime(2026, 1, 2, 3, 4, 5, 6, UTC), date(2026, 1, 2), time(3, 4), Decimal("0.10"), b"\xff\x00?", b""]


@dataclass(frozen=True)
class Overrides:
    title: str
    fields: dict | None


class Envelope(BaseModel):
    model_config = ConfigDict(frozen=True, extra="allow")
    data: dict[str, Any]


class Patch(BaseModel):
    model_config = ConfigDict(frozen=True)
    name: str | None = None
    note: Any = None
    owner: UUID = Field(default_factory=uuid4)
    children: list[Patch] = Field(default_factory=list)


class Pair(NamedTuple):
    name: str
    value: Any


class LazyString(UserString):
    """Stands in for Flask-Babel's class, which also equals its text without being a ``str``."""


def round_trip(annotation, value):
    task, _ = recorder(Redrive(), annotation)
    (restored,), _ = task._arguments.load(json.loads(canonical_json(task.spec(value).payload)))
    return restored


@pytest.mark.promise("task-untyped-values")
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        *((Any, value) for value in SCALARS),
        (Any, datetime(2026, 1, 2)),  # noqa: DTZ001
        (dict, {"rows": [{"values": SCALARS}], "text": str(ID)}),
        (dict, {-1: "a", 10: {2: ID}, "3": Decimal(3), ID: None, date(2026, 1, 2): 1, b"k": 1}),
        (dict[int, Any], {1: ID}),
        (list, [1, ID]),
        (tuple, (1, ID)),
        (str | Decimal, Decimal(1)),
        (Pair, Pair("a", ID)),
        (list[Overrides], [Overrides("a", {1: date(2026, 1, 2)})]),
        (Envelope, Envelope(data={"id": ID, "raw": b"text"}, extra=Decimal(1))),
    ],
)
def test_value_is_restored_with_its_type(annotation, value):
    restored = round_trip(annotation, value)
    assert (type(restored), restored) == (type(value), value)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Patch, Patch()),
        (Patch, Patch(name=None)),
        (Patch, Patch(note=ID)),
        (Patch | None, Patch(children=[Patch(name="a")])),
        (list[Patch], [Patch(name="a"), Patch(note=None)]),
        (dict[int, Patch], {2: Patch(name="a"), 1: Patch(owner=ID)}),
    ],
)
def test_partial_update_keeps_its_unset_fields_and_their_values(annotation, value):
    restored, dump = round_trip(annotation, value), TypeAdapter(annotation).dump_python
    assert dump(restored, exclude_unset=True) == dump(value, exclude_unset=True)
    assert dump(restored) == dump(value)


@pytest.mark.parametrize("options", [{}, {"sequence": "edits"}, {"if_pending": "keep"}])
def test_omitted_field_conflicts_with_its_default_in_either_order(url, options):
    with Redrive(url) as app:
        app.init()
        task, _ = recorder(app, dict[int, Patch])
        complete, partial = Patch(name="a", note=ID, owner=ID, children=[]), Patch(name="a", note=ID, owner=ID)
        for key, (first, second) in enumerate([(complete, partial), (partial, complete)]):
            call = task.using(key=key, **options)
            assert call.enqueue({1: first}).id == call.enqueue({1: first}).id
            with pytest.raises(Conflict):
                call.enqueue({1: second})
            with pytest.raises(Conflict):
                app.batch([call.spec({1: second})])


def test_batch_digest_ignores_unset_fields_as_earlier_releases_did(url):
    with Redrive(url) as app:
        app.init()
        task, _ = recorder(app, dict[int, Patch])
        first = app.batch([task.spec({1: Patch(name="a", note=ID, owner=ID, children=[])})], key="edits")
        assert app.batch([task.spec({1: Patch(name="a", note=ID, owner=ID)})], key="edits").id == first.id


def test_dictionary_for_a_model_sets_only_its_own_fields():
    assert round_trip(Patch, {"name": "a"}).model_fields_set == {"name"}


def test_model_with_every_field_set_has_no_tags():
    task, _ = recorder(Redrive(), Patch)
    assert task.spec(Patch(name="a", note=1, owner=ID, children=[])).payload.keys() == {"value"}


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_model_with_a_deprecated_field_is_restored():
    class Profile(BaseModel):
        name: str
        nickname: str = Field("", deprecated=True)

    assert round_trip(Profile, Profile(name="a")).model_fields_set == {"name"}


def test_ambiguous_local_time_keeps_its_instant():
    moment = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Oslo"))
    assert round_trip(Any, moment).timestamp() == moment.timestamp()


def test_arguments_of_the_caller_are_not_modified():
    fields = defaultdict(list, {1: [ID]})
    round_trip(Overrides, Overrides("a", fields))
    assert fields == {1: [ID]}


@pytest.mark.parametrize(
    ("annotation", "build"),
    [
        (Any, lambda text: text),
        (str, lambda text: text),
        (dict, lambda text: {"subject": [text]}),
        (dict[str, list[str]], lambda text: {text: [text]}),
        (Overrides, lambda text: Overrides(text, {1: text})),
    ],
)
@pytest.mark.parametrize("lazy", [lazystr, LazyString], ids=["django", "flask"])
def test_lazy_string_arrives_as_a_string(annotation, build, lazy):
    assert repr(round_trip(annotation, build(lazy("Welcome")))) == repr(build("Welcome"))


def test_error_names_the_member_of_args_that_cannot_be_stored():
    task = Redrive().task(name="send")(lambda *args: None)
    assert task.spec(LazyString("Welcome")).payload == {"*": ["Welcome"]}
    with pytest.raises(PayloadInvalid, match=r"args\.2\.body: .*object"):
        task.spec(LazyString("Welcome"), b"\xff", {"body": object()})
    (cycle := []).append(cycle)
    with pytest.raises(PayloadInvalid):
        task.spec(cycle)


@pytest.mark.parametrize("data", [{"**": ["types", {"a": "uuid"}], "a": str(ID)}, ["types", {}], {"__type__": "uuid"}])
def test_data_that_resembles_a_tag_is_stored_and_restored_unchanged(data):
    assert recorder(Redrive(), Any)[0].spec(data).payload == {"value": data}
    assert round_trip(Any, data) == data
    assert round_trip(Any, [data, ID]) == [data, ID]


@pytest.mark.slow
def test_tags_are_stored_beside_plain_json_and_survive_a_worker():
    app = Redrive()
    calls = []

    @app.task
    def call(first, *args, **kwargs):
        calls.append((first, args, kwargs))

    assert call.spec({1: ID}, 2, b"a", price=Decimal(1)).payload == {
        "first": {"1": str(ID)},
        "*": [2, "YQ=="],
        "price": "1",
        "**": ["types", {"first": {"1": ["int", "uuid"]}, "*": {"1": "bytes"}, "price": "decimal"}],
    }
    with pytest.raises(TypeError):
        call.spec(str(ID), **{"**": ["types", {"first": "uuid"}]})
    with Sandbox(app) as box:
        keyed = call.using(key=1)
        assert [keyed.enqueue(value, price=ID).created for value in ({1: ID, 2: 2}, {2: 2, 1: ID})] == [True, False]
        box.assert_enqueued(call, {"first": {1: ID, 2: 2}, "price": ID}, times=1)
        box.drain()
    assert calls == [({1: ID, 2: 2}, (), {"price": ID})]


@pytest.mark.parametrize("annotation", [UUID, str])
def test_annotation_added_after_the_enqueue_decides_the_type(annotation):
    payload = recorder(Redrive(), Any)[0].spec(ID).payload
    assert recorder(Redrive(), annotation)[0]._arguments.load(payload) == ([annotation(str(ID))], {})


@pytest.mark.parametrize(
    ("annotation", "tags"),
    [
        (Any, "os.system"),
        (Any, 1),
        (Any, {"a": "uuid"}),
        (Any, {"a": "decimal"}),
        (Any, {"a": ["int"]}),
        (dict[str, str], {"b": "int"}),
        (Patch, {"*unset": "name"}),
    ],
)
def test_invalid_tag_is_rejected_without_leaking_the_value(annotation, tags):
    task, _ = recorder(Redrive(), annotation)
    with pytest.raises(PayloadInvalid) as caught:
        task._arguments.load({"value": {"a": "hunter2", "b": "1"}, "**": ["types", {"value": tags}]})
    assert "hunter2" not in str(caught.value)
