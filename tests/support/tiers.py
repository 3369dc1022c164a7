"""pytest plugin that adds the marks by which tools/test selects tests. docs/contributing/testing.md describes them."""

import re
import zlib
from collections.abc import Generator

import pytest

SHARDS = 6
"""Must match tools/test and the matrix in .github/workflows/ci.yml."""
DEPENDENCIES = {
    "postgres": re.compile(r"(own_)?postgres\w*|pgbouncer"),
    "rabbitmq": re.compile(r"rabbit\w*", re.IGNORECASE),
    "django": re.compile(r"django\w*", re.IGNORECASE),
}
"""The fixture names and parameter IDs that give a test each of these marks."""


def shard_of(path: str) -> int:
    """Return the shard of a test file, from 1. Adding or removing a file moves no other file."""
    return zlib.crc32(path.encode()) % SHARDS + 1


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Mark each file with its shard. Files stay whole, because their tests share fixtures."""
    if isinstance(collector, pytest.Module):
        collector.add_marker(pytest.mark.shard(number=shard_of(collector.nodeid)))


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    """Expand ``full_except`` and ``slow_except`` into a ``full`` or ``slow`` mark on each case that is not named."""
    cases = yield
    for tier in ("full", "slow"):
        if isinstance(cases, list) and cases and (mark := cases[0].get_closest_marker(f"{tier}_except")):
            named_cases = {case for case_id in mark.args for case in _named_cases(cases, mark, case_id)}
            for case in set(cases) - named_cases:
                case.add_marker(tier)
    return cases


def _named_cases(cases: list[pytest.Function], mark: pytest.Mark, case_id: str) -> list[pytest.Function]:
    """Return the cases with a parameter ID. Fail if there are none, or the test would silently leave its tier."""
    ids = {
        case: case.callspec.id for case in cases if hasattr(case, "callspec") and not case.get_closest_marker("full")
    }
    matches = [case for case, name in ids.items() if f"-{case_id}-" in f"-{name}-"]
    if not matches:
        problem = f"{mark.name}({case_id!r}) matches no case; choose from {list(ids.values())}"
        raise pytest.Collector.CollectError(f"{cases[0].originalname}: {problem}")
    return matches


def pytest_itemcollected(item: pytest.Function) -> None:
    """Mark a test with its dependencies. A fixture that depends on a parameter shows only in the parameter's ID."""
    names = [*item.fixturenames, *(item.callspec.id.split("-") if hasattr(item, "callspec") else ())]
    for mark, pattern in DEPENDENCIES.items():
        if any(map(pattern.fullmatch, names)):
            item.add_marker(mark)
