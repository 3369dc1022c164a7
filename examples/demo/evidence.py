"""Reads the ledger and the receiver's log after the demo, and checks that they agree."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from checker import check

from receiver import RecordedRequest, read_log
from redrive import Redrive
from redrive.types import AttemptView, DeliveryFilter, DeliveryView, Disposition

LEDGER = "redrive.db"
PRODUCER = "producer.jsonl"
RECEIVER = "receiver.jsonl"
ENVIRONMENT = "demo"


def everything(app: Redrive, filters: DeliveryFilter | None = None) -> list[DeliveryView]:
    """Fetch all pages of matching deliveries."""
    deliveries: list[DeliveryView] = []
    after = None
    while True:
        page = app.operations.search(filters, after=after, limit=500)
        deliveries += page.items
        after = page.next
        if after is None:
            return deliveries


@dataclass(frozen=True)
class Kill:
    """The state immediately after the SIGKILL."""

    pid: int
    requests: int
    leased: tuple[str, ...]
    """Deliveries with a started attempt and no recorded outcome."""
    received: int
    """Number of in-flight requests that the receiver logged."""
    acted: int
    """Number of in-flight requests that the receiver processed."""

    @classmethod
    def read(cls, app: Redrive, pid: int, requests: int, received_requests: Sequence[RecordedRequest]) -> Kill:
        leased = everything(app, DeliveryFilter(dispositions=[Disposition.LEASED]))
        open_attempts = {(view.id, f"{view.generation}.{view.attempt}") for view in leased}
        reached = [
            request
            for request in received_requests  # the retry of a 429 has the same attempt number
            if (request["delivery"], request["attempt"]) in open_attempts and request["answer"] != 429
        ]
        ids = tuple(view.id for view in leased)
        return cls(pid, requests, ids, len(reached), sum(request["effect"] for request in reached))


@dataclass
class Row:
    """Statistics for one destination."""

    deliveries: int = 0
    dispositions: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    requests: int = 0


@dataclass(frozen=True)
class Evidence:
    """The ledger and the receiver's log, side by side."""

    rows: dict[str, Row]
    attempts: dict[str, Sequence[AttemptView]]
    destination: dict[str, str]
    requests: dict[str, list[RecordedRequest]]

    @classmethod
    def read(cls, app: Redrive, names: dict[str, str], received_requests: Sequence[RecordedRequest]) -> Evidence:
        rows = {name: Row() for name in names.values()}
        attempts = {}
        destination = {}
        requests: dict[str, list[RecordedRequest]] = defaultdict(list)
        for request in received_requests:
            requests[request["delivery"]].append(request)
            rows[request["path"][1:]].requests += 1
        for view in everything(app):
            name = destination[view.id] = names[view.destination]
            attempts[view.id] = app.operations.attempts(view.id)
            rows[name].deliveries += 1
            rows[name].dispositions[view.disposition] += 1
            rows[name].outcomes.update(attempt.outcome for attempt in attempts[view.id])
        return cls(rows, attempts, destination, requests)

    def lost_worker(self) -> str | None:
        """Pick a delivery whose worker was killed, preferring one that was sent, recovered and retried most."""

        def rank(delivery: str) -> tuple[bool, bool, int]:
            lost = [attempt for attempt in self.attempts[delivery] if attempt.category == "worker_lost"]
            numbers = {f"{attempt.generation}.{attempt.number}" for attempt in lost}
            sent = any(request["attempt"] in numbers for request in self.requests[delivery])
            recovered = self.attempts[delivery][-1].outcome == "delivered"
            return sent, recovered, len(self.attempts[delivery])

        lost = [
            delivery
            for delivery, attempts in self.attempts.items()
            if any(attempt.category == "worker_lost" for attempt in attempts)
        ]
        return max(lost, key=rank, default=None)


@dataclass(frozen=True)
class Line:
    """One guarantee, with the number of violations and a description."""

    name: str
    found: int
    meaning: str


PROMISES: dict[str, tuple[tuple[str, ...], str]] = {
    "lost": (("lost", "unexpected"), "accepted but missing, or present but never accepted"),
    "unexplained duplicates": (("unexplained",), "a second success without an unknown attempt before it"),
    "over budget": (("over_budget", "gaps"), "too many attempts, or an attempt after the deadline"),
    "early": (("early",), "a retry before it was due, or before Retry-After allowed it"),
    "bodies altered": (("altered",), "a body that differs from the published payload"),
    "unrecorded requests": (("write_ahead", "fence"), "a request sent before its attempt was recorded"),
    "false successes": (("untrue",), "the ledger and the receiver disagree on the outcome"),
    "unfinished": (("overdue", "terminal", "dead_letter", "fold"), "work that did not end, or ended twice"),
}
"""The checker rules that each line of the cross-check counts."""


@dataclass(frozen=True)
class CrossCheck:
    """The result of comparing the ledger, receiver log and producer log in a folder."""

    lines: tuple[Line, ...]
    problems: tuple[str, ...]
    requests: int
    attempts: int
    repeated: int
    """Number of duplicates that the receiver processed."""
    unknown: int

    @property
    def ok(self) -> bool:
        return not self.problems

    @classmethod
    def of(cls, folder: Path) -> CrossCheck:
        """Run the cross-check using only the files in ``folder``."""
        requests = read_log(folder / RECEIVER)
        report = check(folder / PRODUCER, folder / LEDGER, requests)
        violation_counts = report.summary()
        lines = [
            Line(name, sum(violation_counts[rule] for rule in rules), meaning)
            for name, (rules, meaning) in PROMISES.items()
        ]
        badly_signed = [request for request in requests if request["signature"] != "ok"]
        lines.append(Line("bad signatures", len(badly_signed), "a request whose signature does not verify"))
        with Redrive(f"sqlite:///{folder / LEDGER}", environment=ENVIRONMENT) as app:
            verified = app.operations.verify()
        lines.append(Line("redrive ledger verify", verified.total, "a delivery state that does not match its history"))
        problems = [
            *map(str, report.problems),
            *(f"signature: {request['delivery']}: {request['signature']}" for request in badly_signed),
            *(f"verify: {problem.delivery}: {problem.rule}: {problem.message}" for problem in verified.problems),
        ]
        effects = Counter(request["delivery"] for request in requests if request["effect"])
        repeated = sum(count - 1 for count in effects.values())
        return cls(
            tuple(lines), tuple(problems), len(requests), report.counts["attempts"], repeated, report.counts["unknown"]
        )
