"""Rewrite README.md as the package's description on PyPI, where relative links do not work.

The publish workflow runs this before it builds the package. Do not commit the result.
"""

import argparse
import re
from pathlib import Path

from build_docs import IMAGES

CODE_OR_TARGET = re.compile(
    r"""
    (`+).*?\1                                               # code comes first, so that it is never read as a link
    | (?P<opening> \]\( | \b(?:src|href)=["'] | ^\[[^\]^\n]+\]:[ ]+ )
      (?![a-z]+:|\#) (?P<target>[^)"'\s]+)
    """,
    re.DOTALL | re.MULTILINE | re.VERBOSE,
)
UNPUBLISHED = re.compile(r"not\s+on\s+PyPI|/path/to/redrive")


def with_absolute_links(readme: str, repository: str, tag: str) -> str:
    """Point each relative link and image to its file at a tag of a GitHub repository."""

    def relink(match: re.Match[str]) -> str:
        if match["target"] is None:
            return match[0]
        view = "raw" if Path(match["target"]).suffix in IMAGES else "blob"
        return f"{match['opening']}{repository}/{view}/{tag}/{match['target']}"

    return CODE_OR_TARGET.sub(relink, readme)


def main() -> None:
    """Rewrite the README in the current directory, unless it describes an unpublished package."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("repository", help="the repository's URL on GitHub")
    parser.add_argument("tag", help="the release's tag")
    options = parser.parse_args()
    path = Path("README.md")
    readme = path.read_text(encoding="utf-8")
    if match := UNPUBLISHED.search(readme):
        raise SystemExit(f"{path} says {match[0]!r}: change its installation steps to use PyPI before you publish")
    path.write_text(with_absolute_links(readme, options.repository, options.tag), encoding="utf-8")


if __name__ == "__main__":
    main()
