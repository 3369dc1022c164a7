"""What is refused is counted on the ledger, by whichever write comes next."""

import asyncio
import math
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import FAST, make_app

from redrive import Conflict, Context, InvalidInput, Redrive
from redrive.errors import LedgerBusy, PayloadInvalid, PayloadTooLarge
from redrive.webhooks.publish import Event


async def noop_handler(context: Context, payload: Any) -> None:
    pass


def make_job_app(folder: Path, **options: Any) -> Redrive:
    app = make_app(folder, **options)
    app.handler("job", policy=FAST)(noop_handler)
    return app


@pytest.mark.promise("ledger-rejected-counted")
def test_refused_enqueues_are_counted_on_the_ledger_by_reason(tmp_path: Path) -> None:
    with make_job_app(tmp_path, max_payload_bytes=100) as app:
        for _ in range(2):
            with pytest.raises(PayloadInvalid):
                app.enqueue("job", math.inf, key=1)
        with pytest.raises(PayloadTooLarge):
            app.enqueue("job", "x" * 200, key=1)
        with pytest.raises(InvalidInput):
            app.enqueue("nobody", key=1)
        app.enqueue("job", key=1)
        assert app.operations.status().rejections == {
            "payload_invalid": 2,
            "payload_too_large": 1,
            "unknown_handler": 1,
        }
        with pytest.raises(InvalidInput):
            app.publish("not a type", {}, event_id=1)
    with make_job_app(tmp_path) as reopened:  # closing wrote what was left
        assert reopened.operations.status().rejections["invalid_input"] == 1


@pytest.mark.promise("ledger-rejected-counted")
def test_rejected_publishes_are_counted_at_the_next_successful_enqueue_or_publish(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        for _ in range(3):
            with pytest.raises(InvalidInput):
                app.publish("not a type", {}, event_id=1)
        with pytest.raises(PayloadInvalid):
            app.publish("a.b", math.nan, event_id=1)
        app.publish("a.b", {}, event_id=1)
        assert app.operations.status().rejections == {"invalid_input": 3, "payload_invalid": 1}
        with pytest.raises(InvalidInput):
            app.publish("not a type", {}, event_id=2)
        app.enqueue("job", key=1)
        assert app.operations.status().rejections == {"invalid_input": 4, "payload_invalid": 1}

        async def refuse_async() -> None:
            with pytest.raises(InvalidInput):
                await app.publish_async("not a type", {}, event_id=3)
            await app.publish_many_async([Event("a.b", {}, 3)])
            with pytest.raises(PayloadInvalid):
                await app.enqueue_async("job", math.nan, key=3)
            await app.enqueue_async("job", key=3)

        asyncio.run(refuse_async())
        assert app.operations.status().rejections == {"invalid_input": 5, "payload_invalid": 2}


@pytest.mark.promise("ledger-rejected-counted")
@pytest.mark.parametrize("call", ["enqueue", "publish"])
def test_rejection_count_is_saved_by_a_later_write_if_its_transaction_fails(
    tmp_path: Path, call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with make_job_app(tmp_path) as app:

        def write(key: int) -> None:
            if call == "enqueue":
                app.enqueue("job", key=key)
            else:
                app.publish("a.b", {}, event_id=key)

        def fail(*arguments: Any, **kwargs: Any) -> Any:
            raise LedgerBusy("the ledger is busy")

        with pytest.raises(InvalidInput):
            app.publish("not a type", {}, event_id=1)
        with monkeypatch.context() as patch:
            patch.setattr("redrive.ledger.sqlite.enqueue.accept_all", fail)
            patch.setattr("redrive.ledger.sqlite.enqueue.publish_all", fail)
            for _ in range(2):
                with pytest.raises(LedgerBusy):
                    write(1)
        assert app.operations.status().rejections == {}
        write(2)
        write(3)
        assert app.operations.status().rejections == {"invalid_input": 1}


def test_count_of_rejected_enqueues_is_saved_even_if_the_next_enqueue_raises_a_conflict(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        app.enqueue("job", 1, key=1)
        app.publish("a.b", {"n": 1}, event_id=1)
        for conflicting in (
            lambda: app.enqueue("job", 2, key=1),
            lambda: app.publish("a.b", {"n": 2}, event_id=1),
        ):
            with pytest.raises(PayloadInvalid):
                app.enqueue("job", math.nan, key=2)
            with pytest.raises(Conflict):
                conflicting()
        assert app.operations.status().rejections["payload_invalid"] == 2
