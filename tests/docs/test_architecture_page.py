"""The page that says where each thing lives says it of files that are there, and leaves no room out."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src" / "redrive"


def test_architecture_doc_lists_every_package_and_only_files_that_exist() -> None:
    page = (ROOT / "docs" / "architecture.md").read_text("utf-8")
    rows = [line for line in page.splitlines() if line.startswith("|")]
    listed_paths = re.findall(r"`([\w/]+(?:/|\.py|\.sql))`", "\n".join(rows))
    assert [name for name in listed_paths if not (SOURCE / name).exists()] == []
    packages = {path.name for path in SOURCE.iterdir() if (path / "__init__.py").exists() or path.match("[a-z]*.py")}
    assert packages == {name.partition("/")[0] for name in listed_paths} & packages
