"""Conversion between a task's arguments and a job's payload, a JSON object with one member per argument."""

from __future__ import annotations

import contextlib
import inspect
import sys
import typing
from collections.abc import Callable, Mapping
from functools import cached_property
from inspect import Parameter
from types import GenericAlias, SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

from redrive.errors import ConfigError, PayloadInvalid
from redrive.worker.context import Context

if TYPE_CHECKING:
    from redrive.tasks.codec import Codec

_ARGS: Final = "*"
"""The payload member that holds ``*args``."""
_KWARGS: Final = "**"
_VARIADIC: Final[Mapping[object, str]] = {Parameter.VAR_POSITIONAL: _ARGS, Parameter.VAR_KEYWORD: _KWARGS}
_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


class Arguments:
    """The parameters of a task's function. Raises :class:`ConfigError` if a job could not supply them."""

    def __init__(self, function: Callable[..., Any]) -> None:
        """Inspect a task function's signature, to convert its arguments to and from a JSON payload."""
        self._function = function
        self._namespace = getattr(inspect.unwrap(function), "__globals__", {})
        signature = _signature(function)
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
        with contextlib.suppress(NameError):  # forward references are resolved on first use
            self._codecs = self._build_codecs()

    def resolve(self, annotation: Any) -> Any:
        """Evaluate an annotation in the function's module. Raises ``NameError`` if it uses an undefined name."""
        if annotation is Parameter.empty:
            return Any
        names = {type_param.__name__: type_param for type_param in getattr(self._function, "__type_params__", ())}
        if "Context" not in self._namespace:  # imported only for type checking
            names["Context"] = Context
        holder = SimpleNamespace(__annotations__={"value": annotation})
        return typing.get_type_hints(holder, self._namespace, names, include_extras=True)["value"]

    def return_type(self) -> Any:
        """Resolve the function's return annotation."""
        return self.resolve(self.signature.return_annotation)

    def dump(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Validate a call and return its payload. Raises ``TypeError`` or :class:`PayloadInvalid`."""
        try:
            bound = self.signature.bind(*args, **kwargs).arguments
        except TypeError as exc:
            raise TypeError(f"{self._function.__name__}(): {exc}") from None
        payload = {
            member: self._codecs[member].dump(bound[parameter.name])
            for member, parameter in self._parameters.items()
            if parameter.name in bound
        }
        extra = payload.pop(_KWARGS, {})
        if clashes := extra.keys() & self._parameters.keys():
            raise TypeError(f"{self._function.__name__}(): {min(clashes)!r} cannot be used as a keyword argument")
        return {**payload, **extra}

    def stored_form(self, name: str, value: Any) -> Any:
        """Return the JSON form of one argument, or the value itself if the argument is not valid."""
        try:
            codecs = self._codecs
            return codecs[name].dump(value) if name in codecs else codecs[_KWARGS].dump({name: value})[name]
        except (KeyError, PayloadInvalid):
            return value

    def load(self, payload: Any) -> tuple[list[Any], dict[str, Any]]:
        """Return the positional and keyword arguments in a payload. Raises :class:`PayloadInvalid`."""
        if payload is None:
            payload = {}
        elif not isinstance(payload, dict):
            raise PayloadInvalid("the payload of a task must be a JSON object of arguments", param="payload")
        if payload.keys() != self._required:
            self._check_names(payload)
        codecs, kwargs = self._codecs, {}
        for name, stored in payload.items():
            if name in codecs:
                kwargs[name] = codecs[name].load(stored)
            elif _KWARGS in codecs:
                kwargs.update(codecs[_KWARGS].load({name: stored}))
        args = [kwargs.pop(name, default) for name, default in self._positional]
        args += kwargs.pop(_ARGS, ())
        return args, kwargs

    def _check_names(self, payload: Mapping[str, Any]) -> None:
        """Raise :class:`PayloadInvalid` if a payload lacks a required argument or has an unknown one."""
        if not self._required <= payload.keys():
            missing = ", ".join(sorted(self._required - payload.keys()))
            raise PayloadInvalid(f"{missing}: required argument is missing", param="payload")
        for name in payload:
            if name in self._parameters or (_KWARGS in self._parameters and name != _ARGS):
                continue
            # A schedule adds its due time to every payload, and a task need not declare it.
            if name != "due" or not str(payload[name]).endswith("Z"):
                raise PayloadInvalid(f"{name}: the task has no such parameter", param="payload")

    @cached_property
    def _codecs(self) -> dict[str, Codec]:
        try:
            return self._build_codecs()
        except NameError as exc:
            raise ConfigError(
                f"an annotation of {self._function.__name__}() uses the undefined name {exc.name!r}",
                hint="import or define the type at module level, outside if TYPE_CHECKING",
            ) from None

    def _build_codecs(self) -> dict[str, Codec]:
        from redrive.tasks.codec import Codec

        return {
            member: Codec(parameter.name, self._stored_type(parameter))
            for member, parameter in self._parameters.items()
        }

    def _stored_type(self, parameter: Parameter) -> Any:
        annotation = self.resolve(parameter.annotation)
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
            with contextlib.suppress(NameError):
                if (annotation := self.resolve(parameter.annotation)) in (Context, Context | None):
                    if position > 0 or parameter.kind not in _POSITIONAL:
                        raise ConfigError(
                            f"{parameter.name!r} must be the first positional parameter of {self._function.__name__}()",
                            hint="move the Context parameter, or call redrive.current_context() instead",
                        )
                    context_annotation = annotation
        return context_annotation


def _signature(function: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    else:
        return inspect.signature(function)
