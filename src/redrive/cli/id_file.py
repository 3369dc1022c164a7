"""Reads delivery IDs from a list or a table, as editors, spreadsheets and redrive's CSV export save them."""

import csv
import io
import re
from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from redrive.errors import InvalidInput
lazy from redrive.tuning.doctor.rows import decode_file

_ID: Final = re.compile(r"dlv_[0-7ilo][0-9a-tv-z]{25}", re.IGNORECASE | re.ASCII)
_DAMAGED_ID: Final = re.compile(r"^dlv_(?!ids?$)|[0-9][0-9a-z]{15}", re.IGNORECASE)
"""A cell above the first ID that is a mistyped ID rather than a title or a column name."""
_COMMENT: Final = re.compile(r"^ *#(?![,;\t]).*", re.MULTILINE)
"""A comment line. A lone ``#`` before a separator is a column name."""
_PADDING: Final = " \t\u00a0\u200b\ufeff\"'`\u2018\u2019\u201c\u201d=[],;"
_SEPARATORS: Final = ",;\t| "
_COLUMN_NAMES: Final = ("delivery", "deliveryid")
_SAMPLE_LINES: Final = 100
_HINT: Final = "put one ID (dlv_ and 26 characters) on each line, or in a CSV column named delivery"


class _IdRow(NamedTuple):
    """A row's cells without padding or quotes, and the line on which it starts."""

    line: int
    cells: list[str]

    def cell(self, column: int) -> str:
        return self.cells[column] if column < len(self.cells) else ""


def parse_ids(content: bytes, filename: str) -> list[str]:
    """Return a file's delivery IDs in order.

    Titles, headers, blank rows and ``#`` comments are skipped. Of a table, only the column of delivery IDs is read.

    Raises:
        InvalidInput: A value is not an ID, or several columns have IDs. The message names the line.
    """
    try:
        text = decode_file(content)
    except InvalidInput as error:
        raise InvalidInput(f"{filename}: {error.message}", param="id", hint=error.hint) from None
    words = text.split()
    if all(map(_ID.fullmatch, words)):
        return words
    rows = list(_read_rows(text, filename))
    start = next((index for index, row in enumerate(rows) if any(map(_ID.fullmatch, row.cells))), len(rows))
    for index, row in enumerate(rows[:start]):
        for column, cell in enumerate(row.cells):
            if re.sub("[^a-z]", "", cell.lower()) in _COLUMN_NAMES and _has_ids(rows[start:], column):
                return list(_read_column(rows[index + 1 :], column, row, filename))
        if damaged := next(filter(_DAMAGED_ID.search, row.cells), None):
            raise _invalid_id(filename, row.line, damaged)
    if rows and start == len(rows):
        message = f"{filename}, line {rows[0].line}: there is no delivery ID on this line or any other"
        raise InvalidInput(message, param="id", hint=_HINT)
    return _read_unnamed(rows[start:], rows[start - 1] if start else None, filename)


def _read_unnamed(rows: list[_IdRow], header: _IdRow | None, filename: str) -> list[str]:
    """Read the only column that has IDs or, without a header, a list with several IDs on a line."""
    columns = {column for row in rows for column, cell in enumerate(row.cells) if _ID.fullmatch(cell)}
    if len(columns) == 1:
        return list(_read_column(rows, columns.pop(), header, filename))
    if header is not None:
        raise InvalidInput(
            f"{filename}, line {header.line}: {len(columns)} columns contain delivery IDs",
            param="id",
            hint="name the column to use delivery, or delete the others",
        )
    for row in rows:
        if other := next((cell for cell in row.cells if cell and not _ID.fullmatch(cell)), None):
            raise _invalid_id(filename, row.line, other)
    return [cell for row in rows for cell in row.cells if cell]


def _has_ids(rows: list[_IdRow], column: int) -> bool:
    return any(_ID.fullmatch(row.cell(column)) for row in rows)


def _read_column(rows: list[_IdRow], column: int, header: _IdRow | None, filename: str) -> Iterator[str]:
    """Yield a column's IDs. Skip a repeated header, and empty cells, which the export has for deleted deliveries."""
    for row in rows:
        cell = row.cell(column)
        if _ID.fullmatch(cell):
            yield cell
        elif header is None or (row.cells != header.cells and (cell or len(row.cells) != len(header.cells))):
            raise _invalid_id(filename, row.line, cell or next(filter(None, row.cells)))


def _read_rows(text: str, filename: str) -> Iterator[_IdRow]:
    """Yield the rows that are not blank or comments, split at the separator that best isolates the IDs."""
    text = _COMMENT.sub("", text)
    sample = list(islice(filter(_ID.search, io.StringIO(text)), _SAMPLE_LINES))

    def count_isolated(separator: str) -> int:
        return sum(bool(_ID.fullmatch(cell.strip(_PADDING + "\n"))) for row in sample for cell in row.split(separator))

    separator = max(_SEPARATORS, key=count_isolated)
    reader = csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True)
    line = 1
    try:
        for cells in reader:
            row = _IdRow(line, [cell.strip(_PADDING) for cell in cells])
            if any("\n" in cell and _ID.search(cell) for cell in cells):
                raise csv.Error  # an unclosed quote would hide the IDs that follow it
            if any(row.cells):
                yield row
            line = reader.line_num + 1
    except csv.Error:
        message = f"{filename}, line {line}: a quote is not closed, or a value is too long"
        raise InvalidInput(message, param="id", hint=_HINT) from None


def _invalid_id(filename: str, line: int, value: str) -> InvalidInput:
    excerpt = value if len(value) <= 40 else f"{value[:40]}..."
    return InvalidInput(f"{filename}, line {line}: {excerpt!r} is not a delivery ID", param="id", hint=_HINT)
