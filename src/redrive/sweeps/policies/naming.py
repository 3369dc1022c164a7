"""Recognise tables and columns by their names."""

import re
from collections.abc import Iterable
from typing import Final

HOLD: Final = r"(.*_)?(legal|on)?(holds?|held|litigations?)(_.*)?"
"""The name of a column or table that stores legal holds."""
HOLD_END: Final = r".*(until|till|through|(?<!susp)end|expir|releas|lift).*"
"""The name of a column that stores when a hold ends."""
HOLD_DETAIL: Final = r".*_(at|on|since|date|by|id|reason|notes?|comment|ref|reference)"
"""The name of a column that only describes a hold, if another column of its table stores that hold."""
TENANTS: Final = tuple(
    rf"{word}(_?(id|uuid))?" for word in ("tenant", "org(ani[sz]ation)?", "workspace", "company", "account", "team")
)
"""The names of a tenant column, the likeliest first."""
STORAGE: Final = r"(.*_)?(bucket(_name)?|region|provider)"
"""The name of a column that stores where a file is kept."""
_PLURAL_ENDINGS: Final = {
    "y": "ies",
    "fe?": "ves",
    "is": "es",
    "um|on": "a",
    "us": "i",
    "ex|ix": "ices",
    "z": "zzes",
    "man": "men",
    "ouse": "ice",
    "person": "people",
    "child": "children",
}
"""Singular endings and their irregular plurals."""


def matching_names(names: Iterable[str], *patterns: str) -> list[str]:
    """Return the names whose snake case matches a pattern, in the order of the patterns."""
    return list(
        dict.fromkeys(name for pattern in patterns for name in names if re.fullmatch(pattern, to_snake_case(name)))
    )


def to_snake_case(name: str) -> str:
    """Convert a name to snake case."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def singular_stem(name: str) -> str:
    """Reduce a table or class name to a stem, so that ``BlogEntry`` and ``blog_entries`` are equal."""
    return re.sub(r"(ies|y|s?e?s|e)$", "", re.sub(r"[^a-z0-9]", "", name.lower()))


def table_spellings(noun: str) -> set[str]:
    """Return a singular noun in lower case and its possible plurals, such as ``person`` and ``people``."""
    irregular = (re.sub(f"(?:{ending})$", plural, noun) for ending, plural in _PLURAL_ENDINGS.items())
    return {noun, f"{noun}s", f"{noun}es", *irregular}
