"""Detects timestamps and random parts in job IDs, which give the same work a new retry budget each time."""

import re
from collections import Counter
from collections.abc import Iterable
from typing import Final

_NEAR_US: Final = 2 * 86_400_000_000
"""A number counts as a timestamp if it is within two days of the job's own time."""
_DATE_TIME: Final = re.compile(
    r"(?<!\d)20\d\d-?[01]\d-?[0-3]\d[T _-]?[0-2]\d[:.-]?[0-5]\d(?:[:.-]?[0-5]\d(?:[.,]\d{1,9})?)?"
    r"(?:Z|[+-]\d\d:?\d\d)?(?!\d)"
)
_NUMBER: Final = re.compile(r"(?<!\d)1\d{9}(?:\d{3}){0,3}(?:\.\d{1,9})?(?!\d)")
_RANDOM: Final = re.compile(
    r"(?<![0-9A-Za-z])(?:"
    r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"  # a UUID
    r"|(?=[0-9A-Za-z]*[0-9])(?=[0-9A-Za-z]*[A-Za-z])[0-9A-Za-z]{12,64}"  # hexadecimal, ULID, base62
    r")(?![0-9A-Za-z])"
)
_PART_LABELS: Final = {"T": "a time", "R": "a random part"}


def stem_key(key: str, at: int) -> tuple[str, str]:
    """Replace a key's timestamps and random parts with ``*``. Also return the kinds found, as ``T`` and ``R``.

    ``at`` is the key's creation time. A number counts as a timestamp only if it is close to ``at``.
    """
    kinds = ""

    def mask_timestamp(match: re.Match[str]) -> str:
        nonlocal kinds
        digits = match[0].partition(".")[0]
        # Scale seconds or milliseconds to 16-digit microseconds. Keep a longer number, or one that is far from ``at``.
        if abs(int(digits) * 10 ** (16 - len(digits)) - at) > _NEAR_US if len(digits) <= 16 else True:
            return match[0]
        kinds += "T"
        return "*"

    key, time_count = _DATE_TIME.subn("*", key)
    key = _NUMBER.sub(mask_timestamp, key)
    key, random_count = _RANDOM.subn("*", key)
    return key, "".join(sorted(set(kinds + "T" * bool(time_count) + "R" * bool(random_count))))


def is_specific(text: str) -> bool:
    """Return whether a stemmed key still identifies one object, like ``order-42-*`` but not ``send-mail-*``."""
    return any(char.isdigit() for char in text)


def describe_difference(keys: Iterable[tuple[str, int]]) -> str:
    """Name the parts, timestamps or random values, in which most of the keys differ. Return '' if that is unclear.

    Each key comes with its creation time. Keys are grouped by their text without those parts (the stem), and the
    largest group must have more keys than there are groups.
    """
    ((_, kinds), count), *other_stems = Counter(stem_key(key, at) for key, at in keys).most_common()
    return " and ".join(_PART_LABELS[kind] for kind in reversed(kinds)) if count > 1 + len(other_stems) else ""
