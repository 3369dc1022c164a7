"""Numbered pages, for lists that are sorted in memory."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from redrive.console.request_context import UserContext
from redrive.console.search_syntax import parse_whole_number

PAGE_SIZE: Final = 50
_MAX_PAGE: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class ListPage[T]:
    """One page of a list: the argument of the ``pages`` macro in ``parts.html``."""

    rows: Sequence[T]
    offset: int
    total: int
    previous_url: str | None
    next_url: str | None


def page_number(visit: UserContext) -> int:
    """Return the ``page`` parameter."""
    return max(1, parse_whole_number(visit.param("page") or "1", "page", _MAX_PAGE))


def _offset(visit: UserContext, total: int) -> int:
    return min(page_number(visit) - 1, max(0, total - 1) // PAGE_SIZE) * PAGE_SIZE


def paginate[T](visit: UserContext, path: str, query: Mapping[str, str], rows: Sequence[T]) -> ListPage[T]:
    """Return the rows that the ``page`` parameter selects, or the last page if the list has become shorter."""
    offset = _offset(visit, len(rows))
    return page_of(visit, path, query, rows[offset : offset + PAGE_SIZE], len(rows))


def page_of[T](visit: UserContext, path: str, query: Mapping[str, str], rows: Sequence[T], total: int) -> ListPage[T]:
    """Add the position and links to rows that are already the requested page of ``total`` rows."""
    offset = _offset(visit, total)
    number = offset // PAGE_SIZE + 1
    return ListPage(
        rows,
        offset,
        total,
        previous_url=visit.href(path, **query, page=number - 1) if number > 1 else None,
        next_url=visit.href(path, **query, page=number + 1) if offset + PAGE_SIZE < total else None,
    )
