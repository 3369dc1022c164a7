"""The kinds of ledger that the ``ledger`` fixture runs a test on."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.support.harness import Factory


def _sqlite(request: pytest.FixtureRequest) -> Factory:
    from tests.support.sqlite_subject import open_sqlite

    return open_sqlite


LEDGERS: dict[str, Callable[[pytest.FixtureRequest], Factory]] = {
    "sqlite": _sqlite,
    "postgres": lambda request: request.getfixturevalue("postgres_ledger"),
    "pgbouncer": lambda request: request.getfixturevalue("pooled_ledger"),
}
"""Another ledger that must pass the conformance suite is one more entry."""
