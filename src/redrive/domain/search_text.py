"""The rules by which searched text matches a delivery's key and payload."""

import json
import re
import unicodedata
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from redrive.domain import message
from redrive.domain.argument_summary import split_arguments
from redrive.domain.typed_keys import stored_text
from redrive.errors import InvalidInput

MAX_LENGTH: Final = 2_000
_WORD: Final = re.compile(
    r"""(?P<prefix> (?P<name> [\w-]+ (?=\ ?=) | [^\W\d][\w-]* ) (?: \ =\  | :\  | [=:] ) )?
        (?: "(?P<double>[^"]+)" | '(?P<single>[^']+)' | (?P<bare>\S+?) ) ,? (?!\S)""",
    re.VERBOSE,
)
_CALL: Final = re.compile(r"\s*[^\W\d][\w.-]*\((?P<arguments>.*\S)\s*\)\s*")
_NUMBER_SIGN: Final = re.compile(r"^#(?=\d)")
_INVALID_CHARACTER: Final = re.compile("[\x00\ud800-\udfff]")
_JSON: Final = json.JSONDecoder(parse_int=str, parse_float=str, parse_constant=str)
"""Keeps numbers as they were written."""
_SCALAR_MEMBER: Final = re.compile(r'"([\w-]++)"\s*+:\s*+(?:"([^"]*+)"|([\w.+-]++))')
_NO_NAME: Final = ""


class SearchWord(NamedTuple):
    """A bare word, whose ``name`` is empty, or ``name=value``."""

    name: str
    value: str
    text: str
    """The whole word, without quotes."""


class SearchText:
    """Words that must all match, ignoring case. No character is a wildcard.

    A word matches part of the key, or part of any value in the payload. ``name=value`` also matches a member at any
    depth with that whole value, or a positional argument, whose name is not stored. ``#4711`` means ``4711``,
    and a pasted call means its arguments.
    """

    def __init__(self, text: str) -> None:
        """Parse a search. Raises :class:`InvalidInput` if it is empty, too long or not valid text."""
        if not isinstance(text, str) or not text.strip() or len(text) > MAX_LENGTH:
            raise InvalidInput(f"the search must be text of 1 to {MAX_LENGTH:,} characters", param="text")
        if _INVALID_CHARACTER.search(text):
            raise InvalidInput("the search contains an invalid character", param="text", hint="type it again")
        self.whole_key = stored_text(text.strip())
        """The stored form of the key that the whole text spells."""
        call = _CALL.fullmatch(text)
        self.words: list[SearchWord] = []
        for prefix, name, double, single, bare in _WORD.findall(_fold(call["arguments"] if call else text)):
            value = double or single or (bare if prefix else _NUMBER_SIGN.sub("", bare))
            self.words.append(SearchWord(name, value, prefix + value))

    def missing_from(self, key: str, *, whole_words: bool = False) -> list[SearchWord]:
        """Return the words that are not part of a key. With ``whole_words``, part of a longer word does not count."""
        key = _fold(key)
        return [word for word in self.words if not _contains(key, word.text, whole_words)]


def split_tenant(text: str) -> tuple[str | None, str]:
    """Return the name in the first ``tenant:NAME``, and the other words. A lone word stays, as it may be a key."""
    for match in _WORD.finditer(text):
        rest = (text[: match.start()] + text[match.end() :]).strip()
        if rest and (match["prefix"] or "").lower().rstrip() == "tenant:":
            return match["double"] or match["single"] or match["bare"], rest
    return None, text


def payload_matches(words: list[SearchWord], content_type: str, payload: bytes, *, whole_words: bool = False) -> bool:
    """Return whether a payload, which may be truncated, has all the words."""
    text = payload.decode("utf-8", "replace")
    # Most payloads are ruled out before they are parsed. Escapes and Celery's UUIDs differ from their values.
    if "\\" not in text and '"__type__":"uuid"' not in text:
        folded = _fold(text)
        for word in words:
            if word.value not in folded:
                return False
    members = {(name and _fold(name), _fold(value)) for name, value in _members(content_type, text)}
    values = "\0".join(value for _, value in members)
    return all(
        _contains(values, word.text, whole_words) or (word.name, word.value) in members or (None, word.value) in members
        for word in words
    )


def _contains(text: str, word: str, is_whole: bool) -> bool:
    """Return whether ``text`` has the word. A whole word has no letter or digit next to it."""
    if is_whole:
        return re.search(rf"(?<![^\W_]){re.escape(word)}(?![^\W_])", text) is not None
    return word in text


def _members(content_type: str, text: str) -> Iterator[tuple[str | None, str]]:
    """Yield each scalar of a payload with its nearest name, which is None for a positional argument."""
    try:
        document = _JSON.decode(text)
        if content_type == message.CONTENT_TYPE and isinstance(document, dict):
            if not isinstance(body := document.get("body"), str):  # binary, and stored as Base64
                return
            text = body
            document = _JSON.decode(text)
        pending: list[tuple[str | None, Any]] = split_arguments(document)
    except ValueError, RecursionError:  # not JSON, or truncated
        yield _NO_NAME, text
        yield from ((name, quoted or bare) for name, quoted, bare in _SCALAR_MEMBER.findall(text))
        return
    while pending:
        name, value = pending.pop()
        if isinstance(value, dict):
            pending += value.items()
        elif isinstance(value, list):
            pending += ((name, item) for item in value)
        else:
            yield name, value if isinstance(value, str) else json.dumps(value)


def _fold(text: str) -> str:
    return unicodedata.normalize("NFC", text.casefold())
