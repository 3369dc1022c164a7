"""Declaration and typed reading of the options in a configuration table.

An option is declared once. Its parsing, its command-line help and its reference entry all come from the declaration.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import MISSING, dataclass, field, fields, replace
from typing import Any, Final

from redrive.domain.spelling import MIN_SIMILARITY, did_you_mean
from redrive.domain.units import SECOND, duration_text
from redrive.errors import InvalidInput

Reader = Callable[[Any, str], Any]
"""Converts a raw value, given the option's name for error messages. Raises :class:`InvalidInput`."""

_MICROSECONDS_PER_UNIT: Final = {"us": 1, "ms": 1000, "s": SECOND}


@dataclass(frozen=True, slots=True)
class Option:
    """One key of a configuration table. Calling it reads a value.

    Attributes:
        read: Validates and converts a value.
        description: The text for the reference and for ``--help``, without the default.
        default: The value if the key is absent.
        default_text: Describes a default that the value alone does not explain, such as ``unlimited`` for None.
        unit: The unit in which a duration is stored: ``us``, ``ms`` or ``s``.
        attribute: The attribute that stores the value, if its name differs from the key.
    """

    read: Reader
    description: str
    default: Any = None
    default_text: str | None = None
    unit: str | None = None
    attribute: str | None = None

    def __call__(self, raw: Any, name: str) -> Any:
        return self.read(raw, name)

    @property
    def written_default(self) -> Any:
        """The default as it is written in a file, such as ``30s`` for a duration."""
        if self.unit is None or self.default is None:
            return self.default
        return duration_text(round(self.default * _MICROSECONDS_PER_UNIT[self.unit]))

    def help(self, note: str = "") -> str:
        """Return the text for ``--help``: the description, ``note`` and the default."""
        default = self.default_text or self.written_default
        if isinstance(default, bool):
            default = "on" if default else "off"
        elif default is None or isinstance(default, tuple):
            default = ", ".join(map(str, default or ["none"]))
        return f"{self.description.removesuffix('.')}{note} (default: {default})".replace("``", "").replace('"', "")


def option(
    default: Any, read: Reader, description: str, *, key: str | None = None, secret: bool = False, **details: Any
) -> Any:
    """Declare a dataclass field as an :class:`Option`, with ``details`` for its other attributes.

    ``key`` is the name in the file, if it differs from the field's. A ``secret`` is omitted from ``repr``.
    """
    return field(
        default=default, repr=not secret, metadata={"option": Option(read, description, **details), "key": key}
    )


def options_of(model: Any, /, **declared: Option) -> dict[str, Option]:
    """Return a dataclass's options by key, with its defaults: those in ``declared``, then those on its fields."""
    defaults = {item.name: item.default for item in fields(model) if item.default is not MISSING}
    for item in fields(model):
        if "option" in item.metadata:
            declared[item.metadata.get("key") or item.name] = replace(item.metadata["option"], attribute=item.name)
    return {key: replace(entry, default=defaults.get(entry.attribute or key)) for key, entry in declared.items()}


def read_table(
    table: object,
    readers: Mapping[str, Reader],
    path: str = "",
    *,
    param: str | None = None,
    noun: str = "a setting",
    listing: str = "valid options",
    similarity: float = MIN_SIMILARITY,
) -> dict[str, Any]:
    """Read each key of a table, and return the values by attribute name.

    Args:
        table: The raw table.
        readers: The reader or :class:`Option` of each valid key.
        path: The table's dotted name, which precedes each key in error messages.
        param: The ``param`` of the error for an unknown key, or for a value that is not a table.
        noun: Completes the message for an unknown key, ``KEY is not ...``.
        listing: Introduces the valid keys in the hint, if none resembles an unknown key.
        similarity: How similar a valid key must be to be suggested.
    """
    if not isinstance(table, Mapping):
        hint = f"its options include {', '.join(list(readers)[:5])}"
        raise InvalidInput(f"{path or 'the value'} must be a table", param=param, hint=hint)
    prefix = f"{path}." if path else ""
    for key in table:
        if key not in readers:
            hint = did_you_mean(str(key), readers, f"{listing}: {', '.join(readers)}", similarity)
            raise InvalidInput(f"{prefix}{key} is not {noun}", param=param, hint=hint)
    return {getattr(readers[key], "attribute", None) or key: readers[key](table[key], prefix + key) for key in table}


@contextmanager
def errors_at(path: str = "", *, param: str | None = None, kind: type[InvalidInput] = InvalidInput) -> Iterator[None]:
    """Raise an :class:`InvalidInput` again as ``kind``, with ``path`` before its message and ``param``, if given."""
    try:
        yield
    except InvalidInput as error:
        message = f"{path}: {error.message}" if path else error.message
        raise kind(message, param=param or error.param, hint=error.hint) from None


# Readers. Their errors never quote the value, which may be a misplaced secret.


def _instance(kind: Any, expected: str, unquoted: str | None = None) -> Reader:
    """Return a function that checks that a setting's value is of type ``kind``, described as ``expected``.

    If the value is a string that matches the pattern ``unquoted``, the error suggests removing its quotes.
    """

    def read(raw: object, name: str) -> Any:
        if not isinstance(raw, kind) or (isinstance(raw, bool) and kind is not bool):
            is_quoted = isinstance(raw, str) and unquoted and re.fullmatch(unquoted, raw)
            raise InvalidInput(f"{name} must be {expected}{', without quotes' if is_quoted else ''}", param=name)
        return raw

    return read


boolean: Final = _instance(bool, "true or false", "true|false")
integer: Final = _instance(int, "a whole number", "[0-9]{1,18}")
number: Final = _instance(int | float, "a number", "[0-9.]{1,18}")
string: Final = _instance(str, "text")


def integer_in(least: int, most: int | None = None) -> Reader:
    """Return a reader for a whole number within inclusive bounds."""

    def read(raw: object, name: str) -> int:
        if isinstance(raw, bool) or not isinstance(raw, int) or raw < least or (most is not None and raw > most):
            bounds = f"of at least {least:,}" if most is None else f"from {least:,} to {most:,}"
            raise InvalidInput(f"{name} must be a whole number {bounds}", param=name)
        return raw

    return read


def one_of(choices: Collection[str], convert: Callable[[str], object] = str) -> Reader:
    """Return a reader for one of ``choices``, which it passes to ``convert``."""

    def read(raw: object, name: str) -> object:
        if not isinstance(raw, str) or raw not in choices:
            raise InvalidInput(f"{name} must be one of: {', '.join(choices)}", param=name)
        return convert(raw)

    return read


def optional(reader: Reader, word: str | None = None) -> Reader:
    """Return a reader that also accepts ``word``, such as ``never``, and converts it to None."""

    def read(raw: object, name: str) -> Any:
        try:
            return None if raw == word else reader(raw, name)
        except InvalidInput as error:
            alternative = f" ({word!r} is also valid)" if word else ""
            raise InvalidInput(error.message + alternative, param=error.param, hint=error.hint) from None

    return read
