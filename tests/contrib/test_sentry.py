"""The Sentry integration, with real SDKs and an in-memory transport."""

import json
import subprocess
import sys

import pytest
from tests.support.cli_rig import environment
from tests.support.pages import ROOT

CARD = "4242-4242-4242"


@pytest.fixture(
    scope="module", params=["installed", *(pytest.param(v, marks=pytest.mark.full) for v in ("2.20.0", "2.78.0"))]
)
def capture(request, tmp_path_factory):
    """A function that runs the application with one version of the SDK and returns the events."""
    packages = str(tmp_path_factory.mktemp("sdk"))
    if request.param != "installed":
        install = [sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile", "--target", packages]
        subprocess.run([*install, f"sentry-sdk=={request.param}"], check=True, timeout=300)

    def run(**options):
        folder = tmp_path_factory.mktemp("ledger")
        subprocess.run(
            [sys.executable, "-P", ROOT / "tests/support/sentry_app.py", json.dumps(options)],
            input=f"{CARD}\n".encode() * 5,
            cwd=folder,
            env=environment(PYTHONPATH=f"{packages}:{environment()['PYTHONPATH']}"),
            timeout=120,
            check=True,
        )
        result = json.loads((folder / "events.json").read_text())
        assert request.param in ("installed", result["version"])
        return result["events"]

    return run


def exceptions(events):
    return [event for event in events if "exception" in event and "logger" not in event]


@pytest.mark.slow
def test_exceptions_and_dead_letters_are_reported_without_payloads(capture):
    events = capture()
    assert CARD not in json.dumps(events)
    raised = exceptions(events)
    assert sorted(event["transaction"] for event in raised) == ["async"] * 4 + ["sync"] * 2
    assert len({event["contexts"]["trace"]["trace_id"] for event in raised}) == 6
    for event in raised:
        assert event["exception"]["values"][-1]["stacktrace"]["frames"][-1]["function"] in ("sync", "concurrent")
        assert [crumb["message"] for crumb in event["breadcrumbs"]["values"]] == [event["tags"]["redrive.delivery_id"]]
    dead = sorted(event["fingerprint"][1:] for event in events if "fingerprint" in event)
    assert [handler for handler, *_ in dead] == ["async", "async", "sync", "unconfirmed"]
    assert dead[0] == ["async", "attempts_exhausted", "ValueError"]


@pytest.mark.full
def test_sentry_events_can_include_payloads_and_skip_failures_that_will_be_retried(capture):
    raised = exceptions(capture(send_payloads=True, report_retries=False))
    details = [event["contexts"]["redrive"] for event in raised]
    assert [(detail["attempt"], detail["payload"]) for detail in details] == [(2, {"card": CARD})] * 3
    assert CARD in json.dumps(raised[0]["exception"])


@pytest.mark.slow
def test_sensitive_job_is_reported_without_payload_variables_or_message(capture):
    events = capture(sensitive=True, send_payloads=True)
    assert CARD not in json.dumps(events)
    assert {event["exception"]["values"][-1]["type"] for event in exceptions(events)} == {"ValueError"}
