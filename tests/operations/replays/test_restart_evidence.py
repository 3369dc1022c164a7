"""The workers whose start suggests that a fix was deployed."""

import asyncio

import pytest

from redrive import Redrive
from redrive.operations.replays.evidence import RESTARTED, FailureBaseline, collect_evidence


@pytest.mark.parametrize(("worker", "expected"), [("wrk_1", [RESTARTED]), ("wrk_1_solo", [])])
def test_start_of_an_isolated_process_is_no_evidence_of_newer_code(tmp_path, worker, expected):
    failures = [FailureBaseline(destination="", name="mail", newest_at=0, failed_in={"mail": [None]})]
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        asyncio.run(app.ledger.register_worker(worker, [("mail", 1)]))
        checks = app.ledger.read_sync(lambda tx: list(collect_evidence(tx, app.ledger.estimate(), failures)))
    assert [check.name for check in checks] == expected
