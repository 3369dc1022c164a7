"""An operator can see and select the sequence that a dead letter has stopped."""

import pytest
from tests.support.cli_rig import ok, run

from redrive import Permanent, Redrive

pytestmark = pytest.mark.slow

SEQUENCE = "order:42"


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    """The IDs of a blocking dead letter and of the two jobs behind it. Another job is delayed."""
    url = f"sqlite:///{tmp_path}/ledger.db"
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    with Redrive(url) as app:
        app.init()
        app.handler("job")(lambda ctx, payload: Permanent("rejected"))
        ids = [app.enqueue("job", key=n, lock=n, sequence=SEQUENCE, on_dead="block").delivery_id for n in range(3)]
        app.enqueue("job", key="unrelated", delay="1h")
        app.run(burst=True)
    return ids


def test_status_names_the_sequence(jobs):
    assert SEQUENCE in ok("status").out
    assert run("status", "--fail").code == 5


@pytest.mark.parametrize("command", ["show", "why"])
def test_dead_letter_names_its_sequence(jobs, command):
    assert SEQUENCE in ok(command, jobs[0]).out


@pytest.mark.critical
def test_list_selects_a_lock(jobs):
    assert [item["id"] for item in ok("delivery", "list", "--lock", "1", "-o", "jsonl").lines] == [jobs[1]]


def test_cancel_selects_a_sequence(jobs):
    ok("cancel", "--sequence", SEQUENCE, "--reason", "obsolete", "--yes")
    deliveries = ok("delivery", "list", "-o", "jsonl").lines
    assert {item["id"] for item in deliveries if item["disposition"] == "cancelled"} == set(jobs[1:])
