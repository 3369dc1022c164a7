"""The request of an operation: the arguments of its method, with their types, defaults and descriptions.

The REST route, the client's method and the command's options are all derived from these fields. Options that several
operations share are a ``TypedDict``, which a method takes as ``**options: Unpack[...]``.
"""

import dataclasses
import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache
from types import UnionType
from typing import Annotated, Any, Final, TypeAliasType, Union, get_args, get_origin, get_type_hints, is_typeddict

from redrive.domain.identity import KeyPart
from redrive.domain.selectors import OMITTED
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.process.argument_types import parameter_names, read_signature

REQUIRED: Final[Any] = inspect.Parameter.empty
"""The default of a field that the caller must set."""
_SHARED_DESCRIPTIONS: Final = {
    "reason": "Explanation for the audit log.",
    "after": "Pagination cursor: the ``next`` value of the previous page.",
    "limit": "Maximum number of items to return.",
    **{parameter.name: f"{parameter.describe()}." for parameter in PARAMETERS},
}
"""The descriptions of the fields that a docstring does not describe."""


@dataclasses.dataclass(frozen=True, slots=True)
class RequestField:
    """One argument of an operation, or one field of a record that it takes."""

    name: str
    annotation: Any
    default: Any
    description: str

    @property
    def types(self) -> tuple[Any, ...]:
        """The alternatives in the annotation, other than None."""
        return tuple(member for member in union_members(self.annotation) if member is not type(None))

    @property
    def has_unit(self) -> bool:
        """Whether the field is a number of microseconds or seconds, as the end of its name shows."""
        return self.name.endswith(("_us", "_s"))

    @property
    def name_without_unit(self) -> str:
        """The name in REST and the CLI, where a duration is text that has its own unit."""
        return self.name.removesuffix("_us").removesuffix("_s")

    @property
    def accepts_none(self) -> bool:
        """Whether the annotation includes None."""
        return type(None) in union_members(self.annotation)


@cache
def request_fields(definition: Callable[..., Any]) -> Mapping[str, RequestField]:
    """Return the fields of a method, a ``TypedDict`` or a dataclass, by name.

    A method's ``actor`` and callbacks are left out, because no request can carry them.
    """
    if is_typeddict(definition):
        fields = _option_fields(definition)
    elif isinstance(definition, type):
        fields = _record_fields(definition)
    else:
        fields = _method_fields(definition)
    return {field.name: field for field in fields}


def refuse_unknown_options(method: Callable[..., Any], keywords: Iterable[str]) -> None:
    """Raise ``TypeError`` for a keyword that is not among a method's ``**options``, as Python does for a parameter."""
    names = {*request_fields(method), *parameter_names(method)}
    for keyword in keywords:
        if keyword not in names:
            options = ", ".join(sorted(request_fields(method)))
            raise TypeError(f"{method.__name__}() has no option {keyword!r}: the options are {options}")


def _method_fields(method: Callable[..., Any]) -> Iterator[RequestField]:
    hints, descriptions = type_hints(method), _descriptions(method.__doc__)
    _, *parameters = read_signature(method).parameters.values()
    for parameter in parameters:
        name, annotation = parameter.name, hints[parameter.name]
        is_callback = any(get_origin(member) is Callable for member in union_members(annotation))
        if parameter.kind is parameter.VAR_KEYWORD:
            (options,) = get_args(annotation)
            yield from request_fields(options).values()
        elif name != "actor" and not is_callback:
            yield RequestField(name, annotation, parameter.default, descriptions.get(name, ""))


def _option_fields(options: Any) -> Iterator[RequestField]:
    descriptions = _descriptions(*_docstrings_with_bases(options))
    for name, annotation in type_hints(options).items():
        default = REQUIRED if name in options.__required_keys__ else OMITTED
        yield RequestField(name, annotation, default, descriptions.get(name, ""))


def _docstrings_with_bases(options: Any) -> Iterator[str | None]:
    for base in getattr(options, "__orig_bases__", ()):
        if is_typeddict(base):
            yield from _docstrings_with_bases(base)
    yield options.__doc__


def _record_fields(record: type) -> Iterator[RequestField]:
    hints, descriptions = type_hints(record), _descriptions(record.__doc__)
    for field in dataclasses.fields(record):
        default = field.default
        if default is dataclasses.MISSING:
            default = REQUIRED if field.default_factory is dataclasses.MISSING else OMITTED
        yield RequestField(field.name, hints[field.name], default, descriptions.get(field.name, ""))


def _descriptions(*docstrings: str | None) -> dict[str, str]:
    """Return the entries of the ``Args`` and ``Attributes`` sections, by name. A later docstring takes precedence."""
    descriptions = dict(_SHARED_DESCRIPTIONS)
    for docstring in docstrings:
        section = re.search(r"^(?:Args|Attributes):\n((?:    .*\n?)+)", docstring or "", re.MULTILINE)
        for name, text in re.findall(r"^    (\w+): (.*(?:\n {8}.*)*)", section[1] if section else "", re.MULTILINE):
            descriptions[name] = " ".join(text.split())
    return descriptions


def type_hints(definition: Any) -> dict[str, Any]:
    """Return the evaluated annotations. Unlike ``get_type_hints``, this resolves the recursive type of a key."""
    return get_type_hints(definition, localns={"KeyPart": KeyPart})


def union_members(annotation: Any) -> tuple[Any, ...]:
    """Return the alternatives of a union, or else the annotation itself."""
    if isinstance(annotation, TypeAliasType):
        return union_members(annotation.__value__)
    if get_origin(annotation) is Annotated:
        return union_members(get_args(annotation)[0])
    if get_origin(annotation) in (Union, UnionType):
        return tuple(member for argument in get_args(annotation) for member in union_members(argument))
    return (annotation,)


def to_markdown(text: str) -> str:
    """Convert a docstring's cross-references and double backticks to Markdown code spans."""
    return re.sub(r":\w+:`(?:~[\w.]+\.)?", "`", text).replace("``", "`")
