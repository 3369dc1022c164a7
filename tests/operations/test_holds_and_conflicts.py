"""Switching a destination while it is being switched back, and conflicts that have no delivery to be listed with."""

import threading
from pathlib import Path

import pytest
from tests.support.reads_support import POLICY, START, UNSURE, opened

from redrive import Conflict, Redrive
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.ledger.integrity.verify import verify
from redrive.webhooks import switching
from redrive.webhooks.settings import DestinationSettings

NOT_THERE = Outcome(OutcomeKind.PERMANENT, Category.HTTP_4XX, status=400, flags=Flag.RULED_OUT)


def create_app(tmp_path: Path) -> Redrive:
    app = Redrive(f"sqlite:///{tmp_path / 'l.db'}")
    app.init()
    return app


def count_held(app: Redrive) -> int:
    count: int = app.ledger.read_sync(lambda tx: tx.rows("SELECT count(*) FROM delivery_state WHERE hold <> 0"))[0][0]
    return count


@pytest.mark.parametrize("first", ["disable", "enable"])
@pytest.mark.full_except("disable")
def test_enabling_or_disabling_a_destination_stops_when_reversed_concurrently(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    """The later decision stands for every delivery, whichever of the two is still at its chunks."""
    monkeypatch.setattr(switching, "CHUNK_SIZE", 10)
    with create_app(tmp_path) as app, Redrive(f"sqlite:///{tmp_path / 'l.db'}") as other_app:
        app.destinations.add("d", DestinationSettings(url="https://example.com/x", event_types=("*",)))
        for n in range(35):
            app.publish("t.x", {}, event_id=n)
        if first == "enable":
            app.destinations.disable("d", reason="test")
        commit_labels: list[str] = []
        app.ledger.writer.on_commit.append(commit_labels.append)
        changed_counts: list[int] = []

        def reverse_once(total: int) -> None:
            if not changed_counts:
                changed_counts.append(-1)
                if first == "disable":
                    changed_counts.append(other_app.destinations.enable("d"))
                else:
                    changed_counts.append(other_app.destinations.disable("d", reason="again"))

        if first == "disable":
            assert app.destinations.disable("d", reason="test", progress=reverse_once) == 10
        else:
            assert app.destinations.enable("d", progress=reverse_once) == 10
        assert changed_counts == [-1, 10]
        assert app.destinations.get("d").enabled is (first == "disable")
        assert count_held(app) == (0 if first == "disable" else 35)
        assert set(commit_labels) == {"operator"}, "which hints workers"
        assert app.operations.verify().ok


def test_reconcile_puts_the_remaining_deliveries_on_hold_after_disabling_a_destination_was_interrupted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(switching, "CHUNK_SIZE", 10)
    with create_app(tmp_path) as app:
        destination = app.destinations.add("d", DestinationSettings(url="https://example.com/x", event_types=("*",)))
        for n in range(35):
            app.publish("t.x", {}, event_id=n)
        stop = threading.Event()
        stop.set()
        switching.disable_automatically(app.ledger, destination.destination_id, "it fails", stop=stop)
        assert count_held(app) == 10
        assert app.destinations._reconcile() == 25


def test_republishing_an_event_without_deliveries_with_another_payload_counts_as_a_conflict(tmp_path: Path) -> None:
    with create_app(tmp_path) as app:
        app.publish("t.x", {"a": 1}, event_id="1")
        for _ in range(2):
            with pytest.raises(Conflict):
                app.publish("t.x", {"a": 2}, event_id="1")
        app.publish("t.x", {"a": 1}, event_id="1")
        assert app.operations.status().rejections == {"conflict": 2}
        app.destinations.add("d", DestinationSettings(url="https://example.com/x", event_types=("*",)))
        app.publish("t.x", {"a": 1}, event_id="2")
        with pytest.raises(Conflict):
            app.publish("t.x", {"a": 2}, event_id="2")
        status = app.operations.status()
        assert (status.rejections, str(status.conflicts)) == ({"conflict": 2}, "1"), "listed with its delivery"


def test_possible_side_effect_flag_is_cleared_once_the_receiver_is_found_not_to_have_the_delivery(
    tmp_path: Path,
) -> None:
    with opened(tmp_path / "l.db") as harness:
        assert POLICY.max_attempts > 2
        assert harness.now == START
        seq = harness.enqueue("a").seq
        harness.attempt(UNSURE, seq)
        assert harness.state(seq)["ambiguous"] == 1
        harness.attempt(NOT_THERE, seq)
        assert (harness.state(seq)["disposition"], harness.state(seq)["ambiguous"]) == (4, 0)
        assert verify(harness.ledger).problems == ()
