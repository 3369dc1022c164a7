"""Released records outside the documented API keep their fields."""

from __future__ import annotations

from pathlib import Path

from tests.support.reads_support import opened

from redrive.api.routes.dead_letters import DeadOnes
from redrive.api.routes.deliveries import Wanted
from redrive.api.routes.pagination import Which
from redrive.cli.explain import Known, explain
from redrive.console.pages.delivery import Item
from redrive.ledger.queries import timeline
from redrive.ledger.records import PauseView


def test_timeline_item_named_tuple_keeps_the_field_order_of_earlier_versions() -> None:
    assert Item._fields == ("kind", "when", "at", "icon", "tone", "lead", "bold", "code", "rest", "small")


def test_query_classes_keep_the_filter_fields_of_earlier_versions() -> None:
    shared = "tenant scope destination handler event_type category since until ambiguous redrive"
    for request, extra_filters in ((Which, ""), (Wanted, "event_id key"), (DeadOnes, "cause status generation")):
        for name in f"{shared} {extra_filters}".split():
            assert getattr(request(), name) is None
            assert getattr(request(**{name: "given"}), name) == "given"


def test_explain_still_accepts_the_served_and_paused_arguments_of_earlier_versions(tmp_path: Path) -> None:
    with opened(tmp_path / "ledger.db") as desk:
        seq, now = desk.enqueue("a").seq, desk.now
        view = desk.ledger.read_sync(lambda tx: timeline.load_delivery(tx, seq))
    pause = PauseView(1, "all", "", "ann", "maintenance", "run", now, None, None, None, None)
    assert "redrive up" in explain(Known(view, (), (), {}, now, served=False))
    assert "maintenance" in explain(Known(view, (), (), {}, now, True, [pause]))
