"""Reads CSV, JSON Lines, a JSON document or a worker's text log, detecting the format and the separator."""

import contextlib
import csv
import functools
import itertools
import json
import re
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from redrive.domain.text import decode_text
from redrive.errors import InvalidInput
from redrive.tuning.doctor import celery_text, large_json, text_logs
from redrive.tuning.doctor.cells import is_time, parse_json
from redrive.tuning.doctor.entry import MAX_ENTRIES, MAX_ENTRY_LENGTH, check_count, check_length

MAX_BYTES: Final = 100 * 1024 * 1024
"""Maximum file size."""
_SEPARATORS: Final = ",;\t|"
_HEADER_SEARCH_LINES: Final = 50
"""Number of lines searched for the CSV header."""
_NON_HEADER_CHARS: Final = frozenset('{":')
"""Characters that occur in JSON but not in column names."""
_LOG_HEAD: Final = 20_000
"""Number of characters searched for the start of JSON after leading text."""
_LIST_KEYS: Final = ("messages", "records", "tasks", "jobs", "items")
"""Keys under which SQS, Lambda, Flower and custom exports store the list of entries."""
_ENTRY_KEYS: Final = frozenset(("id", "jobid", "messageid", "uuid", "jid", "time", "timestamp"))
"""Keys that distinguish an entry from a document that wraps a list of entries."""
_DOCUMENT_SEPARATORS: Final = re.compile(r"[\s,\x1e\]]*")
_OBJECT: Final = re.compile(r'\{\s*"')
_MARKDOWN_FENCE: Final = re.compile(r"^[ \t]*```[^{[\n]*$", re.MULTILINE)
"""A Markdown code fence around a pasted log."""
_LIST: Final = re.compile(r"\[\s*(?=\{)")
"""The start of a JSON array of objects."""
_BINARY_SIGNATURES: Final = {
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
    """A CSV row or JSON object, with names normalized by :func:`normalize_name`."""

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
        value = parse_json(self.get(*names))
        return LogRow(self.place, normalize_keys(value) if isinstance(value, dict) else {})


@functools.lru_cache(maxsize=4096)
def normalize_name(name: object) -> str:
    """Normalize a column name, so that ``Message ID`` and ``message_id`` compare equal."""
    return re.sub(r"[\W_]+", "", str(name)).lower()


def normalize_keys(document: Mapping[Any, Any]) -> dict[str, Any]:
    """Normalize the keys of an object."""
    return {normalize_name(name): value for name, value in document.items()}


def read(text: str, known: Collection[str], notes: list[str]) -> Iterator[LogRow]:
    """Read a file's rows. ``known`` holds the normalized column names that identify a CSV header.

    Skipped input is reported in ``notes``. Raises :class:`InvalidInput` if the file has no supported format.
    """
    text = text_logs.unwrap(text, notes)
    first_char = _VISIBLE.search(text)
    if not first_char:
        raise _input_error("the file is empty", None)
    if (events := celery_text.parse_events(text, notes) or text_logs.parse_sidekiq(text)) is not None:
        return (LogRow(location, normalize_keys(event)) for location, event in events)
    if first_char[0] in "{[":
        return _read_json(text, notes)
    header = _find_header(text, known)
    if header.known >= 2:
        return _read_csv(text, header, notes)
    if _OBJECT.search(text, 0, _LOG_HEAD):
        return _read_json(text, notes)
    first_line = text[first_char.start() : first_char.start() + 200].splitlines()[0].rstrip()
    raise _input_error(
        f"found no header with at least two known columns; the first line is: {first_line}",
        "map your columns with --column time=NAME --column id=NAME",
    )


def decode_file(data: bytes) -> str:
    """Decode a file and normalize its line endings. Raises :class:`InvalidInput` unless it is UTF-8 text."""
    for signature, kind in _BINARY_SIGNATURES.items():
        if data.startswith(signature):
            raise _input_error(f"the file is {kind}", "unpack it, or save it as CSV")
    return decode_text(data, "the file", "from").replace("\r\n", "\n").replace("\r", "\n")


@dataclass(frozen=True, slots=True)
class _CsvHeader:
    """A candidate CSV header."""

    known: int
    """Number of recognised column names."""
    separator: str
    line: int
    cells: list[str]
    end: int
    """Offset of the line break after the header."""


def _find_header(text: str, known_columns: Collection[str]) -> _CsvHeader:
    """Guess the CSV header and separator: the earliest of the first lines with the most recognized column names."""
    first_lines = "\n".join(text[:MAX_ENTRY_LENGTH].split("\n", _HEADER_SEARCH_LINES)[:_HEADER_SEARCH_LINES])

    def count_known(cells: Sequence[str]) -> int:
        return len(
            {normalize_name(cell) for cell in cells if _NON_HEADER_CHARS.isdisjoint(cell)}.intersection(known_columns)
        )

    return max(
        (
            _CsvHeader(count_known(cells), separator, line, cells, end)
            for separator in _SEPARATORS
            for line, cells, end in _split_rows(first_lines, separator)
        ),
        key=lambda header: (header.known, -header.line),
        default=_CsvHeader(0, "", 0, [], 0),
    )


def _read_csv(text: str, header: _CsvHeader, notes: list[str]) -> Iterator[LogRow]:
    names = [normalize_name(cell) for cell in header.cells]
    min_width = skipped_count = 0
    for line, cells, end in _split_rows(text, header.separator, header.end + 1, header.line, len(names)):
        if cells == header.cells or not "".join(cells).strip():
            check_count(skipped_count := skipped_count + 1)
            continue
        if end == len(text) and len(cells) < min_width:  # too few cells and no trailing newline
            notes.append(f"line {line} was skipped because it appears to be cut off")
            return
        min_width = min(min_width or len(cells), len(cells))
        yield LogRow(f"line {line}", dict(zip(names, cells, strict=False)))


def _split_rows(
    text: str, separator: str, offset: int = 0, line: int = 0, width: int = sys.maxsize
) -> Iterator[tuple[int, list[str], int]]:
    """Yield the rows from ``offset``, which follows line number ``line``, each with its last line and its end.

    A quoted cell may span lines, but many logs do not quote at all. An opening quote is therefore treated as text if it
    is never closed, or if the lines it would enclose are themselves rows of ``width`` cells.
    """
    blank_lines = re.compile(rf"[\s{separator}]*\n")
    old_limit = csv.field_size_limit(MAX_BYTES)
    try:
        while offset < len(text):
            if blanks := blank_lines.match(text, offset):
                line, offset = line + text.count("\n", offset, blanks.end()), blanks.end()
                continue
            cells, end = _read_row(text, offset, line + 1, separator, width)
            line, offset = line + 1 + text.count("\n", offset, end), end + 1
            yield line, cells, end
    finally:
        csv.field_size_limit(old_limit)


def _read_row(text: str, start: int, line: int, separator: str, width: int) -> tuple[list[str], int]:
    """Return the cells and the end of the row that starts at offset ``start``, on line number ``line``."""
    end = first_end = _line_end(text, start)
    check_length(end - start, line)
    if text.find('"', start, end) < 0:
        return text[start:end].split(separator), end

    def pieces() -> Iterator[str]:
        nonlocal end
        yield text[start:end] + "\n"
        while (quote := text.find('"', end)) >= 0:  # the reader asks for more only inside a quoted cell
            piece_start, end = end + 1, _line_end(text, quote)
            yield text[piece_start:end] + "\n"

    with contextlib.suppress(csv.Error):
        cells = next(csv.reader(pieces(), delimiter=separator, strict=True))
        if end == first_end or not _are_rows(text[start:end].split("\n", _CELL_LINES)[:_CELL_LINES], separator, width):
            check_length(end - start, line)
            return cells, end
    return _split_line(text[start:first_end], separator, width), first_end


def _line_end(text: str, offset: int) -> int:
    end = text.find("\n", offset)
    return len(text) if end < 0 else end


def _are_rows(lines: Sequence[str], separator: str, width: int) -> bool:
    """Return whether each line is a complete row, with a time in the same column as the first line.

    Counting separators is not enough, because a multi-line SQL statement can contain as many.
    """
    nonblank_lines = [line for line in lines if line.strip(f" {separator}")]
    if len(nonblank_lines) < 2 or any(line.count(separator) < width - 1 for line in nonblank_lines):
        return False
    first_row, *other_rows = (_split_line(line, separator, width) for line in nonblank_lines)
    time_columns = [column for column, cell in enumerate(first_row[:width]) if is_time(cell)]
    return all(any(is_time(cells[column]) for column in time_columns) for cells in other_rows)


def _split_line(line: str, separator: str, width: int) -> list[str]:
    """Split a single line into cells."""
    cells = next(csv.reader([line], delimiter=separator), [])
    return cells if len(cells) >= width else line.split(separator)


def _read_json(text: str, notes: list[str]) -> Iterator[LogRow]:
    """Read consecutive JSON documents, with or without newlines between them. Skip lines that are not JSON."""
    text = _MARKDOWN_FENCE.sub("", text) if "```" in text else text
    offset, line, counted_to = _skip_separators(text, 0), 1, 0
    entry_count = invalid_count = 0
    first_error, in_list = "", False
    while offset < len(text) and invalid_count <= MAX_ENTRIES:  # no valid log has more
        line, counted_to = line + text.count("\n", counted_to, offset), offset
        try:
            document, end = large_json.decode(text, offset)
        except (ValueError, RecursionError) as exc:
            if array_start := _LIST.match(
                text, offset
            ):  # a large, truncated or malformed array: read its items one by one
                offset, in_list = array_start.end(), True
                continue
            if isinstance(exc, large_json.TooLarge):
                members = large_json.JsonMembers(text, offset, lambda key: normalize_name(key) in _LIST_KEYS)
                for item in itertools.chain.from_iterable(map(_flatten_objects, members)):
                    entry_count += 1
                    yield LogRow(f"entry {entry_count}", item)
                offset = _skip_separators(text, members.at)
                continue
            end = _line_end(text, offset)
            brace_offset = text.find("{", offset + 1, end)
            if text[offset] != "{" and brace_offset >= 0:  # some collectors prefix a time or host name
                offset = brace_offset
                continue
            invalid_count += 1
            prefix = "" if offset == 0 or text[offset - 1] == "\n" else "the rest of "
            first_error = (
                first_error or f"{prefix}line {line} is not JSON: {text[offset : offset + 60].splitlines()[0]}"
            )
        else:
            items = _flatten_objects(document)
            first_items = list(itertools.islice(items, 2))
            for number, item in enumerate(itertools.chain(first_items, items), 1):
                entry_count += 1
                location = f"line {line}"
                if in_list:
                    location = f"entry {entry_count + invalid_count}"
                elif len(first_items) > 1:
                    location = f"entry {number}" if line == 1 else f"{location}, entry {number}"
                yield LogRow(location, item)
        offset = _skip_separators(text, end)
    if invalid_count > min(entry_count, MAX_ENTRIES):
        raise _input_error(
            first_error, "use JSON Lines, one JSON document, CSV, or a Celery or Sidekiq log at level INFO"
        )
    if invalid_count:
        notes.append(f"skipped invalid JSON ({invalid_count:,}): {first_error}")
    if in_list and not text[-_LOG_HEAD:].rstrip().endswith("]"):
        notes.append("the file appears to be cut off inside a JSON array; the complete entries were read")


def _skip_separators(text: str, offset: int) -> int:
    match = _DOCUMENT_SEPARATORS.match(text, offset)
    return match.end() if match else offset


def _flatten_objects(document: Any) -> Iterator[dict[str, Any]]:
    """Yield the job records in a JSON export, unwrapping lists, envelope objects and maps keyed by ID."""
    document = parse_json(document)
    if isinstance(document, list):
        for item in document:
            yield from _flatten_objects(item)
    elif isinstance(document, dict):
        cells = normalize_keys(document)
        if cells.keys() - {"pk"} == {"model", "fields"} and isinstance(cells["fields"], dict):  # Django's dumpdata
            yield {"pk": cells.get("pk"), **normalize_keys(cells["fields"])}
            return
        for name in _LIST_KEYS if _ENTRY_KEYS.isdisjoint(cells) else ():
            if isinstance(cells.get(name), (list, dict)):
                yield from _flatten_objects(cells[name])
                return
        values = list(document.values())
        if values and all(isinstance(value, dict) for value in values) and "ctx" not in cells:
            for value in values:  # tasks keyed by ID
                yield from _flatten_objects(value)
            return
        yield cells


def _input_error(message: str, hint: str | None) -> InvalidInput:
    return InvalidInput(message, param="from", hint=hint)
