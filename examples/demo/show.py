"""Prints the demo's text and tables, 100 columns wide."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from evidence import ENVIRONMENT, LEDGER, CrossCheck, Evidence, Kill, Row
from rich import box
from rich.console import Console
from rich.markup import escape
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from redrive import Redrive

console = Console(width=100, highlight=False)
_step = 0
REDRIVE = ".venv/bin/redrive"


def step(title: str, *paragraphs: str) -> None:
    """Print a numbered heading and its paragraphs."""
    global _step
    _step += 1
    console.print()
    console.print(Text.assemble((f" {_step} ", "bold reverse"), (f" {title}", "bold")))
    for paragraph in paragraphs:
        say(paragraph)


def say(text: str) -> None:
    console.print(Padding(text, (0, 0, 0, 4)))


def table(*columns: str, right: tuple[str, ...] = ()) -> Table:
    new_table = Table(box=box.SIMPLE_HEAD, show_edge=False, header_style="bold", padding=(0, 1, 0, 0))
    for column in columns:
        new_table.add_column(column, justify="right" if column in right else "left", no_wrap=column != "")
    return new_table


def put(grid: Table) -> None:
    console.print(Padding(grid, (1, 0, 1, 4)))


def zero(count: int, style: str) -> Text:
    """Format a count, dimmed if it is zero."""
    return Text(f"{count:,}", style=style if count else "dim")


@contextmanager
def working(text: str) -> Iterator[None]:
    """Show a spinner if the output is a terminal."""
    if not console.is_terminal:
        yield
        return
    with console.status(text):
        yield


def setting(port: int) -> None:
    step(
        "One ledger, one receiver, three destinations",
        (
            f"The ledger is one SQLite file. The receiver is another process, on port {port}. It logs every request "
            "to disk before responding and never reads the ledger, so the two records are independent."
        ),
    )
    grid = table("destination", "")
    grid.add_row("orders", "returns 200")
    grid.add_row("flaky", "returns 503, or 429 with Retry-After, or processes the request and hangs")
    grid.add_row("broken", "returns 400; every third payload also violates its JSON Schema")
    put(grid)


def published(events: int, deliveries: int, elapsed_s: float, repeated: int, refused: int) -> None:
    step(
        "Publish",
        (
            f"{events} events became {deliveries} deliveries in one durable transaction ({elapsed_s * 1000:.0f} ms). "
            f"Publishing is idempotent: {repeated} duplicates created no new delivery. "
            f"Reusing an event ID with a different payload is rejected: {refused} conflict."
        ),
    )


def crashed(kill: Kill) -> None:
    leased = len(kill.leased)
    step(
        "Kill the worker",
        (
            f"Worker {kill.pid} got SIGKILL after {kill.requests} requests, with {leased} attempts open. Each was "
            f"recorded before its request was sent. The receiver has seen {kill.received} of them and processed "
            f"{kill.acted}. The sender cannot know which, so all end as unknown and count against the retry budget."
        ),
    )


def recovered(pid: int, elapsed_s: float) -> None:
    step(
        "Recover",
        (
            f"Worker {pid} took over and finished in {elapsed_s:.1f} s. "
            "It ran retries as they became due and picked up "
            "the killed worker's deliveries when their leases expired. No attempt count was reset."
        ),
    )


def outcomes(evidence: Evidence) -> None:
    step("Results by destination")
    figures = ("deliveries", "delivered", "dead", "attempts", "retryable", "unknown", "permanent", "requests")
    grid = table("destination", *figures, right=figures)
    for name, row in evidence.rows.items():
        grid.add_row(name, *_figures(row))
    put(grid)
    say(
        "[dim]The ledger counts attempts and the receiver counts requests. An attempt has no request if its "
        "payload violates the schema, or if its worker was killed before sending."
    )


def _figures(row: Row) -> list[Text]:
    outcomes = row.outcomes
    return [
        Text(f"{row.deliveries:,}"),
        zero(row.dispositions["delivered"], "green"),
        zero(row.dispositions["dead"], "red"),
        Text(f"{sum(outcomes.values()):,}"),
        zero(outcomes["retryable"], "yellow"),
        zero(outcomes["unknown"], "magenta"),
        zero(outcomes["permanent"], "red"),
        Text(f"{row.requests:,}"),
    ]


def timeline(app: Redrive, evidence: Evidence) -> str:
    """Print the timeline of a delivery whose worker was killed, and return its ID."""
    delivery = evidence.lost_worker()
    if delivery is None:
        raise SystemExit("demo: no attempt was in flight when the worker was killed")
    step("One delivery, from both sides")
    say(f"{delivery} to {evidence.destination[delivery]}: its worker was killed during an attempt.")
    entries = app.operations.timeline(delivery)
    first = entries[0].at
    lines = [(entry.at, "ledger", entry.text) for entry in entries]
    for request in evidence.requests[delivery]:
        response = request["answer"]
        result_text = f"returned {response}" if isinstance(response, int) else f"no response ({response})"
        acted = ", processed" if request["effect"] else ""
        text = f"request {request['attempt']}, signature {request['signature']}: {result_text}{acted}"
        lines.append((request["at_us"], "receiver", text))
    grid = table("seconds", "source", "", right=("seconds",))
    for at, source, text in sorted(lines, key=lambda line: line[0]):
        style = "cyan" if source == "receiver" else ""
        grid.add_row(f"{(at - first) / 1e6:+.3f}", source, relative(text, first), style=style)
    put(grid)
    return delivery


def relative(text: str, first: int) -> str:
    """Replace timestamps with seconds since the delivery was accepted."""

    def seconds(match: re.Match[str]) -> str:
        return f"{datetime.fromisoformat(match[0]).timestamp() - first / 1e6:+.3f}"

    return re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", seconds, text)


def dead_letters(app: Redrive, names: dict[str, str]) -> None:
    step("Dead letters by cause")
    grid = table("destination", "cause", "last category", "count", "", right=("count",))
    meaning = {
        "attempts_exhausted": "failed on every attempt",
        "payload_invalid": "violates its schema; never sent",
        "http_4xx": "rejected; retrying cannot help",
    }
    for count in app.operations.dead_letter_counts():
        explanation = meaning.get(count.category) or meaning.get(count.cause, "")
        grid.add_row(names[count.destination], count.cause, count.category, f"{count.count}", f"[dim]{explanation}")
    put(grid)


def cross_check(check: CrossCheck, elapsed_s: float | None) -> None:
    step(
        "Cross-check the records",
        (
            f"An independent checker compares the producer's log, the ledger ({check.attempts} attempts) and the "
            f"receiver's log ({check.requests} requests)."
        ),
    )
    grid = table("violation", "found", "meaning", right=("found",))
    for line in check.lines:
        style = "bold red" if line.found else "bold green"
        grid.add_row(line.name, Text(str(line.found), style=style), Text(line.meaning, style="dim"))
    put(grid)
    for problem in check.problems[:10]:
        say(f"[red]{escape(problem)}[/]")
    say(
        f"{check.unknown} attempts ended unknown, and the receiver processed {check.repeated} duplicates. "
        "Delivery is at-least-once: duplicates are bounded, recorded, and carry the same webhook-id."
    )
    console.print()
    verdict = "[bold green]Every promise held.[/]" if check.ok else "[bold red]A promise was broken.[/]"
    say(verdict + ("" if elapsed_s is None else f" [dim]{elapsed_s:.1f} s[/]"))


def look_further(folder: Path, example: str) -> None:
    """Print commands for exploring the saved ledger."""
    console.print()
    console.print(f"    Kept in {folder}. To explore the ledger:", soft_wrap=True)
    console.print()
    lines = [
        f"export REDRIVE_LEDGER=sqlite:///{folder / LEDGER} REDRIVE_ENVIRONMENT={ENVIRONMENT}",
        *(
            f"{REDRIVE} {command}"
            for command in ("status", "dead count", "delivery list", f"show --timeline {example}")
        ),
    ]
    for line in lines:
        # Do not wrap, so that the command can be copied.
        console.print(f"    {line}", soft_wrap=True, markup=False)
