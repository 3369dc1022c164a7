"""Task arguments that JSON stores unchanged. They skip pydantic, which is slow to import."""

import contextlib
import math
from functools import lru_cache
from types import NoneType, UnionType
from typing import TYPE_CHECKING, Any, Final, Union, cast, get_args, get_origin

from redrive.domain.payload_size import LARGEST_PAYLOAD, SizeLimit
from redrive.errors import ConfigError, PayloadInvalid
from redrive.process.fork import FORK_LOCK
from redrive.process.preload import add_to_preload

if TYPE_CHECKING:
    from redrive.jobs.tasks.codec import Codec

_CODEC_MODULE: Final = "redrive.jobs.tasks.codec"
_SCALARS: Final = (int, str, bool, float, NoneType)


class ScalarCodec:
    """Behaves as a :class:`Codec`, but creates one only for a value that needs conversion or may be invalid."""

    has_secrets = False

    def __init__(self, name: str, annotation: Any, types: tuple[type, ...]) -> None:
        self._name = name
        self._annotation = annotation
        self._types = types
        self._created_codec: Codec | None = None

    def dump_tagged(self, value: Any, limit: SizeLimit = LARGEST_PAYLOAD) -> tuple[Any, Any]:
        """Return a value's JSON form and its type tags."""
        return (value, None) if self._is_stored_unchanged(value) else self._codec.dump_tagged(value, limit)

    def load(self, stored: Any, tags: Any = None) -> Any:
        """Restore a value from its JSON form."""
        return stored if tags is None and self._is_stored_unchanged(stored) else self._codec.load(stored, tags)

    def _is_stored_unchanged(self, value: Any) -> bool:
        if type(value) not in self._types:
            return False
        if isinstance(value, int):
            return value.bit_length() < 64
        if isinstance(value, str):
            return value.isascii() or value.isprintable()  # excludes lone surrogates
        return value is None or math.isfinite(value)

    @property
    def _codec(self) -> Codec:
        self._created_codec = self._created_codec or _pydantic_codec(self._name, self._annotation)
        return self._created_codec


def preload_codec() -> None:
    """Let a worker import pydantic before it forks, although scalar arguments defer that import."""
    add_to_preload(_CODEC_MODULE)


def create_codec(name: str, annotation: Any) -> Codec | ScalarCodec:
    """Return the codec of a parameter. Raises the errors of :class:`Codec`."""
    if annotation in (Any, Any | None):
        return ScalarCodec(name, annotation, _SCALARS)
    types = get_args(annotation) if get_origin(annotation) in (Union, UnionType) else (annotation,)
    if all(member in _SCALARS for member in types):
        return ScalarCodec(name, annotation, types)
    return _pydantic_codec(name, annotation, stores_secrets=True)


def dump_object(value: object, limit: SizeLimit) -> object:
    """Return the JSON form that an object has as a task's argument, or the object itself if its type has none."""
    with contextlib.suppress(ConfigError, NameError):
        return _payload_codec(cast("Any", type(value))).dump_tagged(value, limit)[0]
    with contextlib.suppress(ConfigError, PayloadInvalid):  # a lazy string is accepted without its own annotation
        return _payload_codec(Any).dump_tagged(value, limit)[0]
    return value


@lru_cache(maxsize=256)
def _payload_codec(annotation: Any) -> Codec:
    return _pydantic_codec("payload", annotation)


def _pydantic_codec(name: str, annotation: Any, *, stores_secrets: bool = False) -> Codec:
    with FORK_LOCK:  # a fork must not interrupt an import
        from redrive.jobs.tasks.codec import Codec

        return Codec(name, annotation, stores_secrets=stores_secrets)
