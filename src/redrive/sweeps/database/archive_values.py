"""The JSON form of archived values.

PostgreSQL values are in their text form, which every type can read back exactly. SQLite values keep their storage
class: blobs, floats and invalid UTF-8, which JSON cannot carry, are tagged. In Python, invalid UTF-8 is a string with
surrogate escapes.
"""

import json
import re
import sqlite3
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Any, Final

Row = Sequence[Any]
_INTEGER_TYPES: Final = ("smallint", "integer", "bigint")
_SURROGATE_ESCAPE: Final = re.compile("[\udc80-\udcff]")


def dump_row(row: Row) -> str:
    """Encode a row as a JSON array."""
    return json.dumps(list(map(_encode_value, row)), separators=(",", ":"))


def dump_rows(rows: Iterable[Row]) -> str:
    """Encode rows as a JSON array of arrays."""
    return f"[{','.join(map(dump_row, rows))}]"


def load_row(text: str) -> list[Any]:
    """Decode the result of :func:`dump_row`."""
    return list(_DECODER.decode(text))


def decode_text(data: bytes) -> str:
    """Decode SQLite text, which may be invalid UTF-8, without loss."""
    return data.decode(errors="surrogateescape")


def export_value(value: Any, column_type: str) -> Any:
    """Return a value as exports and job payloads contain it."""
    if isinstance(value := _bindable(value), bytes):
        return f"\\x{value.hex()}"  # as PostgreSQL writes it
    if isinstance(value, float) and abs(value) == float("inf"):
        return "Infinity" if value > 0 else "-Infinity"
    if value is not None and column_type in _INTEGER_TYPES:
        return int(value)
    return value == "true" if value is not None and column_type == "boolean" else value


def register(connection: sqlite3.Connection) -> None:
    """Define the SQLite function that reads one value of an encoded row. It returns invalid UTF-8 as a blob."""
    parse = lru_cache(maxsize=1)(load_row)
    connection.create_function(
        "redrive_archived", 2, lambda row, position: None if position is None else _bindable(parse(row)[position])
    )


def _is_invalid_text(value: Any) -> bool:
    return isinstance(value, str) and not value.isascii() and _SURROGATE_ESCAPE.search(value) is not None


def _bindable(value: Any) -> Any:
    return value.encode(errors="surrogateescape") if _is_invalid_text(value) else value


def _encode_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return {"blob": value.hex()}
    if isinstance(value, float):
        return {"real": value.hex()}
    return {"text": _bindable(value).hex()} if _is_invalid_text(value) else value


def _decode_value(value: dict[str, str]) -> bytes | float | str:
    if "real" in value:
        return float.fromhex(value["real"])
    return bytes.fromhex(value["blob"]) if "blob" in value else decode_text(bytes.fromhex(value["text"]))


_DECODER: Final = json.JSONDecoder(object_hook=_decode_value)
