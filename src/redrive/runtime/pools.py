"""The pools of one run of a worker."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import replace
from typing import Final

from redrive.worker.settings import WorkerSettings

_SELECTION: Final[ContextVar[tuple[object, tuple[str, ...]]]] = ContextVar("redrive_pools", default=(None, ()))
"""The application and pools of the current ``run`` or ``work`` call. One application can have several at once."""


@contextlib.contextmanager
def selecting_pools(app: object, pool: str | Sequence[str] | None) -> Iterator[None]:
    """Override the pools in the application's worker settings, in this context only. None changes nothing."""
    token = _SELECTION.set((None, ()) if pool is None else (app, WorkerSettings(pools=pool).pools))
    try:
        yield
    finally:
        _SELECTION.reset(token)


def with_selected_pools(app: object, settings: WorkerSettings, aliases: Mapping[str, str]) -> WorkerSettings:
    """Return ``settings`` with the pools that :func:`selecting_pools` has set for the application, if any.

    ``aliases`` has other names for pools.
    """
    selected_app, pools = _SELECTION.get()
    names = pools if selected_app is app else settings.pools
    pools = tuple(dict.fromkeys(aliases.get(name, name) for name in names))
    return settings if pools == settings.pools else replace(settings, pools=pools)
