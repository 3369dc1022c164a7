"""The search box's syntax: ``key:value`` terms and bare words, either of which can be quoted."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from typing import Any, Final, NamedTuple

from redrive.domain.spelling import closest_name
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter, Parameter
from redrive.ledger.times import read_past

MAX_LENGTH: Final = 2_000
"""Maximum number of characters in a search."""
_KEY: Final = re.compile(r"([-!]?[A-Za-z][\w-]*):")
_QUOTED: Final = re.compile(r"""(?:"((?:[^"\\]|\\.)*)"|“([^”]*)”|'([^']*)')(?=\s|$)""")
"""A quoted value. Phone keyboards type curly quotes."""
_QUOTES: Final = ('"', "“", "'")
_UNQUOTED: Final = re.compile(r"\S*")
_WORD: Final = re.compile(r"\[.*?\](?=\s|$)|\S*")
"""A bare word, or a JSON array, which may contain spaces."""
_BOOLEANS: Final = {"yes": "1", "true": "1", "1": "1", "no": "0", "false": "0", "0": "0"}
_AGES: Final = ("15m", "1h", "3h", "24h", "7d")
_MAX_CHOICES_IN_HINT: Final = 10
_SYNONYMS: Final = {
    **dict.fromkeys(("worker", "task", "job"), "handler"),
    **dict.fromkeys(("after", "from"), "since"),
    **dict.fromkeys(("before", "to"), "until"),
    "exception": "error",
    "customer": "tenant",
    "endpoint": "destination",
    "replay": "redrive",
    "user": "actor",
}
"""Names that other tools use for a key. They are suggested, but not accepted."""


class Term(NamedTuple):
    """One part of a search."""

    source: str
    """The term as it was typed."""
    key: str | None
    """None for a bare word."""
    value: str
    is_quoted: bool

    def error(self, problem: str, hint: str | None = None) -> InvalidInput:
        """Build an error that names this term."""
        return InvalidInput(f"cannot search for “{self.source}”: {problem}", param="search", hint=hint)


@dataclass(frozen=True, slots=True)
class SearchKey:
    """A filter that can be typed as ``name:value``."""

    name: str
    help: str
    kind: type[Any] = str
    """``str``, ``bool``, ``int`` or ``datetime``."""
    choices: tuple[str, ...] = ()
    """The only valid values, if there is a fixed set."""
    examples: tuple[str, ...] = ()
    maximum: int = 0
    """Largest value of an ``int``."""
    url_name: str | None = None
    """Name of the query parameter, if it differs from ``name``."""

    @classmethod
    def from_parameter(
        cls, parameter: Parameter, url_name: str, of: type[DeliveryFilter | DeadLetterFilter]
    ) -> SearchKey:
        """Derive the key for a public filter parameter, in a search of deliveries or of dead letters."""
        choices = tuple(member.value for member in parameter.kind) if issubclass(parameter.kind, Enum) else ()
        kind = str if choices else parameter.kind
        return cls(parameter.name, parameter.describe(of), kind, choices, maximum=parameter.maximum, url_name=url_name)

    @property
    def param(self) -> str:
        """Name of the query parameter."""
        return self.url_name or self.name

    @property
    def suggestions(self) -> tuple[str, ...]:
        """Values to offer while the user types."""
        return self.choices or {bool: ("yes", "no"), datetime: _AGES}.get(self.kind, self.examples)

    def encode(self, value: str, now: int) -> str:
        """Convert a typed value to its form in a URL. Raises :class:`InvalidInput` if the value is invalid."""
        if self.kind is bool:
            if value.lower() not in _BOOLEANS:
                raise InvalidInput(f"{self.name} must be yes or no")
            return _BOOLEANS[value.lower()]
        if self.kind is int:
            return str(parse_whole_number(value, self.name, self.maximum))
        if self.kind is datetime:
            return _encode_time(value, now, self.name)
        if self.choices and value.lower() not in self.choices:
            suggestion = closest_name(value.lower(), self.choices)
            others = " and others" if len(self.choices) > _MAX_CHOICES_IN_HINT else ""
            raise InvalidInput(
                f"{value} is not a valid {self.name}",
                hint=f"did you mean {self.name}:{suggestion}?"
                if suggestion
                else f"the values are {', '.join(self.choices[:_MAX_CHOICES_IN_HINT])}{others}",
            )
        return value.lower() if self.choices else value

    def decode(self, text: str) -> str:
        """Convert a query parameter's value to the form in which it is typed."""
        return ("no" if text == "0" else "yes") if self.kind is bool else text


def parse_whole_number(text: str, param: str, maximum: int) -> int:
    """Parse a number from 0 to ``maximum``. Raises :class:`InvalidInput`."""
    if not (text.isdecimal() and len(text) < 19 and int(text) <= maximum):
        raise InvalidInput(f"{param} must be a whole number from 0 to {maximum:,}", param=param)
    return int(text)


def _encode_time(text: str, now: int, name: str) -> str:
    """Validate an age or a timestamp. A timestamp without a time zone is in UTC, like every time in the console."""
    try:
        read_past(text, now, name, zone=UTC)
    except InvalidInput as exc:
        raise InvalidInput(exc.message, hint=f"for example {name}:3h or {name}:2026-08-21T03:00") from None
    return text


def split_terms(text: str) -> Iterator[Term]:
    """Split a search into terms. Only a term's first colon separates the key from the value.

    Raises:
        InvalidInput: The text is too long, or has a control character, an unclosed quote or an empty value.
    """
    if len(text) > MAX_LENGTH:
        raise InvalidInput(f"the search is longer than {MAX_LENGTH:,} characters", param="search", hint="shorten it")
    if re.search(r"[\x00-\x08\x0e-\x1f\x7f]", text):
        raise InvalidInput("the search contains a control character", param="search", hint="type it again")
    while text := text.lstrip():
        key = _KEY.match(text)
        start = key.end() if key else 0
        is_quoted = text.startswith(_QUOTES, start)
        match = (_QUOTED if is_quoted else _UNQUOTED if key else _WORD).match(text, start)
        if match is None:
            raise Term(text, None, "", True).error("a quote is not closed", "end the value with a quote and a space")
        value = match[match.lastindex or 0]
        if match.lastindex == 1:
            value = re.sub(r'\\(["\\])', r"\1", value)
        term = Term(text[: match.end()], key[1] if key else None, value.strip(), is_quoted)
        if not term.value:
            raise term.error("the value is missing", "type it right after the colon, without a space" if key else None)
        yield term
        text = text[match.end() :]


def quote_value(value: str) -> str:
    """Quote a value if :func:`split_terms` would otherwise read it differently."""
    if value.startswith(_QUOTES) or re.search(r"\s", value):
        return '"' + re.sub(r'(["\\])', r"\\\1", value) + '"'
    return value


def find_key(name: str, keys: Sequence[SearchKey]) -> SearchKey | None:
    """Find a key by its name in the API, the CLI or a console URL, ignoring case."""
    name = name.lower().replace("-", "_")
    return next((key for key in keys if name in (key.name, key.param)), None)


def suggest_key(name: str, keys: Sequence[SearchKey], similarity: float) -> str | None:
    """Return the name of the key that the user probably meant."""
    names = {key.name: key.name for key in keys}
    candidates = {synonym: target for synonym, target in _SYNONYMS.items() if target in names} | names
    return candidates.get(closest_name(name.lower(), candidates, similarity) or "")
