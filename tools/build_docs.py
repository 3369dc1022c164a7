"""Build the manual into build/docs/site. Fails on a broken link or anchor, and on a page missing from the index.

The manual links to examples and source files. Each linked file becomes a page, so the site needs no repository host.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tree import project_files, report, root_argument

CODE_OR_LINK = re.compile(r"(`+).*?\1|\]\((?![a-z]+:)(?P<path>[^)#\s]+)", re.DOTALL)
"""Matches the path of a relative link. Code is matched first, so that text in code is never read as a link."""
IMAGES = {".png", ".svg", ".jpg", ".gif"}


class Pages:
    """Copies files into the site generator's input directory, along with every file that they link to."""

    def __init__(self, root: Path, output: Path) -> None:
        self.root = root
        self.output = output
        self.known = {path for file in project_files(root) for path in (file, *file.parents) if root in path.parents}
        self.problems: list[str] = []

    def add(self, source: Path) -> Path:
        """Copy a file or list a directory, and return the path of the result."""
        if source / "README.md" in self.known:
            source /= "README.md"
        name = source.relative_to(self.root)
        in_manual = name.parts[0] == "docs"
        target = self.output / (name.relative_to("docs") if in_manual else "repository" / name)
        is_asset = source.is_file() and source.suffix != ".md" and (in_manual or source.suffix in IMAGES)
        if source.suffix != ".md" and not is_asset:
            target = target.with_name(f"{target.name}.md")
        if not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            target.touch()  # Pages link to each other in cycles.
            target.write_bytes(source.read_bytes() if is_asset else self._page(source, target).encode())
        return target

    def _page(self, source: Path, target: Path) -> str:
        def relink(match: re.Match[str]) -> str:
            if match["path"] is None:
                return match[0]
            linked = (source.parent / match["path"]).resolve()
            if linked not in self.known:
                self.problems.append(f"{source.relative_to(self.root)}: broken link to {match['path']}")
                return match[0]
            return "](" + os.path.relpath(self.add(linked), target.parent)

        title = f"---\nsearch:\n  exclude: true\n---\n\n# {source.relative_to(self.root)}\n\n"
        if source.is_dir():
            names = sorted(path.name for path in self.known if path.parent == source and path.name[0] != ".")
            text = title + "".join(f"- [`{name}`]({source.name}/{name})\n" for name in names)
        else:
            text = source.read_text(encoding="utf-8")
            if source.suffix != ".md":
                return f"{title}````{source.suffix[1:]}\n{text}\n````\n"
        return CODE_OR_LINK.sub(relink, text)


def navigation(index: str) -> list[object]:
    """Return the site's navigation: the sections of the index and the pages that each one links to."""
    sections = (section.partition("\n") for section in index.split("\n## ")[1:])
    return [{"Overview": "index.md"}] + [
        {title: [{label: page} for label, page in re.findall(r"\[(.+?)\]\((\w[\w/-]*\.md)\)", body)]}
        for title, _, body in sections
    ]


def main() -> int:
    """Build the site and return the exit code."""
    root = root_argument(__doc__)
    build = root / "build" / "docs"
    shutil.rmtree(build, ignore_errors=True)
    pages = Pages(root, build / "docs")
    for path in [*root.glob("*.md"), *(root / "docs").rglob("*.*")]:
        pages.add(path)
    nav = json.dumps(navigation((root / "docs" / "index.md").read_text(encoding="utf-8")))
    names = [page.relative_to(root / "docs") for page in root.glob("docs/**/*.md")]
    unlisted = [name for name in names if name.parts[0] != "decisions" and f'"{name}"' not in nav]
    problems = pages.problems + [f"docs/{name}: add this page to docs/index.md" for name in unlisted]
    settings = (root / "mkdocs.yml").read_text(encoding="utf-8")
    (build / "mkdocs.yml").write_text(f"{settings}nav: {nav}\n", encoding="utf-8")
    if subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=build, check=False).returncode:
        problems.append("the site generator reported the errors above")
    return report("docs", problems, "built build/docs/site")


if __name__ == "__main__":
    sys.exit(main())
