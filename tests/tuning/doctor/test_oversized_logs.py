"""The limits on an entry's size and on the number of entries apply to every format."""

import tracemalloc

import pytest

from redrive.errors import InvalidInput
from redrive.tuning.doctor import entry, rows

HEADER = "time,id,error\n"
ROW = "2026-01-01T00:00:00Z,1,"


def read(text):
    return list(rows.read(text, {"time", "id", "error"}, []))


@pytest.mark.parametrize("cell", ["x" * 200, '"' + "x\n" * 100 + '"'], ids=["one line", "quoted"])
def test_oversized_csv_row_is_refused(monkeypatch, cell):
    monkeypatch.setattr(entry, "MAX_ENTRY_LENGTH", 100)
    with pytest.raises(InvalidInput, match="line 3: an entry is larger"):
        read(f"{HEADER}\n{ROW}{cell}\n")


@pytest.mark.parametrize("cell", ["timeout", '"never closed'])
def test_blank_lines_need_no_memory_of_their_own(cell):
    text = f"{HEADER}{ROW}{cell}\n" + "\n" * 500_000 + f"{ROW}\n"
    tracemalloc.start()
    try:
        places = [row.place for row in read(text)]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert places == ["line 2", "line 500003"]
    assert peak < 3 * len(text)


def test_skipped_rows_are_limited(monkeypatch):
    monkeypatch.setattr(entry, "MAX_ENTRIES", 5)
    with pytest.raises(InvalidInput, match="more than 5 entries"):
        read(HEADER + '"",""\n' * 6)
