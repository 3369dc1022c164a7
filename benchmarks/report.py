"""Write benchmark results into the manual: ``make bench-report``.

Replaces the text between ``<!-- results: NAME -->`` and ``<!-- end -->`` in docs/benchmarks.md, docs/sizing.md and
README.md. A section without results stays as it is. Results of smoke runs are refused.
"""

from __future__ import annotations

import argparse
import json
import re
import textwrap
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from saas_rows import ROWS, cells

ROOT = Path(__file__).resolve().parent.parent
PAGES = ("docs/benchmarks.md", "docs/sizing.md", "README.md")
SECTION = re.compile(r"(?P<start><!-- results: (?P<name>\w+) -->\n).*?(?P<end><!-- end -->)", re.DOTALL)
Records = dict[str, dict[str, Any]]

# The worked example in docs/sizing.md.
DAILY = 5_000_000
"""Jobs per day, and as many webhooks."""
PEAK_FACTOR = 3
RETENTION_DAYS = 7
TOMBSTONE_DAYS = 365


def load(path: Path) -> Records:
    """Return the records in a result file, or none if it does not exist. Exit if any is from a smoke run."""
    records: Records = json.loads(path.read_text()) if path.exists() else {}
    if scaled := [name for name, record in records.items() if record.get("scale") != 1]:
        raise SystemExit(f"{path}: {', '.join(scaled)} did not run at full scale. Rerun without --scale or --quick.")
    return records


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(header), *lines[1:]])


def provenance(records: Iterable[dict[str, Any]], run_counts: Iterable[int]) -> str:
    """Describe the hardware and the number of runs behind some records."""
    description = "{cores} cores ({cpu}) with {python} and PostgreSQL {postgresql}"
    machines = {description.format_map(record["machine"]) for record in records}
    counts = sorted(set(run_counts))
    runs = "from one run" if counts == [1] else f"the median of {' or '.join(map(str, counts))} runs"
    return textwrap.fill(f"Each figure is {runs}, on {', or '.join(sorted(machines))}.", 120)


def production(records: Records, before: Records) -> str:
    rows = [row for row in ROWS if row.name in records]
    header = ["Workload", "redrive", "Baseline", "Ratio", "Threshold", "Target"]
    lines = [[row.title, *cells(row, records[row.name])] for row in rows]
    notes = [note for row in rows for note in records[row.name]["notes"]]
    if before:
        header.append(f"At commit {' or '.join(sorted({record['commit'] for record in before.values()}))}")
        for row, line in zip(rows, lines, strict=True):
            value, _, ratio, *_ = cells(row, before[row.name]) if row.name in before else ("", "", "")
            line.append(", ".join(filter(None, (value, ratio))))
    parts = [provenance(records.values(), (record["runs"] for record in records.values())), table(header, lines)]
    if notes:
        parts += ["Incomplete runs:", "\n".join(f"- {note.splitlines()[0]}" for note in dict.fromkeys(notes))]
    return "\n\n".join(parts)


def sizing(records: Records) -> dict[str, str]:
    """Return the cost table and the worked example, or nothing unless all their runs are complete."""
    sources = [records.get(name, {}) for name in ("page_reads", "job_bytes", "webhook_bytes")]
    if not all(record.get("exact") for record in sources):
        return {}
    costs = {name: runs["median"] for record in sources for name, runs in record["workloads"].items()}
    jobs, stored, webhooks = costs["steady"], costs["storage"], costs["webhook_cost"]
    webhook_batches = {key.removeprefix("batch_"): value for key, value in webhooks.items() if key.startswith("batch_")}

    def per_million(title: str, cost: dict[str, float], disk: dict[str, float]) -> list[str]:
        cpu = [f"{cost[key]:,.0f} s" for key in ("server_cpu_us", "cpu_us")]
        sizes = (cost["wal_bytes"], disk["disk_bytes"], disk["leftover_bytes"])
        return [title, *cpu, *(f"{size / 1000:.2f} GB" for size in sizes)]

    def example(title: str, key: str, factor: float, unit: str, disk: bool = False) -> list[str]:
        amounts = [cost[key] * factor for cost in (stored if disk else jobs, webhooks)]
        digits = 2 if unit == "cores" else 0
        return [title, *(f"{amount:,.{digits}f} {unit}" for amount in (*amounts, sum(amounts)))]

    peak_rate, daily_gb = DAILY / 86_400 * PEAK_FACTOR, DAILY / 1e9
    cost_table = table(
        ["Per million", "Server CPU", "Worker CPU", "WAL", "Disk until retention", "Disk after retention"],
        [
            per_million("Jobs, one at a time, 1 worker with 1 handler", costs["steady_one_worker"], stored),
            per_million("Jobs, one at a time, 4 workers with 50 handlers", jobs, stored),
            per_million("Jobs, in batches of 1,000", stored, stored),
            per_million("1 KiB webhooks, one at a time", webhooks, webhooks),
            per_million("1 KiB webhooks, in batches of 1,000", webhook_batches, webhooks),
        ],
    )
    example_table = table(
        ["Resource", "Jobs", "Webhooks", "Total"],
        [
            example("Server CPU at the peak", "server_cpu_us", peak_rate / 1e6, "cores"),
            example("Worker CPU at the peak", "cpu_us", peak_rate / 1e6, "cores"),
            example("WAL per day", "wal_bytes", daily_gb, "GB"),
            example(f"Disk for {RETENTION_DAYS} days of history", "disk_bytes", daily_gb * RETENTION_DAYS, "GB", True),
            example(
                f"Disk for {TOMBSTONE_DAYS} days of tombstones", "leftover_bytes", daily_gb * TOMBSTONE_DAYS, "GB", True
            ),
        ],
    )
    origin = provenance(sources, (record["runs"] for record in sources))
    return {"costs": f"{cost_table}\n\n{origin}", "example": example_table}


def fairness(records: Records) -> str:
    lines = [
        [
            f"`{name}`",
            f"{record['ours']:,.0f}/s",
            f"{record['peer_name']}: {record['peer']:,.0f}/s",
            f"{record['ratio']:.2f}x",
            f"{record['jain']:.3f}" if record["tenants"] > 1 and "jain" in record else "",
            "; ".join(f"{bar['bar']}: {'met' if bar['met'] else 'missed'}" for bar in record["bars"]),
        ]
        for name, record in records.items()
    ]
    origin = provenance(records.values(), (len(record["runs"]["ours"]) for record in records.values()))
    return f"{origin}\n\n{table(['Workload', 'redrive', 'Baseline', 'Ratio', 'Fairness index', 'Thresholds'], lines)}"


def growth(records: Records) -> str:
    lines = [
        [
            name[0].upper() + name[1:],
            f"{record['value']:,.0f}",
            f"{record['against']:,.0f}",
            record["unit"],
            f"{record['ratio']:.2f}x",
            f"{record['bar']}: {'met' if record['met'] else 'missed'}",
        ]
        for name, record in records.items()
    ]
    origin = provenance(records.values(), (len(record["runs"]) or 1 for record in records.values()))
    return f"{origin}\n\n{table(['Workload', 'redrive', 'Baseline', 'Unit', 'Ratio', 'Threshold'], lines)}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--results", type=Path, default=ROOT / "build", help="Folder with the results (default: build)")
    parser.add_argument("--before", type=Path, help="Results of saas.py --source, to show in an extra column")
    parser.add_argument("--root", type=Path, default=ROOT, help="Checkout whose pages are updated (default: this one)")
    arguments = parser.parse_args()
    if arguments.before and not arguments.before.exists():
        parser.error(f"--before: {arguments.before} does not exist")
    saas = load(arguments.results / "bench-saas.json")
    sections = sizing(saas)
    if saas:
        sections["production"] = production(saas, load(arguments.before) if arguments.before else {})
    for name, render in (("fairness", fairness), ("growth", growth)):
        if records := load(arguments.results / f"bench-{name}.json"):
            sections[name] = render(records)

    def replace(match: re.Match[str]) -> str:
        name = match["name"]
        print(f"{page}: {name}: {'updated' if name in sections else 'no complete results, left unchanged'}")
        return f"{match['start']}\n{sections[name]}\n\n{match['end']}" if name in sections else match[0]

    for page in PAGES:
        path = arguments.root / page
        path.write_text(SECTION.sub(replace, path.read_text(encoding="utf-8")), encoding="utf-8")


if __name__ == "__main__":
    main()
