"""pytest plugin that skips a test when it raises `Missing`, and lists the skipped tests by requirement.

With ``CI=true``, the test fails instead.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

import pytest
from tests.support.services.needs import BY_NAME, Missing, in_ci

REASON_PREFIX = "needs "


class SkippedTest(NamedTuple):
    """A test that did not run. If something else skipped it, ``requirement`` is the reason for that skip."""

    suite: str
    requirement: str


def suite_of(module: str) -> str:
    """Return the suite of a dotted module name: ``tests/webhooks`` for ``tests.webhooks.sender.test_dial``."""
    return "/".join(module.split(".")[:2])


def summary(skipped: Iterable[SkippedTest]) -> list[str]:
    """Describe each missing requirement: the number of tests, their suites, and how to get it."""
    suites: dict[str, Counter[str]] = defaultdict(Counter)
    for test in skipped:
        suites[test.requirement][test.suite] += 1
    lines = []
    for requirement, counts in sorted(suites.items(), key=lambda entry: (-entry[1].total(), entry[0])):
        lines.append(f"{requirement}: {counts.total()} test{'s' * (counts.total() != 1)} not run")
        lines.append(f"  in: {', '.join(f'{suite} ({count})' for suite, count in sorted(counts.items()))}")
        if need := BY_NAME.get(requirement):
            lines.append(f"  needs: {need.instructions}")
            if need.hidden:
                lines.append("  hidden by TEST_WITHOUT")
    return lines


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> None:
    """Replace `Missing` with a skip before pytest builds the report."""
    if call.when != "teardown" and call.excinfo and isinstance(call.excinfo.value, Missing) and not in_ci():
        reason = REASON_PREFIX + call.excinfo.value.absent[0].name
        call.excinfo = pytest.CallInfo.from_call(lambda: pytest.skip(reason), call.when).excinfo


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List every skipped test under its requirement."""
    skipped = [
        SkippedTest(
            suite_of(report.fspath.removesuffix(".py").replace("/", ".")),
            report.longrepr[2].removeprefix("Skipped: ").removeprefix(REASON_PREFIX),
        )
        for report in terminalreporter.stats.get("skipped", [])
    ]
    if skipped:
        terminalreporter.section("not run", yellow=True)
        terminalreporter.line("\n".join(summary(skipped)))
