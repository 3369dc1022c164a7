"""Typed access to a scenario's tables, with errors that name the key and the fix."""

from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from redrive.domain.limits import Rate
from redrive.domain.options import Reader, boolean, integer_in, one_of
from redrive.domain.spelling import did_you_mean
from redrive.domain.units import TEN_YEARS
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput
from redrive.ledger.records import format_span


class TomlTable:
    """A table at the dotted ``path``, whose keys must be among ``keys`` unless that is None.

    Each getter returns its default if the key is absent, and raises :class:`InvalidInput` if the value is invalid.
    """

    def __init__(self, values: dict[str, Any], path: str, keys: Sequence[str] | None) -> None:
        self.values = values
        self._path = path
        for key in values:
            if keys is not None and key not in keys:
                self.fail(key, "is not a valid key", did_you_mean(key[:80].lower(), keys, f"use {', '.join(keys)}"))

    def __contains__(self, key: str) -> bool:
        return key in self.values

    def _key_path(self, key: str) -> str:
        return f"{self._path}.{key[:80]}" if self._path else key[:80]

    def fail(self, key: str, problem: str, fix: str) -> NoReturn:
        """Raise the error for an invalid key or value."""
        raise InvalidInput(f"{self._key_path(key)} {problem}", param=self._key_path(key), hint=fix) from None

    def _read(self, key: str, default: Any, reader: Reader, fix: str) -> Any:
        """Parse a key's value with ``reader``, or return ``default`` if absent. ``fix`` is the hint for an error."""
        try:
            return reader(self.values[key], self._key_path(key)) if key in self else default
        except InvalidInput as exc:
            raise InvalidInput(exc.message, param=self._key_path(key), hint=fix) from None

    def require(self, key: str, example: str) -> None:
        """Check that a key is present."""
        if key not in self:
            self.fail(key, "is missing", f"add it, for example {key} = {example}")

    def build[T](self, make: Callable[..., T], *args: Any, **fields: Any) -> T:
        """Call a constructor that validates its arguments, and attribute its error to this table."""
        try:
            return make(*args, **fields)
        except InvalidInput as exc:
            self.fail(exc.param or "", f"is invalid: {exc.message}", exc.hint or "use a value in that range")

    def table(self, key: str, keys: Sequence[str] | None) -> TomlTable:
        """Return a nested table, which is empty if absent."""
        value = self.values.get(key, {})
        if not isinstance(value, dict):
            self.fail(key, "must be a table", f"write [{self._key_path(key)}] on its own line, with its keys below")
        return TomlTable(value, self._key_path(key), keys)

    def tables(self, key: str, keys: Sequence[str], most: int) -> list[TomlTable]:
        """Return an array of tables, numbered from 1 in errors. A single table counts as an array of one."""
        value = self.values.get(key, [])
        if isinstance(value, dict):
            return [self.table(key, keys)]
        if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
            self.fail(key, "must be a list of tables", f"write [[{self._key_path(key)}]] above the keys of each entry")
        if len(value) > most:
            self.fail(key, f"has more than {most:,} entries", "merge or remove entries")
        return [TomlTable(item, f"{self._key_path(key)}[{number}]", keys) for number, item in enumerate(value, 1)]

    def integer[T](self, key: str, default: T, least: int, most: int) -> int | T:
        """Return a whole number within inclusive bounds."""
        quotes = ", without quotes" if isinstance(self.values.get(key), str) else ""
        value: int | T = self._read(
            key, default, integer_in(least, most), f"for example {key} = {default or 10}{quotes}"
        )
        return value

    def share(self, key: str, default: float = 0.0) -> float:
        """Return a fraction from 0 to 1."""
        value = self.values.get(key, default)
        if type(value) not in (int, float) or not 0 <= value <= 1:
            self.fail(key, "must be a number from 0 to 1", f"for 5%, write {key} = 0.05")
        return float(value)

    def duration[T](self, key: str, default: T, least: int = 0, most: int = TEN_YEARS) -> int | T:
        """Return a duration in microseconds. A bare number is in seconds, as in ``redrive.toml``."""
        if key not in self:
            return default
        fix = f'for example {key} = "30s"; the units are ms, s, m, h and d'
        value: int = self._read(key, None, duration_us, fix)
        if not least <= value <= most:
            self.fail(
                key,
                f"must be at least {format_span(least)}" if value < least else f"must be at most {format_span(most)}",
                fix,
            )
        return value

    def rate(self, key: str) -> Rate | None:
        """Return a rate such as ``10/s``, or None if absent."""
        try:
            return Rate.parse(self.values[key]) if key in self else None
        except InvalidInput as exc:
            self.fail(key, f"is invalid: {exc.message}", f'for example {key} = "10/s" or "500/min"')

    def choice(self, key: str, default: str, choices: Sequence[str]) -> str:
        """Return one of ``choices``."""
        return str(self._read(key, default, one_of(choices), f'for example {key} = "{default}"'))

    def boolean(self, key: str, *, default: bool) -> bool:
        """Return true or false."""
        return bool(self._read(key, default, boolean, f"write {key} = false, without quotes"))

    def text(self, key: str, most: int) -> str:
        """Return a string of up to ``most`` characters on one line, which is empty if absent."""
        value = self.values.get(key, "")
        if not isinstance(value, str) or len(value) > most:
            self.fail(key, f"must be text of at most {most:,} characters", "write a short sentence in quotes")
        return " ".join(value.split())
