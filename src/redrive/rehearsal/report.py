"""The results of a rehearsal, as JSON and JUnit XML."""

import enum
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass
from typing import Any
from xml.etree import ElementTree as ET

from redrive.errors import RedriveError


class RehearsalStatus(enum.StrEnum):
    """The result of a check. Only ``failed`` fails the rehearsal."""

    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"
    SKIPPED = "skipped"


class CheckFailed(Exception):
    """A check observed incorrect behaviour."""


class Inconclusive(Exception):
    """A check cannot observe the behaviour in this setup."""


def require(condition: object, problem: str) -> None:
    """Fail the current check unless ``condition`` is true."""
    if not condition:
        raise CheckFailed(problem)


@dataclass(frozen=True, slots=True)
class RehearsalResult:
    """One line of the checklist. ``problem`` explains any status other than ``passed``."""

    name: str
    title: str
    status: RehearsalStatus
    evidence: Sequence[str] = ()
    problem: str | None = None
    duration_us: int = 0


def evaluate(name: str, title: str, check: Callable[[], Iterable[str]]) -> RehearsalResult:
    """Run a check, keeping the evidence that it yields before any failure."""
    started_at = time.monotonic()
    evidence: list[str] = []
    status, problem = RehearsalStatus.PASSED, None
    try:
        evidence.extend(check())
    except Inconclusive as exc:
        status, problem = RehearsalStatus.INCONCLUSIVE, str(exc)
    except CheckFailed as exc:
        status, problem = RehearsalStatus.FAILED, str(exc)
    except RedriveError as exc:
        status, problem = RehearsalStatus.FAILED, "; ".join(filter(None, (exc.message, exc.hint)))
    return RehearsalResult(name, title, status, evidence, problem, int((time.monotonic() - started_at) * 1e6))


@dataclass(frozen=True, slots=True)
class RehearsalReport:
    """A complete checklist. ``subject`` describes the tested setup, without credentials."""

    subject: dict[str, str]
    results: Sequence[RehearsalResult]

    @property
    def ok(self) -> bool:
        """Whether no check failed."""
        return not self.count(RehearsalStatus.FAILED)

    @property
    def duration_us(self) -> int:
        """The total duration of the checks."""
        return sum(result.duration_us for result in self.results)

    def count(self, *statuses: RehearsalStatus) -> int:
        """Count the checks that have one of the statuses."""
        return sum(result.status in statuses for result in self.results)

    def as_dict(self) -> dict[str, Any]:
        """Return the report as a JSON-serializable dict."""
        checks = [asdict(result) for result in self.results]
        return {"ok": self.ok, **self.subject, "duration_us": self.duration_us, "checks": checks}

    def as_junit(self) -> str:
        """Return the report as JUnit XML, in which inconclusive checks count as skipped."""
        root = ET.Element("testsuites")
        suite = ET.SubElement(
            root,
            "testsuite",
            name="redrive rehearse",
            tests=str(len(self.results)),
            failures=str(self.count(RehearsalStatus.FAILED)),
            errors="0",
            skipped=str(self.count(RehearsalStatus.SKIPPED, RehearsalStatus.INCONCLUSIVE)),
            time=f"{self.duration_us / 1e6:.3f}",
        )
        properties = ET.SubElement(suite, "properties")
        for name, value in self.subject.items():
            ET.SubElement(properties, "property", name=name, value=_printable(value))
        for result in self.results:
            seconds = f"{result.duration_us / 1e6:.3f}"
            testcase = ET.SubElement(suite, "testcase", classname="redrive.rehearse", name=result.name, time=seconds)
            if result.problem is not None:
                tag = "failure" if result.status is RehearsalStatus.FAILED else "skipped"
                ET.SubElement(testcase, tag, message=_printable(result.problem))
            ET.SubElement(testcase, "system-out").text = "\n".join(map(_printable, (result.title, *result.evidence)))
        ET.indent(root)
        return f'<?xml version="1.0" encoding="utf-8"?>\n{ET.tostring(root, encoding="unicode")}\n'


def _printable(text: str) -> str:
    """Replace control characters, most of which XML cannot represent."""
    return "".join(character if character.isprintable() else " " for character in text)
