"""Suggestions for misspelled names."""

from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

MIN_SIMILARITY: Final = 0.6
"""How similar a name must be to be suggested, from 0 to 1."""


def close_names(name: str, candidates: Iterable[str], similarity: float = MIN_SIMILARITY) -> list[str]:
    """Return up to three candidates that are similar to ``name``, most similar first."""
    return get_close_matches(name, list(candidates), 3, similarity)


def closest_name(name: str, candidates: Iterable[str], similarity: float = MIN_SIMILARITY) -> str | None:
    """Return the candidate that is most similar to ``name``, or None if none is similar enough."""
    return next(iter(close_names(name, candidates, similarity)), None)


def did_you_mean(name: str, candidates: Iterable[str], otherwise: str, similarity: float = MIN_SIMILARITY) -> str:
    """Return a hint that suggests the closest candidate, or ``otherwise`` if none is similar enough."""
    suggestion = closest_name(name, candidates, similarity)
    return otherwise if suggestion is None else f"did you mean {suggestion}?"
