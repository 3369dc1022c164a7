"""A class name identifies one class."""

import re
from collections import Counter
from pathlib import Path

import pytest

SOURCES = sorted((Path(__file__).parents[2] / "src/redrive").rglob("*.py"))
NAMED_BY_DJANGO = re.compile(r"django/(migrations/|management/commands/|models\.py)")
"""Files whose class names Django requires or stores in the database."""


@pytest.mark.slow
def test_no_two_classes_in_the_package_have_the_same_name() -> None:
    counts = Counter(
        name
        for file in SOURCES
        if not NAMED_BY_DJANGO.search(file.as_posix())
        for name in re.findall(r"^ *class (\w+)[(:\[]", file.read_text(encoding="utf-8"), re.MULTILINE)
    )
    assert counts["Redrive"] == 1
    assert [name for name, count in counts.items() if count > 1] == []
