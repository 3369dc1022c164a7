"""Django connection cleanup around jobs, which Django itself performs only around HTTP requests.

This module never imports Django. It acts only if the application has already done so.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from contextlib import ContextDecorator
from typing import Any, Final

_log = logging.getLogger("redrive.jobs")
_STUCK: Final = "could not close a Django database connection"
_closing: Final[set[asyncio.Task[None]]] = set()


def _database() -> Any:
    """Return ``django.db`` if Django is loaded and configured, otherwise None."""
    conf = sys.modules.get("django.conf")
    return sys.modules.get("django.db") if conf is not None and conf.settings.configured else None


def fresh_connections() -> _FreshConnections:
    """Close this thread's broken or expired connections before and after a sync handler."""
    return _FRESH


class _FreshConnections(ContextDecorator):
    def __enter__(self) -> None:
        _close_old()

    def __exit__(self, *exc: object) -> None:
        _close_old()


_FRESH: Final = _FreshConnections()


def _close_old() -> None:
    database = _database()
    if database is None:
        return
    try:
        database.close_old_connections()
    except Exception as exc:  # cleanup must not block the handler or mask its outcome
        _log.warning(_STUCK, exc_info=exc)


def drop_broken_connections() -> None:
    """Close broken connections after an async handler fails, before the next handler's query.

    Async handlers share one thread, and its connections, for Django queries. Working connections stay open regardless
    of age, because another handler may be reading from them.
    """
    if _database() is not None:
        from asgiref.sync import sync_to_async

        # That thread runs calls in order, so there is no need to await this.
        task = asyncio.ensure_future(sync_to_async(_drop_broken)())
        _closing.add(task)
        task.add_done_callback(_closed)


def _closed(task: asyncio.Task[None]) -> None:
    _closing.discard(task)
    if not task.cancelled() and (exc := task.exception()) is not None:
        _log.warning(_STUCK, exc_info=exc)


def _drop_broken() -> None:
    for connection in _database().connections.all(initialized_only=True):
        if connection.errors_occurred and not connection.in_atomic_block:
            if connection.is_usable():
                connection.errors_occurred = False
            else:
                connection.close()
