"""Command output. Data goes to stdout as a table, JSON or JSON Lines. Messages go to stderr."""

import contextlib
import copy
import enum
import json
import logging
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from rich.console import Console
from rich.table import Table
from rich.text import Text
lazy from rich.progress import BarColumn, MofNCompleteColumn, TextColumn, TimeRemainingColumn
lazy from rich.progress import Progress as Bar

from redrive.domain.hints import HintBuilder, find_commands
from redrive.domain.redaction import redact_credentials
from redrive.domain.text import escape_controls as escape_controls
from redrive.domain.text import indent_escaped
from redrive.domain.text import plural as plural
from redrive.errors import RedriveError
from redrive.log_redaction import LOGGERS, redact_own_logs, redact_traceback
from redrive.process.dry_run import current_dry_run, describe_change
from redrive.process.running_job import running_job
lazy from redrive.ledger.records import Count
lazy from redrive.ledger.times import format_ago as format_ago
lazy from redrive.ledger.times import format_utc as format_utc
lazy from redrive.logs import JsonFormatter, may_suggest_commands

_ATTEMPT_LOGGER: Final = "redrive.worker.attempts"
_STYLES: Final = {
    "delivered": ("●", "green"),
    "no_op": ("●", "green"),
    "waiting": ("○", "cyan"),
    "leased": ("◐", "blue"),
    "held": ("‖", "yellow"),
    "paused": ("‖", "yellow"),
    "dead": ("✗", "red"),
    "cancelled": ("⊘", "bright_black"),
    "enabled": ("●", "green"),
    "disabled": ("‖", "yellow"),
    "open": ("✗", "red"),
    "unknown": ("?", "yellow"),
    "retryable": ("↻", "yellow"),
    "permanent": ("✗", "red"),
}
Cell = str | Text
"""Text to print. Commands in a ``str`` get the user's connection options, but a ``Text`` is never changed."""
_HINT_COLUMNS: Final = frozenset({"COMMAND", "HINT", "WHAT TO DO"})
"""The only table columns in which commands are completed."""
_DATA_FIELDS: Final = frozenset(
    {"arguments", "description", "destination", "event", "key", "lock", "message", "progress", "reason"}
    | {"requested by", "sequence", "tenant", "tenants"}
)
"""Labels of the fields that show user data, in which commands are never completed."""


class _CommandText(str):
    """Text with a command, which a line break would make impossible to paste."""

    __slots__ = ()


class OutputMode(enum.StrEnum):
    """An output format."""

    TABLE = "table"
    JSON = "json"
    JSONL = "jsonl"


class NotConfirmed(RedriveError):
    """A destructive command was not confirmed; nothing was changed."""

    code = "not_confirmed"
    exit_status = 3


def verbatim(text: str, style: str = "") -> Text:
    """Mark a line or field as user data, so that anything in it that resembles a command is printed unchanged."""
    return Text(escape_controls(text), style=style)


def format_time(us: int, now: int) -> str:
    """Format a time as both relative and absolute: ``3 min ago (2026-08-21 02:00:00Z)``."""
    return f"{format_ago(us, now)} ({format_utc(us)})"


def format_count(count: Count, noun: str) -> str:
    """Format a possibly capped count with its noun: ``100,000+ deliveries``."""
    plural_noun = plural(2, noun).partition(" ")[2]
    return plural(1, noun) if count.count == 1 and not count.more else f"{count} {plural_noun}"


class TextFormatter(logging.Formatter):
    """A log formatter that removes credentials, and stops user text from injecting escapes or forging log lines."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a copy of the record, because the record caches the traceback of whichever formatter ran first."""
        record = copy.copy(record)
        if record.exc_info:
            record.exc_text = None
        return super().format(record)

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - overrides the base class
        """Format the message as one escaped line that names the running job."""
        if record.name not in LOGGERS:
            record.message = redact_credentials(record.message)
        if (job := running_job()) is not None and job.delivery_id not in record.message:
            record.message = f"{job.delivery_id}: {record.message}"
        return escape_controls(super().formatMessage(record))

    def formatException(self, ei: Any) -> str:  # noqa: N802
        """Escape and indent the traceback, so that none of its lines looks like a log record."""
        return indent_escaped(redact_traceback(super().formatException(ei)))


class Output:
    """One command's output. ``verbosity`` is -1 (quiet), 0, 1 (-v) or 2 (-vv)."""

    def __init__(self, mode: OutputMode = OutputMode.TABLE, *, verbosity: int = 0, no_input: bool = False) -> None:
        self.mode = mode
        self.verbosity = verbosity
        self.no_input = no_input
        self.hints = HintBuilder()
        """Adds the user's connection options to the commands in messages."""
        self._has_printed_ledger_option = False
        self._json_formatter: JsonFormatter | None = None
        self.out = Console(file=sys.stdout, highlight=False, emoji=False, markup=False)
        self.err = Console(file=sys.stderr, highlight=False, emoji=False, markup=False)

    @property
    def is_table(self) -> bool:
        """Whether the output is human-readable rather than JSON."""
        return self.mode is OutputMode.TABLE

    @property
    def is_piped(self) -> bool:
        """Whether stdout is not a terminal."""
        return not self.out.is_terminal

    # --- suggested commands -------------------------------------------------------------------------

    def complete_commands(self, text: str) -> str:
        """Add the connection options to the commands in text that is about to be printed."""
        completed = self.hints.apply(text)
        self._has_printed_ledger_option |= completed != text and "ledger" in self.hints.options
        return completed

    def _complete_cell(self, cell: Cell) -> Cell:
        return _CommandText(self.complete_commands(cell)) if isinstance(cell, str) and find_commands(cell) else cell

    def _complete_record(self, record: logging.LogRecord) -> bool:
        """Complete the commands in one of redrive's own log records."""
        if may_suggest_commands(record):
            with contextlib.suppress(Exception):  # the handler reports a record that cannot be formatted
                message = self._json_formatter.message_of(record) if self._json_formatter else record.getMessage()
                if (completed := self.complete_commands(message)) != message:
                    record.msg, record.args = completed, ()
        return True

    def explain_omitted_password(self) -> None:
        """Print how to supply the ledger's password, if it was left out of a printed command."""
        if self._has_printed_ledger_option and self.hints.password_note:
            self.note(f"note: {self.hints.password_note}")

    # --- data ---------------------------------------------------------------------------------------

    def document(self, data: Any) -> None:
        """Print one JSON document, on a single line in ``jsonl`` mode."""
        if current_dry_run() is not None and isinstance(data, dict):
            data = {**data, "dry_run": True}
        indent = 2 if self.mode is OutputMode.JSON else None
        self._write(json.dumps(data, indent=indent, allow_nan=False) + "\n")

    def result(self, text: str, document: Any) -> None:
        """Print a command's result as one line, or as a document in the JSON modes."""
        if self.is_table:
            self.line(text)
        else:
            self.document(document)

    def records(self, items: Iterable[Mapping[str, Any]], after: Mapping[str, Any] | None = None) -> None:
        """Stream a list as ``{"items": [...], ...after}``, or as one line per item in ``jsonl`` mode."""
        if self.mode is OutputMode.JSONL:
            for item in items:
                self._write(json.dumps(item, allow_nan=False) + "\n")
            return
        self._write('{"items": [')
        is_first = True
        for item in items:
            self._write(("\n  " if is_first else ",\n  ") + json.dumps(item, allow_nan=False))
            is_first = False
        trailer = "".join(f", {json.dumps(key)}: {json.dumps(value)}" for key, value in (after or {}).items())
        self._write(("" if is_first else "\n") + f"]{trailer}}}\n")

    def table(
        self,
        head: Sequence[str],
        rows: Iterable[Sequence[Cell]],
        *,
        right: Sequence[str] = (),
        max_width: int = sys.maxsize,
    ) -> None:
        """Print a table. Piped output has one line per row, without truncation or colour.

        In piped output, a cell that is longer than ``max_width`` shifts its own row instead of widening the column.
        """
        if hint_columns := {column for column, name in enumerate(head) if name in _HINT_COLUMNS}:
            rows = (
                [self._complete_cell(cell) if column in hint_columns else cell for column, cell in enumerate(row)]
                for row in rows
            )
        if not self.out.is_terminal:
            self._write_plain_table([list(head), *([_flatten_cell(cell) for cell in row] for row in rows)], max_width)
            return
        rich_table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
        for name in head:
            rich_table.add_column(name, justify="right" if name in right else "left", overflow="fold")
        footnotes: list[str] = []  # a column would wrap a command
        for row in rows:
            cells = list(row)
            for column, cell in enumerate(row):
                if isinstance(cell, _CommandText):
                    footnotes.append(cell)
                    cells[column] = f"see [{len(footnotes)}]"
            rich_table.add_row(*map(_to_text, cells))
        self.out.print(rich_table)
        for number, footnote in enumerate(footnotes, 1):
            self.out.print(_to_text(f"[{number}] {footnote}"), soft_wrap=True)

    def print_fields(self, pairs: Iterable[tuple[str, Cell]]) -> None:
        """Print label and value pairs in two columns."""
        pairs = [(name, value if name in _DATA_FIELDS else self._complete_cell(value)) for name, value in pairs]
        if not self.out.is_terminal:
            self._write_plain_table([[name, _flatten_cell(value)] for name, value in pairs])
            return
        width = max((len(name) for name, _ in pairs), default=0)
        for name, value in pairs:
            if isinstance(value, _CommandText):
                self.out.print(Text.assemble((name.ljust(width + 2), "bold"), _to_text(value)), soft_wrap=True)
                continue
            rich_table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), show_header=False)
            rich_table.add_column(style="bold", no_wrap=True)
            rich_table.add_column(overflow="fold")
            rich_table.add_row(name.ljust(width), _to_text(value))
            self.out.print(rich_table)

    def line(self, text: Cell, style: str = "") -> None:
        """Print one line of human-readable data."""
        text = self._complete_cell(text)
        if not self.out.is_terminal:
            self._write(_flatten_cell(text) + "\n")
            return
        self.out.print(_to_text(text, style), soft_wrap=isinstance(text, _CommandText))

    def raw(self, text: str) -> None:
        """Print text without escaping or wrapping, ending it with a newline."""
        self._write(text if text.endswith("\n") or not text else text + "\n")

    def format_state(self, word: str, shown: str | None = None) -> Text:
        """Return the name of a state with its icon and colour."""
        icon, style = _STYLES.get(word, ("·", ""))
        if not (self.out.encoding or "").lower().startswith("utf"):
            icon = "*"
        text = escape_controls(shown if shown is not None else word)
        return Text(f"{icon} {text}" if self.out.is_terminal else text, style=style)

    def _write_plain_table(self, rows: list[list[str]], max_width: int = sys.maxsize) -> None:
        widths = [max(len(cell) for cell in column if len(cell) <= max_width) for column in zip(*rows, strict=True)]
        for row in rows:
            cells = (cell.ljust(width) for cell, width in zip(row, widths, strict=True))
            self._write("  ".join(cells).rstrip() + "\n")

    def _write(self, text: str) -> None:
        encoding = getattr(sys.stdout, "encoding", None) or "utf-8"
        if not encoding.lower().startswith("utf"):
            text = text.removeprefix("\ufeff")  # only Unicode has a byte-order mark
        sys.stdout.write(text.encode(encoding, "backslashreplace").decode(encoding))

    # --- messages -----------------------------------------------------------------------------------

    def note(self, text: str) -> None:
        """Print an informational message to stderr, except with ``-q`` or JSON output."""
        if self.verbosity >= 0 and self.is_table:
            self.print_stderr(text)

    def print_stderr(self, text: str) -> None:
        """Print a message to stderr in every mode."""
        if not self._log_as_json(logging.INFO, text):
            self._print_message(text)

    def _print_message(self, text: str, label: str = "", style: str = "") -> None:
        """Print one labelled line to stderr. It is wrapped only on a terminal, and only if it has no command."""
        with contextlib.suppress(OSError):  # keep the order of data and messages when both go to one pipe
            sys.stdout.flush()
        message = Text.assemble((label, style), escape_controls(self.complete_commands(text)))
        self.err.print(message, soft_wrap=not self.err.is_terminal or bool(find_commands(text)))

    def warn(self, text: str) -> None:
        """Print a warning to stderr, except with JSON output, which reserves stderr for one error document."""
        if self.is_table and not self._log_as_json(logging.WARNING, text):
            self._print_message(text, "warning: ", "bold yellow")

    def failure(self, shown: Mapping[str, Any]) -> None:
        """Print an error and its hint to stderr, as one document in the JSON modes."""
        if not self.is_table:
            hint = {"hint": self.complete_commands(shown["hint"])} if shown.get("hint") else {}
            sys.stderr.write(json.dumps({"error": {**shown, **hint}}) + "\n")
            return
        if self._log_as_json(logging.ERROR, "; ".join(filter(None, (shown["message"], shown.get("hint"))))):
            return
        self._print_message(shown["message"], "error: ", "bold red")
        if shown.get("hint"):
            for number, line in enumerate(shown["hint"].split("\n")):
                self._print_message(line, "" if number else "hint: ", "bold")

    def confirm(self, question: str, *, yes: bool) -> None:
        """Prompt for confirmation. Raise :class:`NotConfirmed` if the user declines or cannot be prompted.

        A dry run does not prompt. It reports the question as a change, so start the question with a verb.
        """
        describe_change(question.rpartition("?")[0] or question)
        if yes or current_dry_run() is not None:
            return
        if not self.can_ask:
            raise NotConfirmed(
                f"confirmation required: {question}",
                param="yes",
                hint="pass --yes to confirm; nothing was changed",
            )
        if not self.ask(question):
            raise NotConfirmed("not confirmed", param="yes", hint="nothing was changed")

    @property
    def can_ask(self) -> bool:
        """Whether a person at a terminal can answer a question."""
        return self.is_table and not self.no_input and sys.stdin.isatty() and self.err.is_terminal

    def ask(self, question: str) -> bool:
        """Ask a question whose default answer is no. Check :attr:`can_ask` first."""
        self.err.print(Text(f"{escape_controls(question)} [y/N] ", style="bold"), end="")
        sys.stderr.flush()
        return sys.stdin.readline().strip().lower() in ("y", "yes")

    def progress(self, what: str) -> ProgressReporter:
        """Return a progress reporter: a bar on a terminal, otherwise a line every ten seconds."""
        return ProgressReporter(self, what)

    def set_up_logging(self) -> None:
        """Send logs to stderr: warnings by default, info with -v, debug with -vv. JSON output needs -v for logs."""
        level = {-1: logging.ERROR, 0: logging.WARNING, 1: logging.INFO}.get(self.verbosity, logging.DEBUG)
        if not self.is_table and self.verbosity < 1:
            level = logging.CRITICAL
        redact_own_logs()
        log = logging.getLogger("redrive")
        # Django and Flask configure logging before a command starts. Keep their handlers for files and services.
        app_handlers = [handler for handler in log.handlers if type(handler) is not logging.StreamHandler]
        log.handlers[:] = [self.log_handler(), *app_handlers]
        log.setLevel(level)
        log.propagate = False

    def log_handler(self) -> logging.Handler:
        """Create a handler that writes to stderr in the current log format."""
        return self._make_handler("%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s", "%Y-%m-%dT%H:%M:%S")

    def set_log_format(self, form: str) -> None:
        """Set the format of logs and other stderr messages: ``text``, or ``json`` for one object per line."""
        if form == "json":
            self._json_formatter = JsonFormatter()
            self.set_up_logging()

    def _make_handler(self, log_format: str, date_format: str) -> logging.Handler:
        handler = logging.StreamHandler(sys.stderr)
        formatter = TextFormatter(log_format, date_format)
        formatter.converter = time.gmtime
        handler.setFormatter(self._json_formatter or formatter)
        handler.addFilter(self._complete_record)
        return handler

    def _log_as_json(self, level: int, text: str) -> bool:
        """Write the message as a JSON log record if that format is enabled, and return whether it is."""
        if self._json_formatter is not None:
            record = logging.LogRecord("redrive.cli", level, "", 0, self.complete_commands(text), None, None)
            sys.stderr.write(self._json_formatter.format(record) + "\n")
        return self._json_formatter is not None

    @contextlib.contextmanager
    def log_failed_attempts(self) -> Iterator[None]:
        """Log unsuccessful attempts inside the block even without ``-v``, except with ``-q`` or JSON output."""
        if self.verbosity != 0 or not self.is_table:
            yield
            return
        log = logging.getLogger(_ATTEMPT_LOGGER)
        handler = self._make_handler("%(asctime)sZ %(message)s", "%H:%M:%S")
        level, propagate = log.level, log.propagate
        log.addHandler(handler)
        log.setLevel(logging.INFO)
        log.propagate = False
        try:
            yield
        finally:
            log.removeHandler(handler)
            log.setLevel(level)
            log.propagate = propagate


class ProgressReporter:
    """A context manager that reports progress when called with (done, total). A total of 0 means unknown."""

    EVERY_S: Final = 10.0

    def __init__(self, output: Output, what: str) -> None:
        self._output = output
        self._label = what
        self._shown_at = time.monotonic()
        self._bar: Any = None
        self._task: Any = None

    def __enter__(self) -> ProgressReporter:
        is_visible = self._output.is_table and self._output.verbosity >= 0
        if is_visible and self._output.err.is_terminal:
            columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
            self._bar = Bar(*columns, console=self._output.err, transient=True)
            self._task = self._bar.add_task(self._label, total=None)
            self._bar.start()
        return self

    def __exit__(self, *exc: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    def __call__(self, done: int, total: int = 0) -> None:
        if self._bar is not None:
            self._bar.update(self._task, completed=done, total=total or None)
        elif time.monotonic() - self._shown_at >= self.EVERY_S:
            self._shown_at = time.monotonic()
            self._output.note(f"{self._label}: {done:,}" + (f" of {total:,}" if total else ""))


def _to_text(cell: Cell, style: str = "") -> Text:
    return cell if isinstance(cell, Text) else verbatim(cell, style)


def _flatten_cell(cell: Cell) -> str:
    """Convert a cell to one escaped line."""
    text = cell.plain if isinstance(cell, Text) else str(cell)
    return escape_controls(text.replace("\n", " "))
