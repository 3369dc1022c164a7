"""The links that redrive prints, or has printed in any release, lead to a page."""

from __future__ import annotations

import ast
import re
import tomllib
from collections.abc import Iterator

import pytest
from tests.support.history import git
from tests.support.pages import ROOT

DOCS = ROOT / "docs"
LINK = r"docs/[a-z0-9/-]+\.md(#[a-z0-9-]+)?"
SHIPPED = ("src", "examples/monitoring")


def links_in(text: str) -> set[str]:
    return {match[0] for match in re.finditer(LINK, text)}


def resolves(link: str) -> bool:
    path, _, anchor = link.partition("#")
    if not (ROOT / path).is_file():
        return False
    headings = re.findall(r"^#+ (.+)", (ROOT / path).read_text("utf-8"), re.MULTILINE)
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def printed_text(path: str, source: str) -> Iterator[str]:
    """Yield a file's text without comments and docstrings. Docstrings of the CLI count, because they are its help."""
    if not path.endswith(".py"):
        yield re.sub(r"^ *--.*", "", source, flags=re.MULTILINE)
        return
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = set() if "/cli" in path else {node.value for node in nodes if isinstance(node, ast.Expr)}
    yield from (str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)


@pytest.mark.slow
def test_pages_named_in_the_source_and_examples_exist() -> None:
    links = links_in(git("grep", "-hE", LINK, "--", "src", "examples", "benchmarks", "tools", ":!*/migrations/*"))
    assert [link for link in links if not resolves(link)] == []


@pytest.mark.slow
def test_links_in_released_messages_help_and_alert_rules_resolve() -> None:
    builds = tomllib.loads((ROOT / "releases.toml").read_text("utf-8"))
    commits = [build["commit"] for build in (*builds["release"], *builds["baseline"])]
    files = git("grep", "-lE", LINK, *commits, "--", *SHIPPED, ":!*.md").splitlines()
    links = links_in("\n".join(text for file in files for text in printed_text(file, git("show", file))))
    assert links >= {"docs/doctor.md", "docs/deploy.md", "docs/metrics.md#redrivetenantstuck"}
    assert [link for link in links if not resolves(link)] == []
