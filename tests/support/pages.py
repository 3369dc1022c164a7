"""Extraction of code examples, sections and tables from the manual."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def examples(page: str, language: str = "python") -> list[str]:
    """Return the page's fenced code blocks in the given language, in order."""
    text = (ROOT / "docs" / f"{page}.md").read_text("utf-8")
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def section(page: str, heading: str) -> str:
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    return text.split(f"# {heading}\n")[1].split("\n##")[0]


def keys(page: str, heading: str) -> set[str]:
    """Return the names in the first column of a section's tables."""
    cells = re.findall(r"^\| (.*?) \| \S", section(page, heading), re.MULTILINE)
    return set(re.findall(r"`([\w-]+)[^`]*`", " ".join(cells)))
