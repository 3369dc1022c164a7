"""An ``after_delete`` job that is unfinished when its tenant moves is withheld, wherever it is waiting."""

import threading
from collections.abc import Iterator

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import end_undo_period, run_sweep

from redrive import Policy, Redrive
from redrive.sweeps.runs import outbox_relay

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-after-delete")]
UPLOADS = {**POLICY, "table": "upload", "tenant": "team", "holds": False, "permanent_tenants": True}


@pytest.fixture(params=[["path"], False], ids=["checked", "unchecked"])
def app(request: pytest.FixtureRequest, swept: Swept) -> Iterator[Redrive]:
    swept.do(
        f"CREATE TABLE upload (id INTEGER PRIMARY KEY, team TEXT NOT NULL, at {swept.time} NOT NULL, path TEXT)",
        "INSERT INTO upload VALUES (1, 'old', '2020-01-01', 'a'), (2, 'other', '2020-01-01', 'b')",
    )
    job = {"handler": "remove", "columns": ["team", "path"], "check_reuse": request.param}
    with swept.app(uploads={**UPLOADS, "after_delete": job}) as app:
        yield app


def record_removals(app: Redrive) -> list[str]:
    teams: list[str] = []
    app.handler("remove")(lambda context, payload: teams.append(payload["team"]))
    return teams


def jobs_of_old(app: Redrive) -> list[tuple[str, str]]:
    jobs = [job for job in app.operations.search().items if (job.handler, job.tenant) == ("remove", "old")]
    return sorted((job.disposition, job.destination) for job in jobs)


def open_dead_letters(app: Redrive) -> int:
    return len(list(app.dead_letters.export()))


def test_job_in_the_outbox_is_withheld(app: Redrive, swept: Swept) -> None:
    run_sweep(app, "uploads")
    app.sweeps.move_tenant("old", "new", reason="renamed")
    removed = record_removals(app)
    end_undo_period(swept)
    app.run(burst=True)
    assert (removed, jobs_of_old(app)) == (["other"], [("waiting", "redrive.withheld")])


def test_waiting_job_is_replaced_once_by_a_withheld_one_that_can_be_resumed(app: Redrive) -> None:
    run_sweep(app, "uploads")
    removed = record_removals(app)
    app.cleanup_policies.upkeep(threading.Event())
    assert jobs_of_old(app) == [("waiting", "")]
    for _ in range(2):
        app.sweeps.move_tenant("old", "new", reason="renamed")
    app.run(burst=True)
    assert (removed, jobs_of_old(app)) == (["other"], [("cancelled", ""), ("waiting", "redrive.withheld")])
    (withheld,) = [job for job in app.operations.search().items if job.destination == "redrive.withheld"]
    app.resume(withheld.id, reason="the file has not moved")
    app.run(burst=True)
    assert removed == ["other", "old"]


@pytest.mark.parametrize("is_running", [False, True], ids=["dead", "running"])
def test_failed_job_cannot_run_again(app: Redrive, is_running: bool) -> None:
    @app.handler("remove", policy=Policy(max_attempts=2 if is_running else 1))
    def remove(context: object, payload: dict[str, str]) -> None:
        if payload["team"] == "old":
            if is_running:
                app.sweeps.move_tenant("old", "new", reason="renamed")
            raise OSError

    run_sweep(app, "uploads")
    if not is_running:
        assert open_dead_letters(app) == 1
        app.sweeps.move_tenant("old", "new", reason="renamed")
    assert jobs_of_old(app) == [("cancelled" if is_running else "dead", ""), ("waiting", "redrive.withheld")]
    assert open_dead_letters(app) == 0


def test_job_that_is_being_relayed_is_withheld(app: Redrive, monkeypatch: pytest.MonkeyPatch) -> None:
    def move_during_the_check(*arguments: object) -> dict[str, object]:
        app.sweeps.move_tenant("old", "new", reason="renamed")
        return {}

    run_sweep(app, "uploads")
    removed = record_removals(app)
    monkeypatch.setattr(outbox_relay, "find_withheld", move_during_the_check)
    app.cleanup_policies.upkeep(threading.Event())
    app.run(burst=True)
    assert (removed, jobs_of_old(app)) == (["other"], [("cancelled", ""), ("waiting", "redrive.withheld")])


def test_move_of_another_policy_withholds_nothing(app: Redrive, swept: Swept) -> None:
    run_sweep(app, "uploads")
    swept.do(f"CREATE TABLE draft (id INTEGER PRIMARY KEY, team TEXT NOT NULL, at {swept.time} NOT NULL)")
    app.cleanup_policies.add({"drafts": {**UPLOADS, "table": "draft", "database": swept.url}})
    app.sweeps.move_tenant("old", "new", policies=("drafts",), reason="in the outbox")
    record_removals(app)
    app.cleanup_policies.upkeep(threading.Event())
    app.sweeps.move_tenant("old", "new", policies=("drafts",), reason="on the ledger")
    assert jobs_of_old(app) == [("waiting", "")]
