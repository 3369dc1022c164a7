"""What a user typed and what was answered, as a file that both people and the tests read.

A command line begins with ``$``. Its answer follows, a JSON one as one line, and then ``exit N`` where it did not end
with 0. ``...`` stands for what is another one each time: a time, a path, a random ID.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from pathlib import Path
from typing import Any, Final

from tests.compatibility.session import RELEASED
from tests.compatibility.surface import RELEASED_NAMES
from tests.support.services import python
from tests.support.services.process import free_port

ROOT: Final = Path(__file__).parents[2]
VARIES: Final = "..."
PROSE_FIELDS: Final = frozenset({"message", "hint", "text", "explanation", "detail", "summary", "description", "toml"})
"""Sentences may be put better; the fields beside them say the same to programs."""
SOMETIMES_PROSE: Final = frozenset(
    {"did", "what", "whose", "why", "value", "destinations", "notes", "problem", "remedy"}
    | {"title", "evidence", "change", "effect", "next_step", "over_limit", "cause", "changes", "warning"}
    | {"swept_databases"}
)
"""These fields hold either a code, which is compared, or a phrase, which is not."""
HOST_DEPENDENT: Final = frozenset(
    {"host", "pid", "python", "sqlite", "sqlite_defect", "wal_defect", "redrive", "version", "schema_version", "steps"}
)
"""What says where, and with which release, it ran."""
TIME_DEPENDENT: Final = frozenset(
    {"next_at", "next_due_at", "tenant_minute", "worker_minute", "work_counter", "series"}
)
"""A schedule's next run, and counts that are split by period. They can be equal in every run of a recording."""


@dataclass(frozen=True)
class Step:
    """One command, its exit status, and its answer: a document, or lines of text."""

    command: str
    status: int | str
    answer: Any
    stderr: str = field(default="", compare=False)
    """Explains an unexpected exit status. It is not recorded."""

    @property
    def is_json(self) -> bool:
        return self.command.endswith("-o json")


def read(path: Path) -> list[Step]:
    """The steps of a file."""
    steps: list[Step] = []
    for part in path.read_text(encoding="utf-8").removeprefix("$ ").split("\n$ "):
        command, *lines = part.removesuffix("\n").split("\n")
        status = lines.pop().removeprefix("exit ") if lines and lines[-1].startswith("exit ") else "0"
        step = Step(command, status if status == VARIES else int(status), lines)
        steps.append(replace(step, answer=json.loads(lines[0])) if step.is_json and lines else step)
    return steps


def write(path: Path, steps: Sequence[Step]) -> None:
    """The file of these steps."""
    with path.open("w", encoding="utf-8") as file:
        for step in steps:
            lines = [json.dumps(step.answer, ensure_ascii=False)] if step.is_json else step.answer
            ended = [f"exit {step.status}"] if step.status else []
            file.write("\n".join([f"$ {step.command}", *lines, *ended]) + "\n")


def lay_out(release: Path, folder: Path) -> None:
    """Put what a user of this release has written into a folder."""
    for file in (*release.glob("*.toml"), *release.glob("*.py")):
        shutil.copy(file, folder)


def play(
    commands: Sequence[str],
    folder: Path,
    source: Path,
    environment: Mapping[str, str],
    interpreter: str = sys.executable,
) -> list[Step]:
    """Type these commands in a folder, with the release whose source this is."""
    port = str(free_port())
    clean = {name: value for name, value in os.environ.items() if not name.startswith(("REDRIVE_", "PYTHON", "AWS_"))}
    session_env = {
        "PORT": port,
        "PWD": str(folder),
        "REDRIVE_ALLOWED_PORTS": port,
        "REDRIVE_ACTOR": "ann",
        **environment,
    }
    process = python.Popen(
        [interpreter, "-P", "-m", "tests.compatibility.session"],
        cwd=folder,
        env={**clean, **session_env, "PYTHONPATH": f"{source}{os.pathsep}{ROOT}"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        stdout, stderr = process.communicate("\n".join(commands), timeout=300)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # what it started and did not end
    assert process.returncode == 0, stderr
    return [_step(result) for result in json.loads(stdout)]


def _step(result: Mapping[str, Any]) -> Step:
    step = Step(result["command"], result["status"], sorted(result["out"].splitlines()), result["err"])
    if step.is_json:
        document = result["out"] or (result["err"] if step.status else "")
        with contextlib.suppress(json.JSONDecodeError):  # a traceback is reported through the exit status
            return replace(step, answer=json.loads(document) if document else VARIES)
    if step.command.startswith("redrive audit export --csv"):
        return replace(step, answer=result["out"].splitlines()[:1])
    command = step.command.removeprefix(RELEASED).removeprefix("python manage.py ")
    if command.startswith(("redrive worker", "redrive metrics", "redrive backup", "redrive migrate")):
        return replace(step, answer=[])  # Prose and measurements: only the exit status is compared.
    return step if step.command.endswith("&") else replace(step, answer=result["out"].splitlines())


def merged(*runs: Sequence[Step]) -> list[Step]:
    """One transcript of several that were played alike, with :data:`VARIES` for what they do not agree on."""
    merged_steps = []
    for steps in zip(*runs, strict=True):
        status = reduce(_mask_differences, (step.status for step in steps))
        answer = _mask_volatile(reduce(_mask_differences, (step.answer for step in steps)))
        if steps[0].command.startswith(("redrive figures", "redrive retention check")):
            answer = dict.fromkeys(answer, VARIES)
        merged_steps.append(Step(steps[0].command, status, answer))
    return merged_steps


def _mask_differences(first: Any, second: Any) -> Any:
    if isinstance(first, dict) and isinstance(second, dict):
        return {name: _mask_differences(first[name], second[name]) for name in first if name in second}
    if isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        return [_mask_differences(*pair) for pair in zip(first, second, strict=True)]
    return first if first == second else VARIES


def _mask_volatile(answer: Any) -> Any:
    """Without what is for people, of the place, or measured: that may have been alike by chance."""
    if isinstance(answer, dict):
        volatile_fields = PROSE_FIELDS | HOST_DEPENDENT | TIME_DEPENDENT
        measured = {name for name, value in answer.items() if name.endswith(("_us", "_s")) and value is not None}
        return {
            name: VARIES if name in volatile_fields | measured else _mask_volatile(value)
            for name, value in answer.items()
        }
    if isinstance(answer, str) and re.search(r"\d{4}-\d\d-\d\d", answer):
        return VARIES
    if isinstance(answer, float) and not answer.is_integer():
        return VARIES
    return [_mask_volatile(element) for element in answer] if isinstance(answer, list) else answer


def differences(before: Sequence[Step], now: Sequence[Step]) -> Iterator[str]:
    """A sentence for each answer that is not what it was. More fields are no difference."""
    for old_step, new_step in zip(before, now, strict=True):
        if old_step.status not in (VARIES, new_step.status):
            output = new_step.stderr or new_step.answer
            yield f"`{old_step.command}` ended with {old_step.status}, and now with {new_step.status}: {output}"
        else:
            yield from (
                f"`{old_step.command}`: {text}" for text in missed("its answer", old_step.answer, new_step.answer)
            )


def missed(path: str, before: Any, now: Any) -> Iterator[str]:
    """A sentence for each value of a document that is not what it was."""
    if before == VARIES:
        return
    if isinstance(before, dict) and isinstance(now, dict):
        for name, value in before.items():
            if name not in now:
                yield f"{path} has no {name} any more"
            elif name not in PROSE_FIELDS and not (name in SOMETIMES_PROSE and _is_phrase(value)):
                yield from missed(f"{path}.{name}".removeprefix("its answer."), value, now[name])
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for number, (old_item, new_item) in enumerate(zip(before, now, strict=True)):
            yield from missed(f"{path}[{number}]", old_item, new_item)
    elif path.endswith(".blockers") and isinstance(now, list) and len(now) > len(before):
        yield from missed(path, before, now[: len(before)])
        yield from (f"{path} gained {blocker['code']} {blocker['id']}" for blocker in now[len(before) :])
    elif (before != now or type(before) is not type(now)) and not _is_renamed_class(before, now):
        yield f"{path} was {before!r}, and is {now!r}"


def _is_renamed_class(before: Any, now: Any) -> bool:
    """Return whether a program printed the ``__name__`` of a renamed class, alone or with an enum member."""
    if not isinstance(now, str):
        return False
    name, dot, member = now.partition(".")
    return name in RELEASED_NAMES and before == RELEASED_NAMES[name] + dot + member


def _is_phrase(value: Any) -> bool:
    return any(map(_is_phrase, value)) if isinstance(value, list) else isinstance(value, str) and " " in value
