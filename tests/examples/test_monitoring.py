"""The alerts and dashboards of ``examples/monitoring``: they fire, and they ask for what is there."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.cleanup_rig import Shop
from tests.support.cli_rig import ok
from tests.support.exposition import Page, read
from tests.support.hangs import stage_stuck_job
from tests.support.services.needs import required

from redrive import Policy, Redrive
from redrive.domain.outcome import Category, OutcomeKind
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.failures.records import FailureKind, FailureState

pytestmark = pytest.mark.real_migrations

ROOT = Path(__file__).parents[2]
MONITORING = ROOT / "examples" / "monitoring"
DASHBOARDS = ("fleet.json", "destinations.json")
RULE = re.compile(r"- alert: (\w+)\n(.*?)(?=\n\s*- alert: |\Z)", re.DOTALL)
RECORD = re.compile(r"- record: (\S+)\n +expr: \|\n(.*?)\n\n", re.DOTALL)
MATCHER = re.compile(r'(\w+)\s*(?:=~|!~|!=|=)\s*"([^"]*)"')
GROUPED = re.compile(r"\b(?:by|without|on|ignoring)\s*\(([^)]*)\)")
TEMPLATE_LABEL = re.compile(r"\{\{\s*(?:\$labels\.)?(\w+)\s*\}\}")


def promtool(*arguments: object, text: str | None = None) -> None:
    command = [required("promtool"), *map(str, arguments)]
    process = subprocess.run(command, cwd=MONITORING, input=text, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stdout + process.stderr


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    """What is exported of a ledger that has seen a little of everything."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("ledger"))
        shop = Shop("sqlite:///shop.db", Path.cwd())
        shop.engine.dispose()
        with Redrive(shop.url) as app:
            app.init()
            app.handler("mail")(lambda ctx, payload: None)
            app.enqueue("mail", 1, key=1, destination="acme")
            app.handler("bill", policy=Policy(max_attempts=1))(lambda ctx, payload: 1 / 0)
            app.enqueue("bill", 1, key=1, destination="bank")
            app.enqueue("mail", 3, key=3, expires="1us")
            app.run(until_idle=True)
            app.enqueue("mail", 2, key=2)
            stage_stuck_job(app, "export")
        ok("pause", "--destination", "acme", "--reason", "they asked")
        ok("sweep", "install")
        text = ok("status", "metrics").out
        promtool("check", "metrics", text=text)
        yield read(text)


def queries() -> Iterator[tuple[str, str, set[str]]]:
    """Where each query stands, what it is, and the labels that are shown of its answer."""
    rules = (MONITORING / "alerts.yml").read_text()
    for name, expression in RECORD.findall(rules):
        rules = rules.replace(name, expression)
    for name, rule in RULE.findall(rules):
        head, _, annotations = rule.partition("annotations:")
        yield name, head.partition("expr:")[2].partition("\n        for:")[0], set(TEMPLATE_LABEL.findall(annotations))
    (scaling,) = re.findall(r"query: (.*)", (ROOT / "examples" / "deploy" / "autoscale.yaml").read_text())
    yield "autoscale.yaml", scaling, set()
    for name in DASHBOARDS:
        board = json.loads((MONITORING / name).read_text())
        for variable in board["templating"]["list"]:
            if variable["type"] == "query":
                match = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["definition"])
                assert match, variable
                yield name, match[1], {match[2]}
        for panel in board["panels"]:
            for target in panel["targets"]:
                yield f"{name}: {panel['title']}", target["expr"], set(TEMPLATE_LABEL.findall(target["legendFormat"]))


def label_values(page: Page, metrics: set[str]) -> dict[str, set[str]]:
    """What the labels of some metrics may say."""
    allowed_values: dict[str, set[str]] = {
        "outcome": set(OutcomeKind),
        "category": set(Category),
        "why": {"paused", "disabled"},
        "kind": set(FailureKind),
        "state": set(FailureState),
        "code": set(BlockerCode),
        "severity": set(BlockerSeverity),
        "scope": {"destination"},
    }
    for name in metrics:
        for _, labels in page.metrics[name].samples:
            for label, value in labels:
                allowed_values.setdefault(label, set()).add(value)
    return allowed_values


@pytest.mark.slow
@pytest.mark.promise("metrics-asked-for")
def test_every_query_uses_exported_metrics_and_labels(page: Page) -> None:
    problems = []
    queried_metrics = set()
    for location, query, displayed_labels in queries():
        names = {re.sub(r"(?<!_total)_(bucket|sum|count)$", "", name) for name in re.findall(r"\bredrive_\w+", query)}
        assert names, location
        if missing := names - page.metrics.keys():
            problems.append(f"{location}: no metric {missing}")
            continue
        queried_metrics |= names
        known_labels = {"job"}.union(*(page.metrics[name].labels for name in names))
        matched = MATCHER.findall(query)
        grouped = {label.strip() for group in GROUPED.findall(query) for label in group.split(",")}
        if used_labels := {label for label, _ in matched} | grouped | displayed_labels - {"value"}:
            problems += [f"{location}: no label {label}" for label in used_labels - known_labels]
        allowed_values = label_values(page, names)
        for label, value in matched:
            if label != "job" and not value.startswith("$"):
                problems += [
                    f"{location}: {label} is never {option}"
                    for option in value.split("|")
                    if option not in allowed_values[label]
                ]
    assert problems == []
    assert len(queried_metrics) > 15


@pytest.mark.slow
@pytest.mark.promise("metrics-asked-for")
def test_metrics_docs_list_every_exported_metric_and_its_labels(page: Page) -> None:
    documented = {}
    for row in re.findall(r"^\| (`redrive_.*)$", (ROOT / "docs" / "reference/metrics.md").read_text(), re.MULTILINE):
        names, labels, _ = re.split(r"\s*\|\s*", row, maxsplit=2)
        documented |= {name: set(re.findall(r"`(\w+)`", labels)) for name in re.findall(r"`(\w+)`", names)}
    assert documented == {name: metric.labels - {"le"} for name, metric in page.metrics.items()}


@pytest.mark.promise("metrics-asked-for")
def test_dashboard_queries_are_valid_promql(tmp_path: Path) -> None:
    rules = []
    for number, (_, query, _) in enumerate(queries()):
        if "|\n" in query:
            continue  # promtool reads the alerts themselves
        plain = query.replace("$__rate_interval", "5m").strip()
        rules.append({"record": f"query:{number}", "expr": plain})
    file = tmp_path / "rules.yml"
    file.write_text(json.dumps({"groups": [{"name": "queries", "rules": rules}]}))
    promtool("check", "rules", file)


@pytest.mark.full
@pytest.mark.promise("alerts-fire")
def test_each_alert_fires_when_it_should_and_is_quiet_when_not() -> None:
    promtool("check", "rules", "alerts.yml")
    promtool("test", "rules", "alerts_test.yml")
    tested = (MONITORING / "alerts_test.yml").read_text()
    for name, _ in RULE.findall((MONITORING / "alerts.yml").read_text()):
        assert re.search(rf"alertname: {name}, eval_time: \w+, exp_alerts: \[\]", tested), f"{name} is never quiet"
        assert re.search(rf"alertname: {name}\n +eval_time: \w+\n +exp_alerts:\n +- exp_labels", tested), name


@pytest.mark.promise("alerts-fire")
def test_each_alert_names_a_command_and_an_existing_runbook_section() -> None:
    docs = (ROOT / "docs" / "reference/metrics.md").read_text()
    rules = RULE.findall((MONITORING / "alerts.yml").read_text())
    assert len(rules) >= 9
    for name, rule in rules:
        annotations: dict[str, Any] = dict(re.findall(r"^ +(action|runbook): (?:>-\n +)?(.+)$", rule, re.MULTILINE))
        assert annotations["action"].startswith("redrive "), name
        assert annotations["runbook"] == f"docs/reference/metrics.md#{name.lower()}"
        section = docs.partition(f"\n### {name}\n")[2].partition("\n#")[0]
        command = annotations["action"].partition(" {{")[0]
        assert command in section, f"{name}: its section does not say {command}"
