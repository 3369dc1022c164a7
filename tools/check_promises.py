"""Check that CI tests every promise, that `make test` keeps the tenancy tests, and that every mutant still applies.

`docs/promises.toml` lists the promises: a table for each section, and an ID and a sentence for each promise. A test
names the promises that it shows with ``@pytest.mark.promise("id")``. Promises under ``["not in this release"]`` must
have no test. pytest collects the tests, so the check sees the same cases and marks as a test run.

SQLite has one writer, so it cannot reveal a missing lock. CI must therefore test locking and crashes on PostgreSQL.
Such promises and tests are recognised by their words, so that a new one is checked without being registered. Words
also reveal a `slow` test that lacks the mark `critical`. Only marks decide where a test runs.
"""

import io
import os
import re
import sys
import tomllib
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import pytest
from tree import report, root_argument

from mutants import KEBAB, Mutant, load

INDEX = Path("docs/promises.toml")
LATER = "not in this release"
NOT_SHOWING = {"skip": "is skipped", "skipif": "may be skipped", "xfail": "is expected to fail"}
FULL_TENANCY_CASES = {
    "test_calls_reach_only_the_tenants_own_endpoints": 6,
    "test_staff_need_the_declared_role": 1,
    "test_reasons_for_shared_actions_are_withheld": 1,
    "test_publishing_and_the_audit_log_do_not_reach_another_tenants_endpoint": 1,
    "test_python_api_confines_a_restricted_user_to_the_data_they_may_access": 2,
    "test_every_page_and_form_stays_inside_the_customers_endpoints": 1,
    "test_only_the_selected_links_and_sessions_are_revoked": 2,
    "test_links_and_sessions_of_the_previous_release_are_revoked": 1,
}
"""The only tenancy tests with cases outside `make test`, and the number of their cases that may be marked `full`."""
LOCKING_OR_CRASH = re.compile(
    r"\b((dead)?lock(s|ed|ing)?|rac(e|es|ing)|concurrent(ly)?|simultaneous(ly)?|at the same (time|moment)"
    r"|(two|several|many|number of) (workers|processes)|fenc(ed|ing)"
    r"|crash(es|ed|ing)?|(sig)?kill(s|ed|ing)?|failpoints?|an interrupted|(worker|process) (dies|died|death))\b"
)
OTHER_CRITICAL_SUBJECTS = re.compile(
    r"\b(upgrad\w+|migrat\w+|compatibility|backups?|dumps?|failover|random\w*|histories|state machine)\b"
)
POSTGRES_EXEMPTIONS = {
    "api-at-once": "tests the HTTP server; postgres-coalesced covers concurrent writes",
    "children-as-they-are-needed": "tests the supervision of processes, without a ledger",
    "demo-shows": "the demo uses SQLite",
    "job-context": "only passes the fencing token to the handler",
    "migrations": "describes SQLite; postgres-migrations is its counterpart",
    "parsers-answer-or-say-why": "parsers use no database",
    "worker-start-is-cheap": "only SQLite has a write lock",
}
"""Promises that match LOCKING_OR_CRASH but need no PostgreSQL case, with the reason."""


class Collector:
    """pytest plugin that keeps the collected cases."""

    def __init__(self) -> None:
        self.cases: list[pytest.Item] = []

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self.cases.append(item)


def collect(root: Path) -> list[pytest.Item]:
    """Return every test case of a tree. Exits with pytest's output if the collection fails."""
    os.chdir(root)
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    collector = Collector()
    with redirect_stdout(io.StringIO()) as output:
        status = pytest.main(["--collect-only", "-qqq", "-pno:cacheprovider", "tests"], plugins=[collector])
    if status != pytest.ExitCode.OK:
        raise SystemExit(f"promises: pytest could not collect the tests:\n{output.getvalue()}")
    return collector.cases


def function_id(case_id: str) -> str:
    """Return a case's ID without its parameters."""
    return case_id.partition("[")[0]


def function_ids(cases: Iterable[pytest.Item]) -> set[str]:
    """Return the IDs of the test functions that the cases belong to."""
    return {function_id(case.nodeid) for case in cases}


def promises_of(case: pytest.Item) -> set[str]:
    """Return the IDs of the promises that a case shows."""
    return {name for mark in case.iter_markers("promise") for name in mark.args}


def in_ci(case: pytest.Item) -> bool:
    """Return whether some shard of `.ci/run` runs a case."""
    return not case.get_closest_marker("full")


def in_make_test(case: pytest.Item) -> bool:
    """Return whether `make test` runs a case."""
    return in_ci(case) and not case.get_closest_marker("slow")


def in_every_shard(case: pytest.Item) -> bool:
    """Return whether `.ci/run` runs a case for every commit."""
    return in_make_test(case) or (in_ci(case) and bool(case.get_closest_marker("critical")))


def as_words(text: str) -> str:
    """Return a sentence, a promise ID or a test ID as lower-case words."""
    return re.sub("[-_/:.]+", " ", text.lower())


def locking_or_crash_term(text: str) -> str | None:
    """Return the first term for locking or crashes in a sentence, a promise ID or a test name."""
    match = LOCKING_OR_CRASH.search(as_words(text))
    return match[0] if match else None


def malformed(sections: dict[str, Any]) -> Iterator[str]:
    """What is wrong with the index itself."""
    for section, promises in sections.items():
        if not isinstance(promises, dict):
            yield f"{section}: stands outside a section"
            continue
        for name, sentence in promises.items():
            if not KEBAB.fullmatch(name):
                yield f"{name}: the ID is not kebab-case"
            if not isinstance(sentence, str) or not sentence.strip():
                yield f"{name}: its promise is not a sentence"
    tables = [promises for promises in sections.values() if isinstance(promises, dict)]
    yield from (f"{name}: the ID is used twice" for name, n in Counter(i for t in tables for i in t).items() if n > 1)
    sentences = Counter(str(sentence) for table in tables for sentence in table.values())
    yield from (f"written twice: {sentence}" for sentence, n in sentences.items() if n > 1)


def promise_problems(promised: set[str], later: set[str], cases: list[pytest.Item]) -> Iterator[str]:
    """Report promises without a test in CI, and marks that show nothing."""
    always = {name for case in cases if in_ci(case) for name in promises_of(case)}
    sometimes = {name for case in cases for name in promises_of(case)}
    for name in sorted(promised - always):
        reason = "all its tests are `full`, which CI does not run; mark one `slow` instead"
        yield f"{name}: {reason if name in sometimes else 'no test shows it'}"
    for case in filter(promises_of, cases):
        test = function_id(case.nodeid)
        yield from (f"{test} {reason}" for mark, reason in NOT_SHOWING.items() if case.get_closest_marker(mark))
        for name in sorted(promises_of(case) - promised):
            yield f"{test} shows {name}, which is " + (LATER if name in later else f"no promise of {INDEX}")


def postgres_problems(sentences: dict[str, str], cases: list[pytest.Item]) -> Iterator[str]:
    """Report promises and tests about locking or crashes that CI does not check on PostgreSQL."""
    postgres_cases = [case for case in cases if case.get_closest_marker("postgres")]
    covered = {name for case in filter(in_every_shard, postgres_cases) for name in promises_of(case)}
    for name, sentence in sentences.items():
        term = None if name in covered else locking_or_crash_term(f"{name}: {sentence}")
        if term and name not in POSTGRES_EXEMPTIONS:
            yield (
                f"{name}: mentions {term!r}, but has no PostgreSQL case in every shard of CI; add one that is"
                " `critical` and not `full` or, if PostgreSQL cannot affect the promise, list it in"
                " POSTGRES_EXEMPTIONS in tools/check_promises.py"
            )
        elif not term and name in POSTGRES_EXEMPTIONS:
            yield f"{name}: needs no exemption; remove it from POSTGRES_EXEMPTIONS in tools/check_promises.py"

    # Another test of the same promise is no substitute for the race itself.
    omitted = function_ids(postgres_cases) - function_ids(filter(in_ci, postgres_cases))
    for test in sorted(omitted & function_ids(filter(in_ci, cases))):
        if term := locking_or_crash_term(test.rpartition("::")[2]):
            yield f"{test}: mentions {term!r}, but CI omits its PostgreSQL cases; make one `slow` instead of `full`"


def tier_problems(cases: list[pytest.Item]) -> Iterator[str]:
    """Report tenancy tests that have left `make test`, and `alone` tests that no stage would find."""
    full_cases: Counter[str] = Counter()
    for case in cases:
        test = function_id(case.nodeid)
        if test.startswith("tests/tenancy/") and not in_make_test(case):
            full_cases[test] += 1
            allowed = FULL_TENANCY_CASES.get(function_id(case.name), 0) if case.get_closest_marker("full") else 0
            if full_cases[test] > allowed:
                yield f"{test}: tenancy tests must stay in `make test`; remove the `slow` or `full` mark"
        if case.get_closest_marker("alone") and "mark.alone" not in case.path.read_text(encoding="utf-8"):
            yield f"{test}: write `pytest.mark.alone` in the test's own file, because tools/test searches for it"


def critical_problems(cases: list[pytest.Item]) -> Iterator[str]:
    """Report tests that only one shard runs, although their file or name mentions a critical subject."""
    for test in sorted(function_ids(case for case in cases if in_ci(case) and not in_every_shard(case))):
        if match := LOCKING_OR_CRASH.search(as_words(test)) or OTHER_CRITICAL_SUBJECTS.search(as_words(test)):
            yield f"{test}: mentions {match[0]!r}, but runs in only one shard of CI; mark it `critical`"


def mutant_problems(mutants: list[Mutant], cases: list[pytest.Item]) -> Iterator[str]:
    """Report mutants that name an unknown test or no test of a promise, and quick ones that a shard would miss."""
    known = {test for case in cases for test in (case.nodeid, function_id(case.nodeid))}
    always_run = {test for case in filter(in_every_shard, cases) for test in (case.nodeid, function_id(case.nodeid))}
    marked = {function_id(case.nodeid) for case in cases if promises_of(case)}
    for mutant in mutants:
        yield from (f"mutant {mutant.name}: no such test: {test}" for test in mutant.tests if test not in known)
        if marked.isdisjoint(map(function_id, mutant.tests)):
            yield f"mutant {mutant.name}: none of its tests shows a promise"
        if mutant.quick and always_run.isdisjoint(mutant.tests):
            yield f"mutant {mutant.name}: is `quick`, but none of its tests runs in every shard; mark one `critical`"


def main() -> int:
    """Return 1 if there is a problem."""
    root = root_argument(__doc__)
    mutants, problems = load(root)
    sections = tomllib.loads((root / INDEX).read_text(encoding="utf-8"))
    problems += malformed(sections)
    if problems:
        return report("promises", problems, "")
    later = set(sections.pop(LATER, {}))
    promised = {name: sentence for promises in sections.values() for name, sentence in promises.items()}
    if not promised:
        return report("promises", ["no promises: nothing was checked"], "")
    cases = collect(root)
    problems = [
        *promise_problems(set(promised), later, cases),
        *postgres_problems(promised, cases),
        *tier_problems(cases),
        *critical_problems(cases),
        *mutant_problems(mutants, cases),
    ]
    summary = f"{len(promised)} promises, {len(mutants)} mutants and {len(later)} promises {LATER}"
    summary += f"; of {len(cases)} cases, CI runs {sum(map(in_ci, cases))}"
    summary += f" ({sum(map(in_every_shard, cases))} in every shard)"
    summary += f" and `make test` runs {sum(map(in_make_test, cases))}"
    return report("promises", list(dict.fromkeys(problems)), summary)


if __name__ == "__main__":
    sys.exit(main())
