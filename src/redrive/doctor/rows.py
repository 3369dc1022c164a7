"""Reads CSV, JSON Lines, a JSON document or Celery's text output, detecting the separator and encoding."""

from __future__ import annotations

import csv
import functools
import itertools
import json
import re
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from redrive.doctor import celery_text, large_json
from redrive.doctor.cells import is_instant, parsed
from redrive.domain.text import as_utf8
from redrive.errors import InvalidInput

MAX_BYTES: Final = 100 * 1024 * 1024
"""Maximum file size."""
_SEPARATORS: Final = ",;\t|"
_HEAD: Final = 50
"""Number of lines searched for the CSV header."""
_NO_NAME: Final = frozenset('{":')
"""Characters that occur in JSON but not in column names."""
_LOG_HEAD: Final = 20_000
"""Number of characters searched for the start of JSON after leading text."""
_LISTS: Final = ("messages", "records", "tasks", "jobs", "items")
"""Keys under which SQS, Lambda, Flower and custom exports store the list of entries."""
_OWN: Final = frozenset(("id", "jobid", "messageid", "uuid", "jid", "time", "timestamp"))
"""Keys that distinguish an entry from a document that wraps a list of entries."""
_BETWEEN: Final = re.compile(r"[\s,\x1e\]]*")
_OBJECT: Final = re.compile(r'\{\s*"')
_FENCE: Final = re.compile(r"^[ \t]*```[^{[\n]*$", re.MULTILINE)
"""A Markdown code fence around a pasted log."""
_LIST: Final = re.compile(r"\[\s*(?=\{)")
"""The start of a JSON array of objects."""
_PACKED: Final = {
    b"\x1f\x8b": "compressed",
    b"\x28\xb5\x2f\xfd": "compressed",
    b"PK\x03\x04": "a spreadsheet or an archive",
    b"\xd0\xcf\x11\xe0": "a spreadsheet",
}
"""Magic numbers of binary formats: gzip, zstd, XLSX and ZIP, XLS."""
_CELL_LINES: Final = 10
"""Number of lines inspected in a multi-line cell."""
_VISIBLE: Final = re.compile(r"\S")


@dataclass(slots=True)
class LogRow:
    """A CSV row or JSON object, with names normalized by :func:`plain`."""

    place: str
    """Location for error messages, such as ``line 7`` or ``entry 7``."""
    cells: dict[str, Any]

    def get(self, *names: str) -> Any:
        """Return the first non-empty value among the named columns, or None."""
        for name in names:
            value = self.cells.get(name)
            if value is not None and value != "":
                return value
        return None

    def text(self, *names: str) -> str:
        """Return the first non-empty value as text, encoding non-strings as JSON."""
        value = self.get(*names)
        if value is None:
            return ""
        return value.strip() if isinstance(value, str) else json.dumps(value, sort_keys=True)

    def inner(self, *names: str) -> LogRow:
        """Return a cell's nested object as a row, parsing JSON text. The row is empty if there is no object."""
        value = parsed(self.get(*names))
        return LogRow(self.place, named(value) if isinstance(value, dict) else {})


@functools.lru_cache(maxsize=4096)
def plain(name: object) -> str:
    """Normalize a column name, so that ``Message ID`` and ``message_id`` compare equal."""
    return re.sub(r"[\W_]+", "", str(name)).lower()


def named(document: Mapping[Any, Any]) -> dict[str, Any]:
    """Normalize the keys of an object."""
    return {plain(name): value for name, value in document.items()}


def read(data: bytes | str, known: Collection[str], notes: list[str]) -> Iterator[LogRow]:
    """Read a file's rows. ``known`` holds the normalized column names that identify a CSV header.

    Skipped input is reported in ``notes``. Raises :class:`InvalidInput` if the file has no supported format.
    """
    text = decoded(data) if isinstance(data, bytes) else data
    start = _VISIBLE.search(text)
    if not start:
        raise _refused("the file is empty", None)
    if (events := celery_text.events(text, notes)) is not None:
        return (LogRow(place, named(event)) for place, event in events)
    if start[0] in "{[":
        return _json(text, notes)
    head = _head(text, known)
    if head.known >= 2:
        return _csv(text, head, notes)
    if _OBJECT.search(text, 0, _LOG_HEAD):
        return _json(text, notes)
    raise _refused(
        f"found no header with at least two known columns; the first line is: {text.strip().splitlines()[0][:200]}",
        "map your columns with --column time=NAME --column id=NAME",
    )


def decoded(data: bytes) -> str:
    """Decode a file and normalize its line endings. Raises :class:`InvalidInput` for a binary format."""
    for mark, kind in _PACKED.items():
        if data.startswith(mark):
            raise _refused(f"the file is {kind}", "unpack it, or save it as CSV")
    data = as_utf8(data)
    head = data[:1000]
    for encoding, zeros in (("utf-16-le", head[1::2]), ("utf-16-be", head[::2])):  # no byte order mark
        if 2 * zeros.count(0) > len(zeros):
            data = data.decode(encoding, "replace").encode()
            break
    data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("cp1252", "replace")  # Excel's default CSV encoding


@dataclass(frozen=True, slots=True)
class _CsvHeader:
    """A candidate CSV header."""

    known: int
    """Number of recognised column names."""
    separator: str
    line: int
    cells: list[str]


def _head(text: str, known: Collection[str]) -> _CsvHeader:
    top = text.split("\n", _HEAD)[:_HEAD]

    def known_of(cells: Sequence[str]) -> int:
        return len({plain(cell) for cell in cells if _NO_NAME.isdisjoint(cell)}.intersection(known))

    return max(
        (
            _CsvHeader(known_of(cells), separator, line, cells)
            for separator in _SEPARATORS
            for line, cells in _cells(top, separator)
        ),
        key=lambda head: (head.known, -head.line),
    )


def _csv(text: str, head: _CsvHeader, notes: list[str]) -> Iterator[LogRow]:
    names = [plain(cell) for cell in head.cells]
    lines = text.split("\n")
    shortest = 0
    for line, cells in _cells(lines, head.separator, head.line, len(names)):
        if cells == head.cells or not "".join(cells).strip():
            continue
        if line == len(lines) and len(cells) < shortest:  # too few cells and no trailing newline
            notes.append(f"line {line} was skipped because it appears to be cut off")
            return
        shortest = min(shortest or len(cells), len(cells))
        yield LogRow(f"line {line}", dict(zip(names, cells, strict=False)))


def _cells(
    lines: Sequence[str], separator: str, at: int = 0, width: int = sys.maxsize
) -> Iterator[tuple[int, list[str]]]:
    """Yield the rows after line ``at``, each with the number of its last line.

    A quoted cell may span lines, but many logs do not quote at all. An opening quote is therefore treated as text if it
    is never closed, or if the lines it would enclose are themselves rows of ``width`` cells.
    """

    def read() -> Iterator[list[str]]:
        return csv.reader(following(), delimiter=separator, strict=True)

    def following() -> Iterator[str]:
        nonlocal at
        while at < len(lines):
            at += 1
            yield lines[at - 1] + "\n"

    before = csv.field_size_limit(MAX_BYTES)
    try:
        rows = read()
        while at < len(lines):
            first = at
            try:
                cells = next(rows)
                over = lines[first : min(at, first + _CELL_LINES)]
                is_one = len(over) < 2 or not _are_rows(over, separator, width)
            except csv.Error:
                is_one = False
            if not is_one:
                at, rows = first + 1, read()
                cells = _alone(lines[first], separator, width)
            yield at, cells
    finally:
        csv.field_size_limit(before)


def _are_rows(lines: Sequence[str], separator: str, width: int) -> bool:
    """Return whether each line is a complete row, with a time in the same column as the first line.

    Counting separators is not enough, because a multi-line SQL statement can contain as many.
    """
    filled = [line for line in lines if line.strip(f" {separator}")]
    if len(filled) < 2 or any(line.count(separator) < width - 1 for line in filled):
        return False
    first, *others = (_alone(line, separator, width) for line in filled)
    times = [column for column, cell in enumerate(first[:width]) if is_instant(cell)]
    return all(any(is_instant(cells[column]) for column in times) for cells in others)


def _alone(line: str, separator: str, width: int) -> list[str]:
    """Split a single line into cells."""
    cells = next(csv.reader([line], delimiter=separator), [])
    return cells if len(cells) >= width else line.split(separator)


def _json(text: str, notes: list[str]) -> Iterator[LogRow]:
    """Read consecutive JSON documents, with or without newlines between them. Skip lines that are not JSON."""
    text = _FENCE.sub("", text) if "```" in text else text
    at, line, counted = _after(text, 0), 1, 0
    found = broken = 0
    first, in_list = "", False
    while at < len(text):
        line, counted = line + text.count("\n", counted, at), at
        try:
            document, end = large_json.decode(text, at)
        except (ValueError, RecursionError) as exc:
            if begun := _LIST.match(text, at):  # a large, truncated or malformed array: read its items one by one
                at, in_list = begun.end(), True
                continue
            if isinstance(exc, large_json.TooLarge):
                members = large_json.JsonMembers(text, at, lambda key: plain(key) in _LISTS)
                for item in itertools.chain.from_iterable(map(_objects, members)):
                    found += 1
                    yield LogRow(f"entry {found}", item)
                at = _after(text, members.at)
                continue
            end = text.find("\n", at)
            begin = text.find("{", at + 1, end if end >= 0 else len(text))
            if text[at] != "{" and begin >= 0:  # some collectors prefix a time or host name
                at = begin
                continue
            broken += 1
            rest = "" if at == 0 or text[at - 1] == "\n" else "the rest of "
            first = first or f"{rest}line {line} is not JSON: {text[at : at + 60].splitlines()[0]}"
            end = len(text) if end < 0 else end
        else:
            items = _objects(document)
            leading = list(itertools.islice(items, 2))
            for number, item in enumerate(itertools.chain(leading, items), 1):
                found += 1
                place = f"line {line}"
                if in_list:
                    place = f"entry {found + broken}"
                elif len(leading) > 1:
                    place = f"entry {number}" if line == 1 else f"{place}, entry {number}"
                yield LogRow(place, item)
        at = _after(text, end)
    if broken > found:
        raise _refused(first, "use JSON Lines, one JSON document, CSV, or a Celery worker log at level INFO")
    if broken:
        notes.append(f"skipped invalid JSON ({broken:,}): {first}")
    if in_list and not text[-_LOG_HEAD:].rstrip().endswith("]"):
        notes.append("the file appears to be cut off inside a JSON array; the complete entries were read")


def _after(text: str, at: int) -> int:
    match = _BETWEEN.match(text, at)
    return match.end() if match else at


def _objects(document: Any) -> Iterator[dict[str, Any]]:
    document = parsed(document)
    if isinstance(document, list):
        for item in document:
            yield from _objects(item)
    elif isinstance(document, dict):
        cells = named(document)
        if cells.keys() - {"pk"} == {"model", "fields"} and isinstance(cells["fields"], dict):  # Django's dumpdata
            yield {"pk": cells.get("pk"), **named(cells["fields"])}
            return
        for name in _LISTS if _OWN.isdisjoint(cells) else ():
            if isinstance(cells.get(name), (list, dict)):
                yield from _objects(cells[name])
                return
        values = list(document.values())
        if values and all(isinstance(value, dict) for value in values) and "ctx" not in cells:
            for value in values:  # tasks keyed by ID
                yield from _objects(value)
            return
        yield cells


def _refused(message: str, hint: str | None) -> InvalidInput:
    return InvalidInput(message, param="from", hint=hint)
