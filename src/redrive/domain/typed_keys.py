"""The idempotency keys that a person may mean by the text of a search."""

import json
import re
from contextlib import suppress
from typing import Final

from redrive.domain.identity import Key, encode_key, key_text
from redrive.errors import InvalidInput

_STRING: Final = re.compile(r""""(?:[^"\\]|\\.)*"?|'((?:[^'\\]|\\.)*)'?""")


def candidate_keys(text: str) -> list[Key]:
    """Return the text as a string, and as the parts of ``a/1``, ``["a", 1]`` or ``['a', 1]``."""
    keys: list[Key] = [text]
    if parts := _json_parts(text):
        keys.append(parts)
    elif "/" in text:
        keys.append(tuple(text.split("/")))
    return list(filter(_is_valid, keys))


def stored_text(text: str) -> str:
    """Return the form in which the ledger stores and displays the key."""
    return key_text(_json_parts(text) or text)


def _json_parts(text: str) -> Key:
    with suppress(ValueError, RecursionError):
        if text.startswith("[") and _is_valid(parts := tuple(json.loads(_STRING.sub(_double_quoted, text)))):
            return parts
    return None


def _double_quoted(string: re.Match[str]) -> str:
    return string[0] if string[1] is None else json.dumps(re.sub(r"\\(.)", r"\1", string[1]))


def _is_valid(key: Key) -> bool:
    try:
        encode_key(key)
    except InvalidInput:
        return False
    return True
