"""The interface between the runner and a scenario."""

import importlib
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.support.services.postgres import PostgresServer

ROOT = Path(__file__).resolve().parent.parent
DATABASES = {"postgres": "PostgreSQL", "sqlite": "SQLite"}
RATE = "{:,.0f}/s"

Figures = dict[str, Any]
"""The measurements of one run, by name. Only numbers are saved."""


class RunFailed(RuntimeError):
    """A run was cut off or did the wrong work, so it has no figures."""


@dataclass(frozen=True, slots=True)
class Row:
    """One figure of a workload. With a ``baseline`` workload, the limits apply to the ratio of the two."""

    name: str
    title: str
    workload: str
    figure: str = "rate"
    format: str = RATE
    baseline: str = ""
    baseline_title: str = ""
    baseline_figure: str = ""
    """Set if it differs from ``figure``."""
    at_least: float | None = None
    at_most: float | None = None
    target: float | None = None
    """A goal beyond the limit. Missing it does not fail the run."""
    runs: int | None = None
    """Set if it differs from the scenario's. A workload runs as often as the most demanding of its rows requires."""

    @property
    def workloads(self) -> list[str]:
        return list(dict.fromkeys([self.workload, self.baseline or self.workload]))


@dataclass
class Context:
    """The resources that a scenario's runs share. ``stack`` is closed after the last run."""

    folder: Path
    scale: float
    stack: ExitStack
    templates: set[str] = field(default_factory=set)

    def scaled(self, count: int, minimum: int = 20) -> int:
        return max(minimum, round(count * self.scale))

    @cached_property
    def server(self) -> PostgresServer:
        # Workers import this module too, and their memory and startup time are measured.
        from benchmarks.support.postgres_server import benchmark_server

        return self.stack.enter_context(benchmark_server(self.folder))

    def template(self, name: str, fill: Callable[[str], None], parent: str | None = None) -> str:
        """Return ``name``. The first call creates that database as a copy of ``parent``, and fills it."""
        if name not in self.templates:
            self.server.drop_database(name)
            fill(self.server.url(self._create_database(name, parent)))
            with self.server.connect(name) as conn:
                conn.execute("VACUUM (ANALYZE)")
            self.templates.add(name)
        return name

    @contextmanager
    def database(self, template: str | None = None) -> Iterator[str]:
        """Yield the URL of a new PostgreSQL database, which is dropped afterwards."""
        name = self._create_database(None, template)
        try:
            yield self.server.url(name)
        finally:
            self.server.drop_database(name)

    def _create_database(self, name: str | None, template: str | None) -> str:
        """Copy a template. If it has a ledger that records its location, let workers run on the copy."""
        name = self.server.create_database(name, template)
        with self.server.connect(name) as conn:
            if conn.execute("SELECT FROM pg_proc WHERE oid = to_regproc('redrive.current_location')").rowcount:
                conn.execute("UPDATE redrive.ledger SET location = DEFAULT")
        return name

    @contextmanager
    def ledger_url(self, database: str) -> Iterator[str]:
        """Yield the URL of an empty database, on ``postgres`` or ``sqlite``."""
        if database == "postgres":
            with self.database() as url:
                yield url
        else:
            with tempfile.TemporaryDirectory(dir=self.folder) as folder:
                yield f"sqlite:///{folder}/ledger.db"


@dataclass(frozen=True, slots=True)
class Scenario:
    """A table of results. Each workload performs one run, and receives the return value of ``setup``."""

    rows: Sequence[Row]
    workloads: Mapping[str, Callable[[Any], Figures]]
    setup: Callable[[Context], Any] = lambda context: context
    runs: int = 3

    def run_counts(self) -> dict[str, int]:
        """Return how often each workload runs."""
        counts: dict[str, int] = {}
        for row in self.rows:
            for name in row.workloads:
                counts[name] = max(counts.get(name, 0), row.runs or self.runs)
        return counts


def scenario_names() -> list[str]:
    return sorted(path.parent.name for path in Path(__file__).parent.glob("*/scenario.py"))


def load_scenario(name: str) -> Scenario:
    return importlib.import_module(f"benchmarks.{name}.scenario").SCENARIO
