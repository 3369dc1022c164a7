"""The `celery` stage counts only real passes, and accepts only the listed differences."""

import runpy
import sys

import pytest
from tests.support.services.needs import ROOT


@pytest.mark.parametrize(
    ("passes", "listed", "unlisted", "problem"),
    [
        (289, "failed", "passed", None),
        (289, "skipped", "passed", None),
        (288, "skipped", "passed", "only 289"),
        (290, "failed", "failed", "test_unlisted failed"),
        (290, "failed", "skipped", "test_unlisted skipped"),
        (288, "passed", "passed", None),
    ],
)
def test_stage_fails_on_too_few_passes_or_an_unexpected_result(monkeypatch, passes, listed, unlisted, problem):
    monkeypatch.setattr(sys, "path", [str(ROOT / "tools"), *sys.path])
    find_problems = runpy.run_path(str(ROOT / "tools/run_celery_tests.py"))["find_problems"]
    results = {f"file::test_{number}": "passed" for number in range(passes)}
    results |= {"file::test_listed": listed, "file::test_unlisted": unlisted}

    problems = find_problems(results, {"test_listed": "a reason"}, is_complete=True)

    assert [problem in text for text in problems] == ([] if problem is None else [True])
