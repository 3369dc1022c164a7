"""Passes a command's actor to every operation that it calls, so that no command can ignore the tenant setting."""

import functools
import inspect
from typing import Any, Final, cast

from redrive.domain.actor import Actor
from redrive.process.argument_types import read_signature

_UNBOUND_METHODS: Final = ("destination_names", "labels")
"""Lookups of display names. A suggested command must know whether another tenant uses the same name."""


def bind[T](backend: T, actor: Actor) -> T:
    """Return a view of an application or client in which ``actor`` is the default of every ``actor`` argument."""
    return cast("T", _ActorProxy(backend, actor))


class _ActorProxy:
    def __init__(self, target: object, actor: Actor) -> None:
        self._target = target
        self._actor = actor

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        if inspect.ismethod(value):
            return (
                functools.partial(value, actor=self._actor)
                if _takes_actor(value) and name not in _UNBOUND_METHODS
                else value
            )
        is_service = any(_takes_actor(member) for member in vars(type(value)).values() if inspect.isfunction(member))
        return _ActorProxy(value, self._actor) if is_service else value


def _takes_actor(function: Any) -> bool:
    return "actor" in read_signature(function).parameters
