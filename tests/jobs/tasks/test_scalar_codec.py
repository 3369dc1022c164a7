"""Scalar arguments skip pydantic without any change in behaviour."""

import math
from http import HTTPStatus
from itertools import product
from typing import Any
from uuid import UUID

import pytest

from redrive.errors import PayloadInvalid
from redrive.jobs.tasks.codec import Codec
from redrive.jobs.tasks.scalar_codec import ScalarCodec, create_codec

VALUES = [
    *(None, True, 0, -7, 2**63 - 1, 2**200, HTTPStatus.OK),
    *(1.0, -0.0, 0.1, 1e22, 5e-324, math.inf, math.nan),
    *("", "7", "true", "a\n\x00", "é\n", "日本😀", "\ud800", b"7", UUID(int=1), [1], {"a": None}),
]


def outcome(function, *arguments):
    try:
        return repr(function(*arguments))
    except (PayloadInvalid, ValueError) as exc:
        return repr(exc)


@pytest.mark.parametrize("annotation", [int, str, bool, float, Any, Any | None, str | None, float | int | bool | str])
def test_results_and_errors_equal_those_of_pydantic(annotation):
    scalar, reference = create_codec("value", annotation), Codec("value", annotation)
    assert isinstance(scalar, ScalarCodec)
    for value in VALUES:
        assert outcome(scalar.dump_tagged, value) == outcome(reference.dump_tagged, value)
    for value, tags in product(VALUES, [None, "decimal"]):
        assert outcome(scalar.load, value, tags) == outcome(reference.load, value, tags)
