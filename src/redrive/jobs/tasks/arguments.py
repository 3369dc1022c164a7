"""Conversion between a task's arguments and a job's payload, a JSON object with one member per argument."""

import contextlib
import inspect
import typing
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cached_property
from inspect import Parameter
from itertools import takewhile
from types import GenericAlias, SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

from redrive.domain.failure import Failure
from redrive.domain.payload_size import SizeLimit
from redrive.errors import ConfigError, PayloadInvalid
from redrive.jobs.tasks.decorators import accepts, may_inject
from redrive.jobs.tasks.scalar_codec import ScalarCodec, create_codec, preload_codec
from redrive.process.argument_types import read_signature
from redrive.worker.context import Context
from redrive.worker.jobs import TaskParameters

if TYPE_CHECKING:
    from redrive.jobs.tasks.codec import Codec

_ARGS: Final = "*"
"""The payload member that holds ``*args``."""
_KWARGS: Final = "**"
_TAGS: Final = _KWARGS
"""The payload member that holds type tags, as ``["types", {...}]``.

No argument can have this name.
"""
_TAGS_LABEL: Final = "types"
UNRESOLVED_ERRORS: Final = (NameError, ImportError, AttributeError)
"""The errors of an annotation whose type is defined later, or lazily imported from a module that is still loading."""
_NO_TAGS: Final[Mapping[str, Any]] = {}
_VARIADIC: Final[Mapping[object, str]] = {Parameter.VAR_POSITIONAL: _ARGS, Parameter.VAR_KEYWORD: _KWARGS}
_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


class Arguments:
    """The parameters of a task's function. Raises :class:`ConfigError` if a job could not supply them."""

    def __init__(self, function: Callable[..., Any]) -> None:
        """Inspect a task function's signature, to convert its arguments to and from a JSON payload."""
        self._function = function
        self._may_inject = may_inject(function)
        signature = read_signature(function)
        parameters = list(signature.parameters.values())
        context = self._context_annotation(parameters)
        self.takes_context = context is not None
        self.requires_context = context is Context
        if self.takes_context:
            del parameters[0]
        self.signature = signature.replace(parameters=parameters)
        """The signature that callers use, which excludes the context."""
        self._parameters = {_VARIADIC.get(parameter.kind, parameter.name): parameter for parameter in parameters}
        """The parameters by payload key: their name, or a reserved key for ``*args`` and ``**kwargs``."""
        self._required = {
            parameter.name
            for parameter in parameters
            if parameter.default is parameter.empty and parameter.kind not in _VARIADIC
        }
        self._positional = [
            (parameter.name, parameter.default) for parameter in parameters if parameter.kind in _POSITIONAL
        ]
        with contextlib.suppress(*UNRESOLVED_ERRORS):  # forward references are resolved on first use
            self._codecs = self._build_codecs(injected_if=(ConfigError,))

    def return_type(self) -> Any:
        """Resolve the function's return annotation."""
        return _resolve(self._function, self.signature.return_annotation)

    @cached_property
    def has_secrets(self) -> bool:
        """Whether a parameter's type contains a ``SecretStr`` or ``SecretBytes``. Raises for an undefined type."""
        return any(codec.has_secrets for codec in self._codecs.values())

    def dump(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], limit: SizeLimit) -> dict[str, Any]:
        """Validate a call and return its payload. Raises ``TypeError`` or :class:`InvalidInput`."""
        payload: dict[str, Any] = {}
        tags: dict[str, Any] = {}
        for member, value in self._bind(args, kwargs).items():
            codec = self._codecs.get(member) or self._injected_codecs[member]
            payload[member], member_tags = codec.dump_tagged(value, limit)
            if member_tags is not None:
                tags.update(member_tags if member == _KWARGS else {member: member_tags})
        extra = payload.pop(_KWARGS, {})
        if clashes := extra.keys() & self._parameters.keys():
            raise TypeError(f"{self._function.__name__}(): {min(clashes)!r} cannot be used as a keyword argument")
        return {**payload, **extra, _TAGS: [_TAGS_LABEL, tags]} if tags else {**payload, **extra}

    def _bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Return a call's values by payload key. Raises ``TypeError`` if they do not fit the parameters."""
        signature = self._signature_without_injected if self._may_inject else self.signature
        unnamed, converted = {}, {}
        if self._may_inject:
            converted = {name: value for name, value in kwargs.items() if name in self._injected_codecs}
            kwargs = {name: value for name, value in kwargs.items() if name not in converted}
        try:
            try:
                bound = signature.bind(*args, **kwargs).arguments
            except TypeError:
                if not self._may_inject or signature is not self.signature:
                    raise
                # A decorator may supply the missing arguments, at positions that only it knows.
                signature.bind_partial(*args, **kwargs)
                bound, unnamed = signature.bind_partial(**kwargs).arguments, {_ARGS: args} if args else {}
        except TypeError as exc:
            injected = ", ".join(sorted(self._injected_codecs))
            note = f" (the type of {injected} cannot be stored, so omit it or pass it by keyword)" if injected else ""
            raise TypeError(f"{self._function.__name__}(): {exc}{note}") from None
        named = {
            member: bound[parameter.name] for member, parameter in self._parameters.items() if parameter.name in bound
        }
        return named | unnamed | converted

    def stored_form(self, name: str, value: Any) -> Any:
        """Return the JSON form of one argument, or the value itself if the argument is not valid."""
        try:
            codecs = self._codecs
            if name in codecs:
                return codecs[name].dump_tagged(value)[0]
            return codecs[_KWARGS].dump_tagged({name: value})[0][name]
        except KeyError, PayloadInvalid:
            return value

    def load(self, payload: Any, given: Mapping[str, Any] = _NO_TAGS) -> tuple[list[Any], dict[str, Any]]:
        """Return the positional and keyword arguments in a payload and in ``given``. Raises :class:`PayloadInvalid`."""
        tags: Mapping[str, Any] = _NO_TAGS
        if payload is None:
            payload = {}
        elif not isinstance(payload, dict):
            raise PayloadInvalid("the payload of a task must be a JSON object of arguments", param="payload")
        if payload.keys() != self._required:
            payload, tags = split_tags(payload)
            self._check_names({**payload, **given})
        codecs, kwargs = self._codecs, {**given}
        for name, stored in payload.items():
            if name in codecs:
                kwargs[name] = codecs[name].load(stored, tags.get(name))
            elif name in self._injected_codecs:
                kwargs[name] = self._injected_codecs[name].load(stored, tags.get(name))
            elif _KWARGS in codecs:
                kwargs.update(codecs[_KWARGS].load({name: stored}, {name: tags[name]} if name in tags else None))
        if self._may_inject:
            return self._call_with_gaps(kwargs)
        args = [kwargs.pop(name, default) for name, default in self._positional]
        args += kwargs.pop(_ARGS, ())
        return args, kwargs

    def load_failure(self, failure: Failure, defaults: Mapping[str, Any]) -> tuple[list[Any], dict[str, Any]]:
        """Return a failure callback's arguments. ``defaults`` are those of the failed task. See :meth:`load`."""
        payload = {}
        if isinstance(failure.arguments, dict):
            payload, failure = failure.arguments, replace(failure, arguments=split_tags(failure.arguments)[0])
        else:
            defaults = {}  # the job may have had other values
        given = {name: defaults[name] for name in (defaults.keys() & self._parameters.keys()) - payload.keys()}
        given |= dict.fromkeys(self._failure_parameters(), failure)
        declared = {
            name: stored
            for name, stored in payload.items()
            if name in self._parameters or name == _TAGS or (_KWARGS in self._parameters and name != _ARGS)
        }
        return self.load({name: stored for name, stored in declared.items() if name not in given}, given)

    def collects(self, name: str) -> bool:
        """Return whether an argument with this name would go to ``**kwargs``."""
        return _KWARGS in self._parameters and name not in self._parameters

    def may_have(self, name: str) -> bool:
        """Return whether a job of this task can have an argument with this name."""
        return _KWARGS in self._parameters or name in self._parameters

    def defaults(self) -> dict[str, Any]:
        """Return the values of the arguments that a call may omit."""
        return {name: p.default for name, p in self._parameters.items() if p.default is not Parameter.empty}

    def missing_from(self, failed: TaskParameters) -> list[str]:
        """Return the arguments that this failure callback requires, and that no job of the ``failed`` task has."""
        if self._may_inject:
            return []
        with contextlib.suppress(*UNRESOLVED_ERRORS):  # checked again when a worker starts
            return sorted(name for name in self._required - self._failure_parameters() if not failed.may_have(name))
        return []

    def _failure_parameters(self) -> set[str]:
        stored = (name for name in self._parameters if name in self._codecs) if self._may_inject else self._parameters
        return {name for name in stored if is_failure_parameter(self._function, self._parameters[name])}

    def _call_with_gaps(self, values: dict[str, Any]) -> tuple[list[Any], dict[str, Any]]:
        """Build a call that leaves out the omitted arguments, so that a decorator can supply them."""
        rest, kwargs = values.pop(_ARGS, []), dict(values)
        by_position = values.keys() - self._injected_codecs.keys()  # a decorator converts an argument by its keyword
        leading = takewhile(by_position.__contains__, (name for name, _ in self._positional))
        args = [kwargs.pop(name) for name in leading]
        needs_positions = (rest and _ARGS in self._parameters) or any(
            self._parameters[name].kind is Parameter.POSITIONAL_ONLY for name in kwargs.keys() & self._parameters.keys()
        )
        if not needs_positions and accepts(self._function, args + rest, kwargs):
            return args + rest, kwargs
        args = [values.pop(name, default) for name, default in self._positional]
        return [value for value in args if value is not Parameter.empty] + rest, values

    def _check_names(self, payload: Mapping[str, Any]) -> None:
        """Raise :class:`PayloadInvalid` if a payload lacks a required argument or has an unknown one."""
        missing = self._required - payload.keys()
        if missing and self._may_inject:
            missing = missing - self._injected_codecs.keys() if self._injected_codecs else set()
        if missing:
            raise PayloadInvalid(f"{', '.join(sorted(missing))}: required argument is missing", param="payload")
        for name in payload:
            if name in self._parameters or (self._may_inject if name == _ARGS else _KWARGS in self._parameters):
                continue
            # A schedule adds its due time to every payload, and a task need not declare it.
            if name != "due" or not str(payload[name]).endswith("Z"):
                raise PayloadInvalid(f"{name}: the task has no such parameter", param="payload")

    @cached_property
    def _signature_without_injected(self) -> inspect.Signature:
        """The signature without the parameters that only a decorator can supply, or :attr:`signature` if none."""
        stored = [parameter for member, parameter in self._parameters.items() if member in self._codecs]
        return self.signature if len(stored) == len(self._parameters) else self.signature.replace(parameters=stored)

    @cached_property
    def _injected_codecs(self) -> dict[str, Codec | ScalarCodec]:
        """Codecs for the parameters whose type cannot be stored, for a value that a decorator converts to that type."""
        return {name: create_codec(name, Any) for name in self._parameters if name not in self._codecs}

    @cached_property
    def _codecs(self) -> dict[str, Codec | ScalarCodec]:
        try:
            return self._build_codecs(injected_if=(ConfigError, *UNRESOLVED_ERRORS))
        except NameError as exc:
            raise ConfigError(
                f"an annotation of {self._function.__name__}() uses the undefined name {exc.name!r}",
                hint="import or define the type at module level, outside if TYPE_CHECKING",
            ) from None
        except (ImportError, AttributeError) as exc:
            raise ConfigError(
                f"an annotation of {self._function.__name__}() uses a type that cannot be imported: {exc}",
                hint="correct the import, and use the task only after the type's module has finished loading",
            ) from exc

    def _build_codecs(self, injected_if: tuple[type[Exception], ...]) -> dict[str, Codec | ScalarCodec]:
        """Build each parameter's codec. ``injected_if`` lists the errors that leave a parameter to a decorator."""
        preload_codec()
        codecs = {_ARGS: create_codec("args", list[Any])} if self._may_inject else {}
        for member, parameter in self._parameters.items():
            with contextlib.suppress(*(injected_if if self._may_inject and parameter.kind not in _VARIADIC else ())):
                codecs[member] = create_codec(parameter.name, self._stored_type(parameter))
        return codecs

    def _stored_type(self, parameter: Parameter) -> Any:
        annotation = _resolve(self._function, parameter.annotation)
        if parameter.kind is Parameter.VAR_POSITIONAL:
            return GenericAlias(list, (annotation,))
        if parameter.kind is Parameter.VAR_KEYWORD:
            return GenericAlias(dict, (str, annotation))
        return annotation | None if parameter.default is None else annotation

    def _context_annotation(self, parameters: list[Parameter]) -> Any:
        """Return the first parameter's annotation if it receives the job's context, and otherwise None."""
        context_annotation = None
        for position, parameter in enumerate(parameters):
            if position == 0 and parameter.name in ("self", "cls", "ctx") and parameter.annotation is parameter.empty:
                raise ConfigError(
                    f"a job cannot supply the parameter {parameter.name!r} of {self._function.__name__}()",
                    hint="a task cannot be a method; to receive the job's context, declare ctx: redrive.Context",
                )
            with contextlib.suppress(*UNRESOLVED_ERRORS):
                if (annotation := _resolve(self._function, parameter.annotation)) in (Context, Context | None):
                    if position > 0 or parameter.kind not in _POSITIONAL:
                        raise ConfigError(
                            f"{parameter.name!r} must be the first positional parameter of {self._function.__name__}()",
                            hint="move the Context parameter, or call redrive.current_context() instead",
                        )
                    context_annotation = annotation
        return context_annotation


def _resolve(function: Callable[..., Any], annotation: Any) -> Any:
    """Evaluate an annotation in a function's module. Raises one of ``UNRESOLVED_ERRORS`` for a missing type."""
    if annotation is Parameter.empty:
        return Any
    namespace = getattr(inspect.unwrap(function), "__globals__", {})
    names = {type_param.__name__: type_param for type_param in getattr(function, "__type_params__", ())}
    if "Context" not in namespace:  # imported only for type checking
        names["Context"] = Context
    holder = SimpleNamespace(__annotations__={"value": annotation})
    return typing.get_type_hints(holder, namespace, names, include_extras=True)["value"]


def is_failure_parameter(function: Callable[..., Any], parameter: Parameter) -> bool:
    """Return whether a parameter is annotated :class:`Failure`. Raises one of ``UNRESOLVED_ERRORS``."""
    return _resolve(function, parameter.annotation) in (Failure, Failure | None)


def split_tags(payload: dict[str, Any]) -> tuple[dict[str, Any], Mapping[str, Any]]:
    """Separate a payload's arguments from their type tags."""
    match payload.get(_TAGS):
        case [label, dict(tags)] if label == _TAGS_LABEL:
            return {name: stored for name, stored in payload.items() if name != _TAGS}, tags
    return payload, _NO_TAGS
