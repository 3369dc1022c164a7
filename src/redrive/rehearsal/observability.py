"""Checks of the metrics and logs that a rehearsal produces. Each yields its evidence."""

from collections import Counter
from collections.abc import Iterator

from redrive.domain.handlers import WEBHOOK
from redrive.health.metrics import parse_metrics, render_metrics
from redrive.ledger.tables.counters import MAX_DESTINATIONS, OTHER
from redrive.rehearsal.names import TENANTS
from redrive.rehearsal.receiver import WORKING
from redrive.rehearsal.report import Inconclusive, require
from redrive.rehearsal.rig import RehearsalHarness


def metrics(rig: RehearsalHarness) -> Iterator[str]:
    """Deliver an event to each destination, and wait for its counter to rise."""
    rig.point(WORKING)
    before = _deliveries_counted(rig)
    for tenant in TENANTS:
        rig.delivered(rig.publish(f"metrics-{tenant}", tenant=tenant))

    def counts_if_risen() -> Counter[str] | None:
        after = _deliveries_counted(rig)
        labels = [name if name in after else OTHER for name in TENANTS]
        return after if all(after[label] > before[label] for label in labels) else None

    after = rig.wait("redrive_attempts_total to rise for both destinations", counts_if_risen, every_s=1.0)
    for name in TENANTS:
        if name not in after:
            raise Inconclusive(
                f'only {MAX_DESTINATIONS} destinations get their own label; {name} is counted as "{OTHER}"'
            )
        series = f'redrive_attempts_total{{destination="{name}",outcome="delivered"}}'
        yield f"{series} rose from {before[name]} to {after[name]}"


def _deliveries_counted(rig: RehearsalHarness) -> Counter[str]:
    """Scrape the metrics, and return the successful attempts by destination label."""
    expected = {name: {"handler": WEBHOOK, "tenant": name} for name in TENANTS} | {OTHER: {"tenant": ""}}
    scraped = {metric["name"]: metric["samples"] for metric in parse_metrics(render_metrics(rig.app.ledger))}
    counts: Counter[str] = Counter()
    for sample in scraped["redrive_attempts_total"]:
        for name, labels in expected.items():
            if {**labels, "destination": name, "outcome": "delivered"}.items() <= sample["labels"].items():
                counts[name] += sample["value"]
    return counts


def logs(rig: RehearsalHarness) -> Iterator[str]:
    """Stop the workers, and search their output for the planted secrets."""
    rig.stop_workers()
    text = "".join(worker.log for worker in rig.workers)
    require("dlv_" in text, "the workers logged nothing about their failed deliveries")
    planted = {name.replace("_", " "): value for name, value in rig.receiver.secrets._asdict().items()}
    yield f"planted: {', '.join(planted)}"
    yield f"searched {len(text.splitlines())} lines of text and JSON debug logs from {len(rig.workers)} workers"
    leaked = [name for name, value in planted.items() if value.removeprefix("whsec_") in text]
    require(not leaked, f"the logs contain these secrets: {', '.join(leaked)}")
