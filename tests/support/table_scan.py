"""Search every table of a database for text, without any knowledge of redrive's schema."""

import base64
import contextlib
import re
import sqlite3
import zlib
from collections import defaultdict

import psycopg

_POSTGRES_TABLES = """
SELECT oid::regclass::text FROM pg_class
WHERE relkind IN ('r', 'm') AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
"""


def read_tables(url):
    """Return the rows of every table, each as a dictionary."""
    if url.startswith("sqlite"):
        db, listing = (
            sqlite3.connect(url.removeprefix("sqlite:///")),
            "SELECT name FROM sqlite_master WHERE type = 'table'",
        )
    else:
        db, listing = psycopg.connect(url, options="-c row_security=off"), _POSTGRES_TABLES
    tables = {}
    with contextlib.closing(db):
        for (table,) in db.execute(listing).fetchall():
            cursor = db.execute(f"SELECT * FROM {table}")
            columns = [column[0] for column in cursor.description]
            tables[table.rpartition(".")[2]] = [dict(zip(columns, row, strict=True)) for row in cursor]
    return tables


def _decodings(data, depth=2):
    """Yield bytes, and whatever they contain in hexadecimal, Base64 or compressed form."""
    yield data
    if not depth:
        return
    with contextlib.suppress(zlib.error):
        yield from _decodings(zlib.decompress(data, zlib.MAX_WBITS | 32), depth - 1)
    for digits in re.findall(rb"(?:[0-9a-f]{2}){6,}", data):
        yield from _decodings(bytes.fromhex(digits.decode()), depth - 1)
    for digits in re.findall(rb"[\w+/-]{8,}", data):
        with contextlib.suppress(ValueError):
            yield from _decodings(base64.b64decode(digits.translate(bytes.maketrans(b"-_", b"+/")) + b"=="), depth - 1)


def matches_in(value, pattern):
    """Return the matches of a lower-case regular expression in any decoding of a value."""
    if value is None or isinstance(value, int | float):
        return set()
    data = value if isinstance(value, bytes) else str(value).encode()
    return {match for decoded in _decodings(data) for match in re.findall(pattern, decoded.decode("latin-1").lower())}


def find_text(tables, pattern):
    """Map each match of a lower-case regular expression to the columns that contain it, as ``table.column``."""
    locations = defaultdict(set)
    for table, rows in tables.items():
        for row in rows:
            for column, value in row.items():
                for match in matches_in(value, pattern):
                    locations[match].add(f"{table}.{column}")
    return dict(locations)
