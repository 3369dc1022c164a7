"""PostgreSQL merges, orders and batches jobs in SQL functions, and SQLite in Python. Both must store the same rows."""

import json
import random
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, OK, REFUSED, START, LedgerHarness

from redrive import JobSpec, Policy, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.errors import Conflict
from redrive.ledger.lifecycle import turns
from redrive.operations.limits.scopes import scope_options

NAMES = ("a", 'quote" back\\slash/', "é 漢 😀")
OPTIONS: dict[str, tuple[Any, ...]] = {
    "payload": (1, 2),
    "scope": ("eu",),
    "destination": ("crm", NAMES[2]),
    "priority": (1,),
    "policy": (full_policy(max_attempts=3, max_age="10m"),),
    "lock": NAMES,
    "sequence": NAMES,
    "pool": ("reports", "default"),
    "timeout": (5,),
    "retry_on": ([OSError],),
    "metadata": ({"text": NAMES[2]}, {"text": "\0"}),
}
MERGES: tuple[dict[str, Any], ...] = (
    {},
    {"if_pending": "keep"},
    {"if_pending": "replace"},
    {"if_pending": "reschedule"},
    {"if_pending": "reschedule", "delay": 4000},
    {"debounce": 60, "max_wait": 100},
    {"debounce": 3000},
)
GATES = (Gate(GateKind.HANDLER, "job"), Gate(GateKind.TENANT, "default"), Gate(GateKind.DESTINATION, "crm"))
ID = "(SELECT i.delivery_id FROM @identity i WHERE i.seq = t.seq)"
QUERIES = (
    "SELECT delivery_id, scope, destination, key, payload, policy_version, max_attempts, deadline_at, first_due_at, "
    "first_hold, if_pending FROM @delivery ORDER BY seq",
    f"SELECT {ID}, route, flow, priority, disposition, hold, deadline_at, available_at, blocked_at, blocked_us "
    "FROM @delivery_state t ORDER BY seq",
    f"SELECT {ID}, at, kind, fence, category, reason, amount FROM @transition t ORDER BY seq, at, kind, amount",
    f"SELECT {ID}, key_id, name, blocks_when_dead FROM @order_member t ORDER BY key_id, place, seq",
    f"SELECT {ID}, key_id FROM @order_queue t ORDER BY key_id, place, seq",
    f"SELECT {ID}, key_id, first_at FROM @pending_key t ORDER BY key_id",
    "SELECT batch_id, key, handler, digest, completed_at, succeeded_at, closed_at, counts FROM @batch ORDER BY batch",
    f"SELECT {ID}, delivery_id, handler, is_shared FROM @batch_member t ORDER BY batch, member",
    "SELECT name, delivery_id, enqueued_at, request FROM @batch_callback ORDER BY batch, name",
    f"SELECT {ID}, awaits FROM @batch_watch t ORDER BY batch",
)


def random_job(rng: random.Random) -> JobSpec:
    chance = rng.choice((0, 0.1, 0.3))
    options = {name: rng.choice(values) for name, values in OPTIONS.items() if rng.random() < chance}
    if "sequence" in options:
        options["on_dead"] = rng.choice(("continue", "block"))
    return JobSpec("job", key=rng.randrange(3), **options, **rng.choice(MERGES))


def attempt_due_jobs(harness: LedgerHarness, rng: random.Random) -> None:
    harness.ledger.transact_sync(turns.advance)
    for lease in sorted(harness.reserve(100, routes=[("job", 1)]), key=lambda lease: lease.seq):
        if outcome := rng.choice((BUSY, BUSY, OK, REFUSED, None)):
            harness.end(lease, outcome)
            harness.ledger.transact_sync(turns.advance)  # the backends differ in the turns that an outcome passes


def random_step(app: Redrive, harness: LedgerHarness, rng: random.Random) -> Any:
    jobs = [random_job(rng) for _ in range(rng.choice((0, 1, 1, 1, 4)))]
    match rng.choice(("enqueue",) * 5 + ("batch", "batch", "attempt", "attempt", "pause", "hold")):
        case "enqueue":
            return [(job, job.state_at_enqueue, job.replaced) for job in app.enqueue_many(jobs)]
        case "batch":
            callback = random_job(rng)
            batch = app.batch(
                jobs, key=rng.randrange(20), on_success=callback, on_complete=rng.choice((callback, random_job(rng)))
            )
            return batch.created, batch.add([random_job(rng)])
        case "attempt":
            attempt_due_jobs(harness, rng)
        case "pause":
            app.pause(**scope_options(rng.choice(GATES)), reason="outage", duration="5m")
        case "hold":
            for (seq,) in harness.ask("SELECT max(seq) FROM @delivery_state WHERE disposition = 0"):
                harness.change("UPDATE @delivery_state SET hold = 2 WHERE seq = ?", seq)
    return None


def history(location: Path | str, seed: int, monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Return the result of each step, followed by the stored rows."""
    rng, results = random.Random(seed), []
    monkeypatch.setattr("secrets.token_bytes", lambda size: rng.randbytes(size))
    with (
        closing(LedgerHarness(location)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        app.handler("job", policy=Policy(max_age="1h"))(lambda context, payload: None)
        app.enqueue("job", key="first", destination="crm")
        for step in range(60):
            rng.seed(f"{seed} {step}")
            harness.pass_time(rng.choice((1, 1, 30, 200, 900)) * SECOND)
            try:
                results.append(random_step(app, harness, rng))
            except Conflict as exc:
                results.append(str(exc))
        options = harness.ask(f"SELECT {ID}, pool, options FROM @job_options t ORDER BY seq")
        results += [(delivery_id, pool, json.loads(text)) for delivery_id, pool, text in options]
        return results + [row for query in QUERIES for row in harness.ask(query)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("0")
@pytest.mark.parametrize("seed", range(20))
def test_random_calls_store_the_same_rows(
    request: pytest.FixtureRequest, schemas: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    name, give_back = schemas.lend(START)
    request.addfinalizer(give_back)
    assert history(str(schemas.url(name)), seed, monkeypatch) == history(tmp_path / "ledger.db", seed, monkeypatch)
