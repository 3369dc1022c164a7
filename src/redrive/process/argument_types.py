"""Reading signatures, and errors for arguments of the wrong type.

Arguments are compared with their annotations only after a call has raised ``AttributeError`` or ``TypeError``, or a
database driver has rejected a statement. A call that works therefore pays for no check, and keeps working even if its
arguments differ from their annotations.
"""

import dataclasses
import functools
import inspect
import re
from annotationlib import Format, ForwardRef, get_annotations
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from types import CodeType, FunctionType, GeneratorType, UnionType
from typing import Any, Final, NamedTuple, Union, cast, get_args, get_origin

from redrive.errors import InvalidInput

_SYMPTOMS: Final = (AttributeError, TypeError)
_TEXT: Final = re.compile(r"(str|Sequence\[str\]|tuple\[str, \.\.\.\])( \| \w+)*")
"""Annotations of names and IDs. An error that another type causes there often does not name that type."""


def read_signature(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a function's signature, with forward references for the annotations that cannot be evaluated yet.

    An unquoted annotation can use a name that is defined later, or only for type checkers (PEP 649).
    """
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)  # noqa: TID251


def parameter_names(function: Callable[..., Any]) -> tuple[str, ...]:
    """Return a function's parameter names, except variadic ones. Unlike a signature, this triggers no import."""
    code: CodeType = inspect.unwrap(function).__code__
    return code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]


class WrongArgumentType(InvalidInput, TypeError):
    """An argument has the wrong type."""


def reports_wrong_types[F: Callable[..., Any]](function: F) -> F:
    """Make a function raise :class:`WrongArgumentType` if an argument's type made it fail."""

    def call(*args: Any, **kwargs: Any) -> Any:
        try:
            result = function(*args, **kwargs)
        except Exception as error:
            _blame_argument(function, args, kwargs, error)
            raise
        return iterate(result, args, kwargs) if type(result) is GeneratorType else result

    def iterate(items: Generator[Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Generator[Any]:
        try:
            yield from items
        except Exception as error:
            _blame_argument(function, args, kwargs, error)
            raise

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        try:
            return await function(*args, **kwargs)
        except Exception as error:
            _blame_argument(function, args, kwargs, error)
            raise

    return cast("F", functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))


class ReportsWrongTypes:
    """Applies :func:`reports_wrong_types` to the public methods of each of redrive's subclasses."""

    __slots__ = ()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if cls.__module__.startswith("redrive."):
            wrap = functools.cache(reports_wrong_types)  # an alias stays identical to its method
            for name, member in list(vars(cls).items()):
                if isinstance(member, FunctionType) and not name.startswith("_"):
                    setattr(cls, name, wrap(member))


def constructor_reports_wrong_types[C: type](cls: C) -> C:
    """Apply :func:`reports_wrong_types` to a class's constructor, even one that ``dataclass`` generated."""
    cls.__init__ = reports_wrong_types(cls.__init__)  # type: ignore[misc]
    return cls


def require_type(value: object, expected: type, name: str) -> None:
    """Check an argument that is only stored, so that no call would fail until much later."""
    if not isinstance(value, expected):
        raise _Mismatch(name, expected.__name__, value).as_error()


class _Mismatch(NamedTuple):
    """A value, or a member of it, that differs from the annotation of the parameter or field ``name``."""

    name: str
    annotation: str
    value: object
    is_member: bool = False

    def as_error(self) -> WrongArgumentType:
        problem = f"{'but contains' if self.is_member else 'not'} {type(self.value).__name__}"
        return WrongArgumentType(f"{self.name} must be {self.annotation}, {problem}", param=self.name)


def _blame_argument(function: Any, args: tuple[Any, ...], kwargs: dict[str, Any], error: Exception) -> None:
    """Raise for an argument that should be text, or that ``error`` refers to. Other errors are bugs."""
    if isinstance(error, InvalidInput) or not (isinstance(error, _SYMPTOMS) or _is_rejected_statement(error)):
        return
    try:
        bound = read_signature(function).bind(*args, **kwargs)
    except TypeError:  # Python has reported a missing or unknown argument
        return
    texts = get_annotations(function, format=Format.STRING)
    for name, value in bound.arguments.items():
        parameter = bound.signature.parameters[name]
        values = value if parameter.kind is parameter.VAR_POSITIONAL else (value,)
        for argument in values if parameter.kind is not parameter.VAR_KEYWORD else ():
            for mismatch in _mismatches(name, texts.get(name), function.__module__, argument, error):
                is_not_text = mismatch.value is not None and _TEXT.fullmatch(mismatch.annotation)
                lacks_attribute = mismatch.value is not None and getattr(error, "obj", None) is mismatch.value
                if is_not_text or lacks_attribute or f"{type(mismatch.value).__name__}'" in str(error):
                    raise mismatch.as_error() from error


def _is_rejected_statement(error: Exception) -> bool:
    """Return whether an error or its cause is a driver's ``ProgrammingError`` (PEP 249), as for a bad parameter."""
    return any(base.__name__ == "ProgrammingError" for link in (error, error.__cause__) for base in type(link).__mro__)


def _mismatches(name: str, annotation: str | None, module: str, value: object, error: Exception) -> Iterator[_Mismatch]:
    """Yield the parts of a value that differ from an annotation, including the fields of redrive's records."""
    if annotation is None:
        return

    def compare(hint: Any, member: Any) -> Iterator[_Mismatch]:
        options = get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)
        matches = [option for option in options if _may_be(member, get_origin(option) or option)]
        if not matches:
            yield _Mismatch(name, annotation, member, is_member=member is not value)
        container = matches[-1] if matches else options[0]  # a list often works in place of a tuple
        if dataclasses.is_dataclass(member) and type(member).__module__.startswith("redrive."):
            for cls in reversed(type(member).__mro__):
                for field, text in get_annotations(cls, format=Format.STRING).items():
                    yield from _mismatches(field, text, cls.__module__, getattr(member, field, None), error)
        elif isinstance(member, Iterable) and (item_hints := get_args(container)):
            is_mapping = get_origin(container) in (dict, Mapping) and isinstance(member, Mapping)
            for item in cast("Mapping[Any, Any]", member).values() if is_mapping else _items(member, error):
                yield from compare(item_hints[-1 if is_mapping else 0], item)

    yield from compare(ForwardRef(annotation, module=module).evaluate(format=Format.FORWARDREF), value)


def _items(iterable: Iterable[Any], error: Exception) -> Iterable[Any]:
    """Return a container's items. An iterator cannot be read again, so return the object on which redrive failed."""
    if isinstance(iterable, list | tuple | set | frozenset | dict | str | bytes):
        return iterable
    entry = error.__traceback__
    while entry is not None and entry.tb_next is not None:
        entry = entry.tb_next
    is_internal = entry is not None and entry.tb_frame.f_globals.get("__name__", "").startswith("redrive.")
    return [error.obj] if is_internal and isinstance(error, AttributeError) else []


def _may_be(value: object, expected: Any) -> bool:
    """Return False only if the value is certainly no instance of ``expected``."""
    try:
        return isinstance(value, int | float if expected is float else expected)
    except TypeError:  # Any, a literal, a protocol or an unresolved name
        return True
