"""Extraction of code examples from the manual."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def examples(page: str, language: str = "python") -> list[str]:
    """Return the page's fenced code blocks in the given language, in order."""
    text = (ROOT / "docs" / f"{page}.md").read_text("utf-8")
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
