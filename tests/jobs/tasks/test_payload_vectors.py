"""The stored payloads of task calls are frozen: a changed byte would turn each stored key's duplicate into a conflict.

Add vectors, but never change one.
"""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from pydantic import BaseModel, Field
from tests.jobs.tasks.recorder import recorder

from redrive import Redrive
from redrive.domain.payload import canonical_json


class Patch(BaseModel):
    name: str = "unnamed"
    note: Any = None
    children: list[Patch] = Field(default_factory=list)


@dataclass
class Line:
    price: Decimal
    count: int = 1


ID = UUID(int=7)
VECTORS = [
    (
        Patch,
        Patch(),
        '{"**":["types",{"value":{"*unset":["children","name","note"]}}],"value":{"children":[],"name":"unnam'
        'ed","note":null}}',
    ),
    (
        Patch,
        Patch(note=None),
        '{"**":["types",{"value":{"*unset":["children","name"]}}],"value":{"children":[],"name":"unnamed","no'
        'te":null}}',
    ),
    (Patch, Patch(name="unnamed", note=None, children=[]), '{"value":{"children":[],"name":"unnamed","note":null}}'),
    (
        Patch,
        Patch(note=ID, children=[Patch(name="a")]),
        '{"**":["types",{"value":{"*unset":["name"],"children":{"0":{"*unset":["children","note"]}},"note":"u'
        'uid"}}],"value":{"children":[{"children":[],"name":"a","note":null}],"name":"unnamed","note":"00000000-0000-0000-0000-000000000007"}}',
    ),
    (
        dict[int, Patch],
        {1: Patch(name="a")},
        '{"**":["types",{"value":{"1":{"*unset":["children","note"]}}}],"value":{"1":{"children":[],"name":"a'
        '","note":null}}}',
    ),
    (
        list[Patch],
        [Patch(name="a")],
        '{"**":["types",{"value":{"0":{"*unset":["children","note"]}}}],"value":[{"children":[],"name":"a","n'
        'ote":null}]}',
    ),
    (Line, Line(Decimal("9.50")), '{"value":{"count":1,"price":"9.50"}}'),
    (set[int], {10, 9, 2}, '{"value":[10,2,9]}'),
    (float, 1.0, '{"value":1.0}'),
    (str, "é", '{"value":"é"}'),
    (bytes, b"\xff\x00?", '{"value":"_wA_"}'),
    (UUID, ID, '{"value":"00000000-0000-0000-0000-000000000007"}'),
    (datetime, datetime(2026, 1, 2, 3, 4, 5, 6, UTC), '{"value":"2026-01-02T03:04:05.000006Z"}'),
    (timedelta, timedelta(seconds=90), '{"value":"PT1M30S"}'),
    (
        Any,
        {"id": ID, "total": Decimal("0.10")},
        '{"**":["types",{"value":{"id":"uuid","total":"decimal"}}],"value":{"id":"00000000-0000-0000-0000-000'
        '000000007","total":"0.10"}}',
    ),
    (
        Any,
        [date(2026, 1, 2), time(3, 4), b"a"],
        '{"**":["types",{"value":{"0":"date","1":"time","2":"bytes"}}],"value":["2026-01-02","03:04:00","YQ=="]}',
    ),
    (
        Any,
        {2: "b", 1: None},
        '{"**":["types",{"value":{"1":["int",null],"2":["int",null]}}],"value":{"1":null,"2":"b"}}',
    ),
]


@pytest.mark.promise("payload-golden")
@pytest.mark.parametrize(("annotation", "value", "payload"), VECTORS, ids=range(len(VECTORS)))
def test_call_has_its_frozen_payload(annotation: Any, value: Any, payload: str) -> None:
    task, _ = recorder(Redrive(), annotation)
    assert canonical_json(task.spec(value).payload).decode() == payload
