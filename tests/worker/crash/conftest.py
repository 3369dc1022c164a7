"""Shared by the crash tests: rigs on ledgers of their own, and one receiver for a module."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from examples.demo.receiver import Receiver
from tests.support.services.postgres import PostgresServer
from tests.worker.crash.rig import Rig, receiver
from tests.worker.crash.scenario import Scenario

MAX_SCENARIOS = 300
MakeRig = Callable[..., Rig]
NewLedger = Callable[[], str]
POSTGRES_IN_FULL = [pytest.param("sqlite"), pytest.param("postgres", marks=pytest.mark.full)]
"""For a test whose clause another one shows on PostgreSQL too: ``parametrize("place", ..., indirect=True)``."""


def on_both_backends(cases: Sequence[tuple[Any, ...]], quick: Sequence[tuple[Any, ...]]) -> list[Any]:
    """(place, *case) for ``parametrize(..., indirect=["place"])``: all on SQLite, on PostgreSQL the quick ones.

    The others are for full runs.
    """
    return [
        pytest.param(place, *case, marks=() if place == "sqlite" or case in quick else pytest.mark.full)
        for place in ("sqlite", "postgres")
        for case in cases
    ]


@pytest.fixture(scope="module")
def shared_receiver(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Receiver]:
    """A receiver with answers for many scenarios."""
    with receiver(tmp_path_factory.mktemp("oracle"), [f"/{n}" for n in range(MAX_SCENARIOS)]) as process:
        yield process


@pytest.fixture(scope="module")
def scenario_numbers() -> Iterator[int]:
    """A prefix for each scenario of the module."""
    return iter(range(MAX_SCENARIOS))


@pytest.fixture(params=["sqlite", "postgres"])
def ledger_factory(request: pytest.FixtureRequest) -> Iterator[NewLedger]:
    """Where each new ledger is to be: '' for a file, or the URL of an empty database."""
    if request.param == "sqlite":
        yield lambda: ""
        return
    with databases(request.getfixturevalue("postgres")) as new:
        yield new


@contextmanager
def databases(server: PostgresServer) -> Iterator[NewLedger]:
    """Makes databases; they are dropped at the end."""
    names: list[str] = []

    def new() -> str:
        names.append(server.create_database())
        return server.url(names[-1])

    yield new
    for name in names:
        server.drop_database(name)


@pytest.fixture
def make_rig(
    tmp_path: Path, shared_receiver: Receiver, scenario_numbers: Iterator[int], ledger_factory: NewLedger
) -> Iterator[MakeRig]:
    """Makes rigs from a scenario's fields; their processes end with the test."""
    with ExitStack() as stack:

        def make(**fields: Any) -> Rig:
            number = next(scenario_numbers)
            fields.setdefault("ledger", ledger_factory())
            scenario = Scenario(shared_receiver.port, f"/{number}", **fields)
            return stack.enter_context(Rig(tmp_path / str(number), shared_receiver, scenario))

        yield make
