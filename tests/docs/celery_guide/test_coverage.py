"""Checks that the guide and its tests list the same rows."""

import re
from importlib import import_module
from pathlib import Path

import pytest
from tests.support.pages import ROOT


@pytest.mark.promise("celery-guide")
def test_every_row_of_the_celery_guide_has_a_test():
    section = (ROOT / "docs/reference/celery.md").read_text("utf-8").partition("## Port to native tasks")[2]
    cells = re.findall(r"^\| *(.+?) *\|", section, re.MULTILINE)
    rows = [cell for cell in cells if cell not in ("Celery", "---")]
    tested = {
        cell
        for path in Path(__file__).parent.glob("test_*.py")
        for name, test in vars(import_module(f"tests.docs.celery_guide.{path.stem}")).items()
        if name.startswith("test_")
        for cell in getattr(test, "celery_rows", ())
    }
    assert sorted(rows) == sorted(tested)
