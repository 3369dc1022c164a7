"""Numbered pages, for lists that are sorted in memory."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from redrive.console.request_context import UserContext
from redrive.console.search_syntax import parse_whole_number

PAGE_SIZE: Final = 50
_MAX_PAGE: Final = 1_000_000
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ListPage(Generic[T]):
    """One page of a list: the argument of the ``pages`` macro in ``parts.html``."""

    rows: Sequence[T]
    offset: int
    total: int
    previous_url: str | None
    next_url: str | None


def paginate(visit: UserContext, path: str, query: Mapping[str, str], rows: Sequence[T]) -> ListPage[T]:
    """Return the rows that the ``page`` parameter selects, or the last page if the list has become shorter."""
    last = max(1, -(-len(rows) // PAGE_SIZE))
    number = max(1, min(parse_whole_number(visit.param("page") or "1", "page", _MAX_PAGE), last))
    offset = (number - 1) * PAGE_SIZE
    return ListPage(
        rows[offset : offset + PAGE_SIZE],
        offset,
        len(rows),
        previous_url=visit.href(path, **query, page=number - 1) if number > 1 else None,
        next_url=visit.href(path, **query, page=number + 1) if number < last else None,
    )
