"""Inserts that SQLite receives several rows at a time."""

import sqlite3
from contextlib import closing

import pytest

from redrive.ledger.sqlite.statements import parse_numbered_sql
from redrive.ledger.sqlite.tx import RawTx


@pytest.mark.parametrize("count", [0, 19, 20, 45])
@pytest.mark.parametrize("clause", ["", " ON CONFLICT DO NOTHING"])
def test_every_row_is_inserted_in_order_and_counted(count, clause):
    insert = parse_numbered_sql("INSERT INTO item (name, size, number) VALUES (?2, 7, ?1)" + clause)
    with closing(sqlite3.connect(":memory:")) as conn:
        conn.execute("CREATE TABLE item (name, size, number)")
        assert RawTx(conn).many(insert, [(number, f"item {number}") for number in range(count)]) == count
        rows = conn.execute("SELECT * FROM item ORDER BY rowid").fetchall()
    assert rows == [(f"item {number}", 7, number) for number in range(count)]
