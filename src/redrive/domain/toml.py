"""Parsing of TOML files."""

import re
from tomllib import loads
from typing import Any, Final

from redrive.errors import InvalidInput

MAX_DEPTH: Final = 64
"""The most parts in a dotted key, and the deepest nesting of arrays and inline tables."""
# Closing quotes are optional, so that an unclosed string is scanned only once.
_STRING_OR_COMMENT: Final = re.compile(
    r'"""(?:[^"\\]++|\\.|"(?!""))*+(?:"{3,5})?'
    r"|'''(?:[^']++|'(?!''))*+(?:'{3,5})?"
    r'|"(?:[^"\\\n]++|\\.)*+"?'
    r"|'[^'\n]*+'?"
    r"|#[^\n]*+",
    re.DOTALL,
)
_UNQUOTED_STAR: Final = re.compile(r"^[ \t]*+\[limits\.[\w. -]*+\*", re.MULTILINE)
_REPEATED_KEY_ERRORS: Final = ("Cannot overwrite a value", "Cannot declare")
_BRACKET_OR_DOTTED_KEY: Final = re.compile(r"[\[\]{}]|(?:\.[ \t]*+[\w-]++[ \t]*+){2,}+")


def parse_toml(text: str, filename: str, example: str = 'lease = "30s"') -> dict[str, Any]:
    """Parse a document. Raises :class:`InvalidInput` with the line number, and ``example`` of a valid line."""
    _check_depth(text, filename)
    try:
        return loads(text)
    except (ValueError, RecursionError) as error:  # also a huge integer
        if _UNQUOTED_STAR.search(text):
            example = '[limits.tenant."*"]'
        hint = f"check that line for stray or invisible characters, and for missing quotes, as in {example}"
        if str(error).startswith(_REPEATED_KEY_ERRORS):
            hint = "that line's key or table is already set earlier in the file; merge the two into one"
        raise InvalidInput(f"{filename} is not valid TOML: {error}", hint=hint) from None


def _check_depth(text: str, filename: str) -> None:
    """Refuse deep nesting before parsing, because the parser's cost grows with the square of a key's length.

    tomllib's own limit of 1,000 parts is too high: 80 KB of such keys take over 150 MB of memory.
    """
    structure, depth = _STRING_OR_COMMENT.sub(lambda match: "x" + "\n" * match[0].count("\n"), text), 0
    for match in _BRACKET_OR_DOTTED_KEY.finditer(structure):
        symbol = match[0]
        depth += (symbol in "[{") - (symbol in "]}")
        if depth > MAX_DEPTH or symbol.count(".") >= MAX_DEPTH:
            line = structure.count("\n", 0, match.start()) + 1
            raise InvalidInput(
                f"{filename} is nested more than {MAX_DEPTH} levels deep (at line {line})",
                hint="shorten the dotted key, or close the brackets",
            )
