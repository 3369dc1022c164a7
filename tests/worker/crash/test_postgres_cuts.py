"""The connection breaks at one statement, before it reached the server or after its answer: each is done once.

A proxy does the cutting. What "after" cuts has been committed, and nobody was told.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Literal

import psycopg
import pytest
from examples.demo.receiver import Receiver
from tests.support.api_rig import ApiUser
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Fault, Proxy
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import DEADLINE_S, until
from tests.worker.crash.conftest import databases
from tests.worker.crash.rig import Rig
from tests.worker.crash.scenario import Scenario, application

from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.ports import LaneDemand
from redrive.errors import LedgerUnavailable, MaybeDone
from redrive.ledger.base import Ledger
from redrive.ledger.postgres.connect import PostgresUrl, is_connection_lost, translate

pytestmark = [pytest.mark.slow, pytest.mark.critical]

When = Literal["before", "after"]
JOBS = 3
ROUTES = [("plain", 1)]
LEASE_US = 30_000_000
DELIVERED = Outcome(OutcomeKind.DELIVERED, Category.OK)
RETRYABLE = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR)
before_and_after = pytest.mark.parametrize("when", ["before", "after"])


class CutRig:
    """A ledger behind a proxy, with jobs on it, and one worker of this process."""

    def __init__(self, rig: Rig, proxy: Proxy) -> None:
        self.rig = rig
        self.proxy = proxy
        self.app = application(rig.folder, rig.scenario)
        self._runner = asyncio.Runner()

    @property
    def ledger(self) -> Ledger:
        return self.app.ledger

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return self._runner.run(coroutine)

    def at(self, when: When, what: str | Callable[[str], bool], times: int = 1) -> Fault:
        cut = self.proxy.cut_after if when == "after" else self.proxy.cut_before
        return cut(what, times=times)

    def register(self, name: str = "wrk_tests") -> int:
        return self.run(self.ledger.register_worker(name, ROUTES))

    def reserve(self, worker: int, lease_us: int = LEASE_US) -> list[Lease]:
        return self.run(self.ledger.claim(worker, ROUTES, LaneDemand(10), lease_us)).leases

    def close(self, worker: int, leases: list[Lease], outcome: Outcome) -> list[CompletionStatus]:
        closings = [
            AttemptCompletion(
                lease.seq,
                lease.fence,
                lease.generation,
                lease.attempt,
                lease.started_at,
                lease.deferrals,
                outcome,
                0.5,
                1000,
            )
            for lease in leases
        ]
        return self.run(self.ledger.close_attempts(worker, closings))

    def count(self, rows: str, *arguments: Any) -> int:
        return int(self.rig.rows(f"SELECT count(*) AS n FROM {rows}", *arguments)[0]["n"])

    def shut(self) -> None:
        self.app.close()
        self._runner.close()


@pytest.fixture
def cut(tmp_path: Path, shared_receiver: Receiver, postgres: PostgresServer) -> Iterator[CutRig]:
    with databases(postgres) as new, Proxy.start(postgres.url()) as proxy:
        url = new()
        scenario = Scenario(
            shared_receiver.port, "/cut", events={"ok": 1}, jobs={"plain": JOBS}, ledger=proxy.url_of(url)
        )
        with Rig(tmp_path, shared_receiver, scenario, url) as rig:
            rig.produce()
            cut_rig = CutRig(rig, proxy)
            yield cut_rig
            cut_rig.shut()


@pytest.mark.promise("postgres-reconnects")
def test_psycopg_received_2_results_error_on_commit_is_treated_as_a_lost_connection(postgres: PostgresServer) -> None:
    """What psycopg says of a pooler's last words followed by the end, in the middle of a COMMIT."""
    error = psycopg.InternalError("received 2 results from command 'COMMIT'")
    assert is_connection_lost(error)
    assert isinstance(translate(error, "here"), LedgerUnavailable)
    with postgres.connect() as conn, pytest.raises(psycopg.InternalError) as real:
        conn.execute("DO $$ BEGIN RAISE internal_error; END $$")
    assert not is_connection_lost(real.value)


@pytest.mark.promise("postgres-chaos")
@pytest.mark.full
def test_consistency_check_reports_jobs_marked_delivered_without_running_and_jobs_left_unfinished(cut: CutRig) -> None:
    """Closed as delivered with no effect in any log; and what nobody has worked on is not at its end."""
    worker = cut.register()
    cut.close(worker, cut.reserve(worker), DELIVERED)
    report = cut.rig.check()
    assert [problem.rule for problem in report.problems] == ["untrue"] * JOBS + ["overdue"]
    assert report.counts["acknowledged"] == report.counts["deliveries"] == JOBS + 1


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full_except("before")
def test_claim_is_applied_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    """What was reserved without the worker's knowing is handed to it by re-reading: charged once, under one fence."""
    worker = cut.register()
    fault = cut.at(when, ".reserve(")
    leases = cut.reserve(worker)
    assert fault.done
    assert [(lease.attempt, lease.fence) for lease in leases] == [(1, 1)] * JOBS
    states = cut.rig.rows("SELECT attempt, fence, leased_by FROM delivery_state WHERE attempt > 0")
    assert states == [{"attempt": 1, "fence": 1, "leased_by": worker}] * JOBS
    assert cut.reserve(worker) == []


@pytest.mark.promise("postgres-ambiguous-commit")
@pytest.mark.full
def test_worker_recovers_its_leases_after_the_connection_drops_twice_during_a_claim(cut: CutRig) -> None:
    worker = cut.register()
    fault = cut.at("after", ".reserve(", times=2)
    with pytest.raises(LedgerUnavailable):
        cut.reserve(worker)
    assert fault.done
    leases = cut.reserve(worker)
    assert [(lease.attempt, lease.fence) for lease in leases] == [(1, 1)] * JOBS
    assert cut.reserve(worker) == []


@pytest.mark.promise("postgres-ambiguous-commit")
@pytest.mark.full
def test_leases_from_a_lost_claim_reply_are_not_given_to_another_worker(cut: CutRig) -> None:
    first, second = cut.register(), cut.register("wrk_other")
    cut.at("after", ".reserve(", times=2)
    with pytest.raises(LedgerUnavailable):
        cut.reserve(first)
    assert cut.reserve(second) == []
    assert len(cut.reserve(first)) == JOBS


@pytest.mark.promise("postgres-ambiguous-commit")
def test_reconnected_worker_waits_for_its_claim_still_running_on_the_server(cut: CutRig) -> None:
    """Cut off while it waits for a lock, it commits leases later: they are this worker's, and not charged as lost."""
    cut.app.limits.set(Gate(GateKind.ALL, ""), concurrency=100)
    worker = cut.register()
    waiting = "pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
    with ThreadPoolExecutor(1) as threads, psycopg.connect(PostgresUrl.parse(cut.rig.server).conninfo) as holder:
        holder.execute("SELECT FROM redrive.gate FOR UPDATE")
        claim = threads.submit(cut.reserve, worker)
        until(lambda: cut.count(waiting) == 1, description="the claim waits")
        cut.proxy.cut_all()
        # On its new connection it asks whether the first claim still runs, or else claims again and waits, too.
        until(lambda: cut.proxy.executions("state <> 'idle'") or cut.count(waiting) == 2, description="it is back")
        holder.rollback()
        assert len(claim.result(DEADLINE_S)) == JOBS


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.parametrize(("outcome", "statement"), [(DELIVERED, "close_attempts"), (RETRYABLE, "COMMIT")])
@pytest.mark.full_except("outcome0-close_attempts-before")
def test_outcome_is_recorded_once_when_the_connection_drops(
    cut: CutRig, when: When, outcome: Outcome, statement: str
) -> None:
    """The repeat is told that it was done, and there is one attempt row."""
    worker = cut.register()
    leases = cut.reserve(worker)
    fault = cut.at(when, statement)
    closed = cut.close(worker, leases, outcome)
    assert fault.done
    assert closed == [CompletionStatus.ALREADY if when == "after" else CompletionStatus.APPLIED] * JOBS
    rows = cut.rig.rows("SELECT seq, number, outcome FROM attempt ORDER BY seq")
    assert rows == [{"seq": lease.seq, "number": 1, "outcome": str(outcome.kind)} for lease in leases]
    assert cut.count("transition") == 0
    assert cut.close(worker, leases, outcome) == [CompletionStatus.ALREADY] * JOBS


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full
def test_leases_are_extended_when_the_connection_drops(cut: CutRig, when: When) -> None:
    worker = cut.register()
    leases = cut.reserve(worker)
    fault = cut.at(when, "extend_leases")
    held = [(lease.seq, lease.fence) for lease in leases]
    assert cut.ledger.extend_sync(worker, held, 4 * LEASE_US).lost == set()
    assert fault.done
    leased_until = {
        row["seq"]: row["leased_until"] for row in cut.rig.rows("SELECT * FROM delivery_state WHERE fence > 0")
    }
    assert all(leased_until[lease.seq] >= lease.leased_until + 2 * LEASE_US for lease in leases)


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full
def test_expired_leases_are_recorded_as_lost_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    worker = cut.register()
    leases = cut.reserve(worker, 1)
    assert len(leases) == JOBS
    fault = cut.at(when, "COMMIT")
    assert cut.run(cut.ledger.reap(100, [0.5], ROUTES)).expired_leases == JOBS
    assert fault.done
    rows = cut.rig.rows("SELECT number, category FROM attempt")
    assert rows == [{"number": 1, "category": "worker_lost"}] * JOBS
    assert cut.run(cut.ledger.reap(100, [0.5], ROUTES)).expired_leases == 0


@pytest.mark.promise("worker-registry", "postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full
def test_worker_is_registered_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    fault = cut.at(when, "COMMIT")
    number = cut.register()
    assert fault.done
    assert cut.rig.rows("SELECT worker FROM worker") == [{"worker": number}]


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full
def test_destination_is_disabled_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    """Each of its transactions: the decision and its audit entry, then the holds."""
    assert cut.app.ledger
    fault = cut.at(when, "COMMIT", times=2)
    assert cut.app.destinations.disable("ok", reason="tests") == 1
    assert fault.done
    (entry,) = cut.rig.rows("SELECT * FROM audit WHERE action = 'destination.disable'")
    assert entry["reason"] == "tests"
    assert cut.count("delivery_state WHERE hold = 1") == 1
    assert cut.app.destinations.enable("ok") == 1


@pytest.mark.promise("postgres-ambiguous-commit")
@before_and_after
@pytest.mark.full
def test_destination_is_added_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    assert cut.app.ledger
    fault = cut.at(when, "COMMIT")
    settings = cut.app.destinations.get("ok").settings
    added = cut.app.destinations.add("another", settings)
    assert fault.done
    (row,) = cut.rig.rows("SELECT destination_id FROM destination WHERE name = ?", "another")
    assert row["destination_id"] == added.destination_id
    assert cut.count("audit WHERE target = ?", added.destination_id) == 1


@pytest.mark.promise("postgres-enqueue-lost-answer")
@before_and_after
@pytest.mark.full_except("after")
def test_job_is_enqueued_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    fault = cut.at(when, ".accept(")
    job = cut.app.enqueue("plain", {"n": 1}, key="mine")
    assert fault.done
    assert job.created
    assert cut.count("delivery WHERE key = ?", "mine") == 1
    assert cut.count("repeat") == cut.count("repeat_count") == 0
    assert not cut.app.enqueue("plain", {"n": 1}, key="mine").created


@pytest.mark.promise("api-errors")
@pytest.mark.full
def test_enqueue_that_loses_its_reply_is_retryable_only_with_an_idempotency_key(
    cut: CutRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.postgres.batch_writer.RETRY_TIMEOUT_S", 0.0)
    ada = ApiUser(Api(cut.app), cut.app.tokens.create("ada", Role.OPERATOR)[0])
    for identity, code in (({"unique": True}, "maybe_done"), ({"key": "mine"}, "ledger_unavailable")):
        fault = cut.at("after", ".accept(")
        response = ada.ask("POST", "/jobs", json={"jobs": [{"handler": "plain", "payload": {"n": 1}, **identity}]})
        assert fault.done
        assert (response.status_code, response.json()["error"]["code"]) == (503, code)
        assert ("retry-after" in response.headers) is ("key" in identity)
    assert cut.count("delivery") == JOBS + 1 + 2, "both had been accepted"


@pytest.mark.promise("api-errors", "client-as-library")
def test_client_does_not_repeat_a_resend_that_lost_its_connection(cut: CutRig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.ledger.postgres.transact.RETRY_TIMEOUT_S", 0.0)
    cut.app.destinations.add("another", cut.app.destinations.get("ok").settings)
    server = AsgiServer(Api(cut.app), "127.0.0.1", 0, only=True)
    token = cut.app.tokens.create("ada", Role.ADMIN)[0]
    with closing(server), Client(server.address, token) as client:
        fault = cut.at("before", "INSERT INTO redrive.audit")
        with pytest.raises(MaybeDone):
            client.resend(destination="another", backfill=True, include_received=True, reason="lost")
    assert fault.done


@pytest.mark.promise("api-errors", "client-as-library")
@pytest.mark.full
def test_starting_a_sweep_is_safe_to_retry_after_a_lost_connection_only_if_given_an_explicit_time(
    cut: CutRig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.postgres.transact.RETRY_TIMEOUT_S", 0.0)
    notes = Swept.at(f"sqlite:///{tmp_path}/notes.db", tmp_path)
    notes.make()
    cut.app.cleanup_policies.add({"notes": {**POLICY, "holds": False, "database": notes.url}})
    cut.app.sweeps.install()
    server = AsgiServer(Api(cut.app), "127.0.0.1", 0, only=True)
    token = cut.app.tokens.create("ada", Role.ADMIN)[0]
    with closing(server), Client(server.address, token, patience_s=0) as client:
        for at, error_type in ((None, MaybeDone), (datetime(2026, 8, 21, 2, tzinfo=UTC), LedgerUnavailable)):
            fault = cut.at("before", "INSERT INTO redrive.audit")
            with pytest.raises(error_type):
                client.sweeps.run("notes", at)
            assert fault.done
    notes.engine.dispose()


@pytest.mark.promise("postgres-enqueue-lost-answer")
@before_and_after
@pytest.mark.full_except("before")
def test_event_is_published_once_when_the_connection_drops(cut: CutRig, when: When) -> None:
    fault = cut.at(when, "publish_events")
    publication = cut.app.publish("ok.happened", {"n": 1}, event_id="mine")
    assert fault.done
    assert publication.created
    assert len(publication.deliveries) == 1
    assert cut.count("event WHERE event_key = ?", "mine") == cut.count("delivery WHERE key = ?", "mine") == 1
    assert cut.count("repeat") == cut.count("repeat_count") == 0
