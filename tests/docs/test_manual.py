"""The links that redrive prints lead to a page."""

import re

import pytest
from tests.support.history import git
from tests.support.pages import ROOT

DOCS = ROOT / "docs"
LINK = r"docs/[a-z0-9/-]+\.md(#[a-z0-9-]+)?"


def links_in(text: str) -> set[str]:
    return {match[0] for match in re.finditer(LINK, text)}


def resolves(link: str) -> bool:
    path, _, anchor = link.partition("#")
    if not (ROOT / path).is_file():
        return False
    headings = re.findall(r"^#+ (.+)", (ROOT / path).read_text("utf-8"), re.MULTILINE)
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


@pytest.mark.slow
def test_pages_named_in_the_source_and_examples_exist() -> None:
    links = links_in(git("grep", "-hE", LINK, "--", "src", "examples", "benchmarks", "tools", ":!*/migrations/*"))
    assert [link for link in links if not resolves(link)] == []
