"""The demo: it ends well and quickly, shows what it should, and can fail."""

import json
import os
import pty
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from tests.support.services.process_table import command_lines

# The demo is promised to take less than a minute.
pytestmark = [pytest.mark.slow, pytest.mark.alone]

ROOT = Path(__file__).parents[2]
DEMO = ROOT / "examples" / "demo" / "run.py"
LINES = (
    "lost",
    "unexplained duplicates",
    "over budget",
    "early",
    "bodies altered",
    "unrecorded requests",
    "false successes",
    "unfinished",
    "bad signatures",
    "redrive ledger verify",
)


def run(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, DEMO, *arguments],
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )


@dataclass(frozen=True)
class Demo:
    folder: Path
    output: str
    errors: str
    status: int
    took: float


@pytest.fixture(scope="module")
def demo(tmp_path_factory: pytest.TempPathFactory) -> Demo:
    folder = tmp_path_factory.mktemp("demo") / "kept"
    started_at = time.monotonic()
    result = run("--keep", folder)
    return Demo(folder, result.stdout, result.stderr, result.returncode, time.monotonic() - started_at)


@pytest.fixture
def demo_copy(demo: Demo, tmp_path: Path) -> Path:
    """A copy that a test may spoil."""
    return Path(shutil.copytree(demo.folder, tmp_path / "kept"))


def violation_counts(output: str) -> dict[str, int]:
    """The figures of the cross-check."""
    figures = {}
    for name in LINES:
        match = re.search(rf"^ +{name} +(\d+) ", output, re.MULTILINE)
        assert match, f"{name!r} is not in the cross-check"
        figures[name] = int(match[1])
    return figures


def row(output: str, destination: str) -> list[int]:
    match = re.search(rf"^ +{destination}((?: +[\d,]+){{8}}) *$", output, re.MULTILINE)
    assert match, f"no figures for {destination}"
    return [int(figure.replace(",", "")) for figure in match[1].split()]


@pytest.mark.critical
@pytest.mark.promise("demo", "demo-verify")
def test_crash_demo_finishes_in_under_a_minute_with_no_guarantee_violated(demo: Demo) -> None:
    assert (demo.status, demo.errors) == (0, ""), demo.output + demo.errors
    assert demo.took < 60
    assert violation_counts(demo.output) == dict.fromkeys(LINES, 0)
    assert "Every promise held." in demo.output


@pytest.mark.promise("demo-shows")
def test_demo_prints_consistent_delivery_and_attempt_counts_for_each_destination(demo: Demo) -> None:
    accepted, delivered, dead, attempts, retryable, unknown, permanent, requests = row(demo.output, "orders")
    assert (accepted, delivered, dead, retryable, permanent) == (240, 240, 0, 0, 0)
    assert attempts == 240 + unknown
    assert 240 <= requests <= attempts

    accepted, delivered, dead, attempts, retryable, unknown, permanent, requests = row(demo.output, "flaky")
    assert (accepted, delivered + dead, permanent) == (240, 240, 0)
    assert dead > 0
    assert retryable > 0
    assert unknown > 0
    assert requests <= attempts

    # 26 refused by the receiver; 14 violated their schema, and no request was made for them.
    accepted, delivered, dead, _, _, _, permanent, requests = row(demo.output, "broken")
    assert (accepted, delivered, dead) == (40, 0, 40)
    assert permanent == 40
    assert requests >= 26
    assert re.search(r"broken +permanent +payload_invalid +14\b", demo.output)
    assert re.search(r"broken +permanent +http_4xx +26\b", demo.output)
    assert re.search(r"flaky +attempts_exhausted +\w+ +\d+\b", demo.output)


@pytest.mark.critical
@pytest.mark.promise("demo-shows")
def test_output_shows_a_timeline_of_a_killed_attempt(demo: Demo) -> None:
    killed = re.search(r"Worker \d+ got SIGKILL after \d+ requests, with (\d+) attempts open", demo.output)
    assert killed
    assert int(killed[1]) > 0
    timeline = demo.output[demo.output.index("from both sides") : demo.output.index("Dead letters")]
    sources = re.findall(r"^ +\+\d+\.\d{3} +(ledger|receiver) ", timeline, re.MULTILINE)
    assert {"ledger", "receiver"} == set(sources)
    assert "ended unknown: worker_lost" in timeline
    assert "ended delivered" in timeline


@pytest.mark.promise("demo-shows")
def test_demo_receiver_produces_errors_rate_limits_and_timeouts(demo: Demo) -> None:
    received = requests(demo.folder)
    assert {200, 400, 429, 503, "hang"} <= {request["answer"] for request in received}
    assert len(received) == sum(row(demo.output, name)[-1] for name in ("orders", "flaky", "broken"))


def test_piped_output_has_no_colour_and_fits_100_columns(demo: Demo) -> None:
    assert "\x1b" not in demo.output
    # What is to be copied is never broken into two lines.
    lines = [line for line in demo.output.splitlines() if str(demo.folder) not in line]
    assert max(map(len, lines)) <= 100


@pytest.mark.parametrize(("no_color", "coloured"), [("1", False), ("", True)])
def test_terminal_colour_respects_no_color(demo: Demo, no_color: str, coloured: bool) -> None:
    environ = os.environ | {"NO_COLOR": no_color, "TERM": "xterm-256color"}
    output = on_a_terminal([sys.executable, str(DEMO), "--check", str(demo.folder)], environ)
    assert "Every promise held." in output
    assert bool(re.search(r"\x1b\[[\d;]*3\d", output)) is coloured


def on_a_terminal(command: list[str], environ: dict[str, str]) -> str:
    main_fd, child_fd = pty.openpty()
    output = b""
    try:
        process = subprocess.Popen(command, stdin=child_fd, stdout=child_fd, stderr=child_fd, env=environ)
        os.close(child_fd)
        while True:
            try:
                data = os.read(main_fd, 65536)
            except OSError:  # Linux: the other side is closed
                break
            if not data:
                break
            output += data
        assert process.wait(60) == 0, output.decode()
    finally:
        os.close(main_fd)
    return output.decode()


def test_demo_refuses_to_write_to_a_non_empty_directory(demo: Demo) -> None:
    before = sorted(path.name for path in demo.folder.iterdir())
    result = run("--keep", demo.folder)
    assert result.returncode == 2
    assert "is not empty" in result.stderr
    assert sorted(path.name for path in demo.folder.iterdir()) == before


def test_verifying_demo_results_fails_on_a_directory_without_a_ledger(tmp_path: Path) -> None:
    result = run("--check", tmp_path)
    assert result.returncode == 2
    assert not list(tmp_path.iterdir())


def requests(folder: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (folder / "receiver.jsonl").read_text().splitlines()]


Requests = list[dict[str, Any]]


def single_success(log: Requests) -> dict[str, Any]:
    """The only request of a delivery, answered 200."""
    return next(
        request
        for request in log
        if request["answer"] == 200 and sum(candidate["delivery"] == request["delivery"] for candidate in log) == 1
    )


def lose_a_success(log: Requests) -> None:
    log.remove(single_success(log))


def deliver_twice(log: Requests) -> None:
    request = single_success(log)
    log.append({**request, "at_us": request["at_us"] + 1000, "n": 2})


def come_before_the_reservation(log: Requests) -> None:
    single_success(log)["at_us"] -= 60_000_000


def invent_an_attempt(log: Requests) -> None:
    request = single_success(log)
    unrelated = next(item for item in log if item["delivery"] != request["delivery"])
    log.append({**request, "attempt": "0.2", "attempt_id": unrelated["attempt_id"], "answer": 503, "effect": False})


def alter_a_body(log: Requests) -> None:
    single_success(log)["body_sha256"] = "0" * 64


def spoil_a_signature(log: Requests) -> None:
    single_success(log)["signature"] = "bad"


def meet_a_stranger(log: Requests) -> None:
    log.append({**single_success(log), "delivery": "dlv_" + "0" * 26})


@pytest.mark.promise("demo")
@pytest.mark.parametrize(
    ("tamper", "line"),
    [
        (lose_a_success, "false successes"),
        (deliver_twice, "unexplained duplicates"),
        (come_before_the_reservation, "unrecorded requests"),
        (invent_an_attempt, "unrecorded requests"),
        (alter_a_body, "bodies altered"),
        (spoil_a_signature, "bad signatures"),
        (meet_a_stranger, "lost"),
    ],
    ids=lambda value: value.__name__ if callable(value) else "",
)
def test_verifying_demo_results_fails_if_the_receiver_log_was_tampered_with(
    demo_copy: Path, tamper: Callable[[Requests], None], line: str
) -> None:
    log = requests(demo_copy)
    tamper(log)
    (demo_copy / "receiver.jsonl").write_text("".join(json.dumps(request) + "\n" for request in log))
    result = run("--check", demo_copy)
    assert result.returncode == 1, result.stdout + result.stderr
    assert violation_counts(result.stdout)[line] > 0
    assert "A promise was broken." in result.stdout


@pytest.mark.promise("demo")
def test_verifying_demo_results_fails_if_an_accepted_delivery_is_missing_from_the_ledger(demo_copy: Path) -> None:
    line = {"kind": "acknowledged", "deliveries": ["dlv_" + "0" * 26], "event": None, "body_sha256": None}
    with (demo_copy / "producer.jsonl").open("a") as log:
        log.write(json.dumps(line) + "\n")
    result = run("--check", demo_copy)
    assert result.returncode == 1
    assert violation_counts(result.stdout)["lost"] > 0


@pytest.mark.promise("demo")
def test_verifying_demo_results_passes_if_the_files_are_unmodified(demo_copy: Path) -> None:
    result = run("--check", demo_copy)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture(autouse=True)
def _nothing_is_left_running(demo: Demo) -> Iterator[None]:
    yield
    leftovers = [line for line in command_lines() if str(demo.folder) in line]
    assert leftovers == []
