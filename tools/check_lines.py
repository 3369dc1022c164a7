"""Warn about long source files. Split a file when it has more than one job, not because of its length."""

from __future__ import annotations

import sys

from tree import project_files, report, root_argument, text_lines

ADVISED = 450


def main() -> int:
    """Print the warnings. Return 1 only if there are no source files."""
    root = root_argument(__doc__)
    problems: list[str] = []
    sources = [path for path in project_files(root) if path.is_relative_to(root / "src")]
    for path in sources:
        lines = len(text_lines(path))
        if lines > ADVISED:
            print(f"lines: warning: {path.relative_to(root)} has {lines} lines; check that it has only one job")
    if not sources:
        problems.append("no files under src: nothing was checked")
    return report("lines", problems, f"{len(sources)} files under src")


if __name__ == "__main__":
    sys.exit(main())
