"""Follows a guide in this process, and compares the output that the guide shows with the real output.

| Block     | Meaning                                                                                             |
|-----------|-----------------------------------------------------------------------------------------------------|
| `python`  | Appended to the file that its first line names, as in `# shop.py`                                   |
| `toml`    | Appended to redrive.toml                                                                            |
| `diff`    | Applied to the file that contains the removed lines                                                 |
| `sql`     | Executed in shop.db                                                                                 |
| `pycon`   | Run as a doctest. All of a page's blocks share one session                                          |
| `console` | Each `$` command must succeed and print the lines below it, in order. A guide may omit output lines |

IDs, times, durations and column widths may differ, and `...` stands for any text within a line. When a message is
reworded, the failure prints the real output: copy the lines that the guide needs from there.

A command that ends in `&` runs in the background until the test ends, and one with the comment `# after a moment` is
repeated until its output matches. The arguments `dlv_...` and `rdr_...` stand for the last such ID printed.
"""

import doctest
import importlib
import os
import re
import shlex
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, chdir, closing, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from tests.support.cli_rig import app as cli
from tests.support.cli_rig import environment
from tests.support.pages import ROOT
from tests.support.services import python
from typer.testing import CliRunner

from redrive import Redrive

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
ENDLESS_WORKER = re.compile(r"redrive worker(?!.*--(?:burst|until-idle))(?: -|$)")
ID = r"\b[a-z]{3}_[0-9a-z]{26}\b"
TIME = r"(?:\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(?::[\d.]+)?Z"
DURATION = r"(?:\b[\d.]+ (?:ms|s|min|h)\b ?)+"
VARIABLE = re.compile(f"{ID}|{TIME}|{DURATION}")
PROGRAMS = {
    "python": [sys.executable],
    **{name: [sys.executable, "-m", name] for name in ("celery", "redrive")},
    **{name: [name] for name in ("ls", "mkdir", "redis-cli")},
}
TIMEOUT_S = 90


def normalize(line: str) -> str:
    return " ".join(VARIABLE.sub("*", line).split())


def first_missing_line(shown: str, printed: str) -> str | None:
    """Return the first line of ``shown`` that ``printed`` lacks, or has out of order."""
    remaining = map(normalize, printed.splitlines())
    for line in shown.splitlines():
        pattern = ".*".join(map(re.escape, normalize(line).split("...")))
        if line.strip() not in ("", "...") and not any(re.fullmatch(pattern, candidate) for candidate in remaining):
            return line
    return None


class Walkthrough:
    """A reader who follows guides in the current directory."""

    def __init__(self) -> None:
        self.session: dict[str, Any] = {"__name__": "__main__"}
        self.apps: set[Redrive] = set()
        self.background = ExitStack()
        self.output = ""
        """Everything that the redrive commands have printed."""

    def follow(self, page: str, *, start: str | None = None, until: str | None = None) -> None:
        """Run the page's blocks in order, from the heading ``start`` up to the heading ``until``."""
        text = (ROOT / "docs" / f"{page}.md").read_text("utf-8")
        text = text[text.index(f"# {start}\n") :] if start else text
        for language, code in BLOCK.findall(text[: text.index(f"# {until}\n")] if until else text):
            getattr(self, f"_{language}")(code)

    def query(self, statement: str) -> list[tuple[Any, ...]]:
        with closing(sqlite3.connect("shop.db")) as database, database:
            return database.execute(statement).fetchall()

    def enter(self, command: str) -> str:
        """Run a shell command and return its output. It must succeed, unless a comment says ``# exits with N``."""
        program, *arguments = map(self._expand, shlex.split(command.replace("\\\n", ""), comments=True))
        if program == "sqlite3":
            database, statement = arguments
            assert database == "shop.db"
            return "".join("|".join(map(str, row)) + "\n" for row in self.query(statement))
        if arguments[-1:] == ["&"]:
            process = python.Popen([*PROGRAMS[program], *arguments[:-1]], env=environment())
            self.background.enter_context(process)
            self.background.callback(process.kill)
            return ""
        if program != "redrive":
            options = {"env": environment(), "stdout": subprocess.PIPE, "text": True, "timeout": TIMEOUT_S}
            return str(python.run([*PROGRAMS[program], *arguments], check=True, **options).stdout)
        assert not ENDLESS_WORKER.match(command), f"add --burst or --until-idle: {command}"
        self.forget_modules()
        result = CliRunner().invoke(cli, arguments, env={"COLUMNS": "200"}, catch_exceptions=False)
        exit_code = re.search(r"# exits with (\d+)", command)
        assert result.exit_code == (int(exit_code[1]) if exit_code else 0), f"$ {command}\n{result.output}"
        self.output += result.output
        return result.output

    def forget_modules(self) -> None:
        """Make the next command import the guide's files again, as a new process would."""
        for path in Path().glob("*.py"):
            if module := sys.modules.pop(path.stem, None):
                self.apps |= {value for value in vars(module).values() if isinstance(value, Redrive)}
        importlib.invalidate_caches()

    def _expand(self, word: str) -> str:
        if word in ("dlv_...", "rdr_..."):
            return str(re.findall(word[:4] + r"\w{26}", self.output)[-1])
        return os.environ[word[1:]] if word.startswith("$") else word

    def _python(self, code: str) -> None:
        name = re.match(r"# (\w+\.py)", code)
        assert name, f"the first line must name a file:\n{code}"
        with Path(name[1]).open("a", encoding="utf-8") as file:
            file.write(code)

    def _toml(self, code: str) -> None:
        with Path("redrive.toml").open("a", encoding="utf-8") as file:
            file.write(code)

    def _diff(self, code: str) -> None:
        old, new = ("".join(line[1:] for line in code.splitlines(True) if line[0] != sign) for sign in "+-")
        files = [*Path().glob("*.py"), *Path().glob("*.toml")]
        (path,) = (path for path in files if old in path.read_text("utf-8"))
        path.write_text(path.read_text("utf-8").replace(old, new), "utf-8")

    def _sql(self, code: str) -> None:
        with closing(sqlite3.connect("shop.db")) as database:
            database.executescript(code)

    def _pycon(self, code: str) -> None:
        self.forget_modules()
        test = doctest.DocTestParser().get_doctest(code, self.session, "the guide", None, 0)
        report: list[str] = []
        runner = doctest.DocTestRunner(verbose=False, optionflags=doctest.ELLIPSIS)
        assert not runner.run(test, out=report.append, clear_globs=False).failed, "".join(report)
        self.session = test.globs

    def _console(self, code: str) -> None:
        assert code.startswith("$ "), code
        for command, shown in COMMAND.findall(code):
            deadline = time.monotonic() + (TIMEOUT_S if command.endswith("# after a moment") else 0)
            while first_missing_line(shown, printed := self.enter(command)) and time.monotonic() < deadline:
                time.sleep(0.5)
            missing = first_missing_line(shown, printed)
            assert missing is None, f"The guide shows:\n{missing}\n\nThe real output is:\n$ {command}\n{printed}"


@contextmanager
def walkthrough(folder: Path) -> Iterator[Walkthrough]:
    """Work in an empty directory without redrive's environment variables, and close the guide's apps afterwards."""
    environ = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")}
    reader = Walkthrough()
    with (
        chdir(folder),
        patch.dict(os.environ, environ, clear=True),
        patch.object(sys, "path", [str(folder), *sys.path]),
        patch.object(sys, "dont_write_bytecode", True),
        reader.background,
    ):
        try:
            yield reader
        finally:
            reader.forget_modules()
            for app in reader.apps:
                app.close()
