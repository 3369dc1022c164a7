"""``redrive policy simulate`` and its HTML report, in a directory without a ledger."""

import re
import sys
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, run
from tests.support.pages import section

MANUAL = Path(__file__).parents[3] / "docs" / "operate/tuning.md"


@pytest.fixture(autouse=True)
def _empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_exported_built_in_scenario_simulates_to_the_same_results() -> None:
    assert {"outage", "sweep"} <= {
        row["scenario"] for row in ok("policy", "simulate", "--list", "-o", "json").json["items"]
    }
    Path("mine.toml").write_text(ok("policy", "simulate", "sweep", "--print").out)
    results = ok("policy", "simulate", "mine.toml", "-o", "json").json["results"]
    assert results == ok("policy", "simulate", "sweep", "-o", "json").json["results"]
    assert results != ok("policy", "simulate", "sweep", "--seed", "0", "-o", "json").json["results"]
    assert [result["fleet"] for result in results] == ["warm"] * 3 + ["from-zero"] * 3
    assert [path.name for path in Path().iterdir()] == ["mine.toml"]


@pytest.mark.slow
def test_simulate_docs_show_the_real_output_and_every_json_field() -> None:
    manual = MANUAL.read_text()
    assert ok("policy", "simulate", "outage", "--fleet", "warm").out in manual
    Path("mine.toml").write_text(section("reference/tuning.md", "Scenario files").split("```toml")[1].split("```")[0])
    fields = ok("policy", "simulate", "mine.toml", "-o", "json").json["results"][0]
    reference = section("reference/tuning.md", "Simulation results")
    assert [field for field in fields if f"`{field}`" not in reference] == []


@pytest.mark.full
def test_simulation_html_report_is_self_contained_and_escapes_text() -> None:
    source = ok("policy", "simulate", "outage", "--print").out.replace("A receiver", "<script>x</script> 東京")
    Path("<i>.toml").write_text(source, encoding="utf-8")
    results = ok("policy", "simulate", "<i>.toml", "--html", "report.html", "-o", "json").json["results"]
    page = Path("report.html").read_text(encoding="utf-8")
    assert page.count("<svg") == 5
    assert "&lt;script&gt;x&lt;/script&gt; 東京" in page
    assert not re.search(r'<script|<i>|src=|href="(?!#)|url\((?!#)', page)
    ids = re.findall(r' id="([^"]+)"', page)
    assert sorted(ids) == sorted(set(re.findall(r'(?:href="|url\()#(\w+)', page)))
    for result in results:
        assert f"<td>{result['attempts']:,}</td>" in page
        assert f">{result['policy']}</text>" in page


@pytest.mark.full
def test_html_report_collapses_a_long_scenario() -> None:
    Path("long.toml").write_text("".join(f"[[arrivals]]\ncount = 1\nat = {at}\n" for at in range(200)))
    ok("policy", "simulate", "long.toml", "--fleet", "warm", "--html", "report.html")
    visible, _, collapsed = Path("report.html").read_text().partition("<details>")
    assert (visible.count("[[arrivals]]"), collapsed.count("[[arrivals]]")) == (0, 200)


@pytest.mark.full
def test_html_report_renders_when_every_job_expires_before_a_worker_starts() -> None:
    Path("late.toml").write_text("arrivals.count = 1\npolicies.p.max_age = 1")
    ok("policy", "simulate", "late.toml", "--fleet", "from-zero", "--html", "report.html")
    assert Path("report.html").read_text().count("<svg") == 1


def test_only_the_html_report_requires_matplotlib(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    ok("policy", "simulate", "sweep")
    monkeypatch.delattr("redrive.tuning.simulation.engine.simulate")  # the error must precede the run
    result = run("policy", "simulate", "sweep", "--html", "report.html", "-o", "json")
    assert result.code == 2
    assert "redrive[reports]" in result.error["hint"]


@pytest.mark.parametrize(
    ("arguments", "param"),
    [
        ("", "scenario"),
        ("outgae", "scenario"),
        ("sweep --list", "scenario"),
        ("sweep --fleet cold", "fleet"),
        ("sweep --seed -1", "seed"),
        ("sweep --html .", "html"),
        ("sweep --html missing/report.html", "html"),
        ("mine.toml --html mine.toml", "html"),
    ],
)
def test_error_names_the_invalid_argument(arguments: str, param: str) -> None:
    Path("mine.toml").write_text("arrivals.count = 1")
    result = run("policy", "simulate", *arguments.split(), "-o", "json")
    assert (result.code, result.error["param"], result.out) == (2, param, "")
