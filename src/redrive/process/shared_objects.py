"""Make SQLAlchemy objects safe to share between threads on CPython 3.11.

CPython creates an object's ``__dict__`` on first use, which for SQLAlchemy's objects is when a statement is built or
compiled. If a garbage collection switches threads at that moment, 3.11 can create it twice and corrupt memory.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator

import sqlalchemy as sa
from sqlalchemy.sql import sqltypes


def create_dicts(*roots: object) -> None:
    """Create the ``__dict__`` of every SQLAlchemy object in ``roots``, before other threads can use them.

    A module that defines tables, types or statements passes its ``globals()`` at the end of its import.
    """
    if sys.version_info < (3, 12):
        for instance in _find_instances(roots):
            getattr(instance, "__dict__", None)


def _find_instances(roots: tuple[object, ...]) -> Iterator[object]:
    """Yield the instances of SQLAlchemy's classes that are reachable through each other and through containers."""
    pending, visited = list(roots), {}
    while pending:
        value = pending.pop()
        if id(value) not in visited:
            visited[id(value)] = value
            if any(str(base.__module__).startswith("sqlalchemy.") for base in type(value).__mro__):
                if not issubclass(type(value), type):
                    yield value
                    pending += gc.get_referents(value)
            elif issubclass(type(value), dict | list | tuple | set | frozenset):
                pending += gc.get_referents(value)


create_dicts(vars(sqltypes), sa.true(), sa.false(), sa.null())  # SQLAlchemy's own singletons
