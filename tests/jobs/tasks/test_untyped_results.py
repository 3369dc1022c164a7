"""Results whose annotation does not name every type, as in tasks ported from Celery."""

from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from pydantic import SecretStr

from redrive import Redrive
from redrive.errors import ResultUnavailable
from redrive.testing import Sandbox


def result_of(value: object, annotation: object) -> object:
    def report() -> object:
        return value

    report.__annotations__ = {} if annotation is None else {"return": annotation}
    app = Redrive()
    task = app.task(name="report")(report)
    with Sandbox(app):
        return task.enqueue().result()


@pytest.mark.parametrize("annotation", [None, dict, dict[str, Any]])
def test_uuids_dates_decimals_and_integer_keys_in_results_are_stored_as_strings(annotation: object) -> None:
    value = {"row": [UUID(int=1), datetime(2027, 3, 1, tzinfo=UTC), Decimal("9.50")], "statuses": {200: 3}}
    assert result_of(value, annotation) == {
        "row": [str(UUID(int=1)), "2027-03-01T00:00:00+00:00", "9.50"],
        "statuses": {"200": 3},
    }


@pytest.mark.parametrize(
    ("value", "annotation"), [([SecretStr("x")], None), ([float("nan")], None), (iter([1]), None), (UUID(int=1), int)]
)
def test_unserializable_result_is_reported_as_unavailable(value: object, annotation: object) -> None:
    with pytest.raises(ResultUnavailable):
        result_of(value, annotation)
