"""Tasks and steps for the tests of chords and revocation, on a ``BridgeRig``."""

import asyncio
from datetime import UTC, datetime


def define_tasks(rig, **options):
    """Return ``echo``, ``body`` and ``errback``. ``echo`` fails for the values in ``rig.failing``."""
    rig.failing = set()

    @rig.task(**options)
    def echo(value):
        if str(value) in rig.failing:
            raise ValueError(value)
        return value

    @rig.task
    def body(results):
        rig.calls.append(results)
        return results

    @rig.task
    def errback(request, exc, traceback):
        rig.calls.append(type(exc))

    return echo, body, errback


def in_seconds(rig, seconds):
    return datetime.fromtimestamp(rig.harness.clock() / 1e6 + seconds, UTC)


def register_worker(rig):
    """Let a recovery start, which needs a running worker."""
    asyncio.run(rig.app.ledger.register_worker("idle", [("echo", 1)]))


def recover(rig, *ids):
    """Fix ``echo``, and replay its dead letters or those with these IDs."""
    register_worker(rig)
    rig.failing = set()
    selection = {"deliveries": ids} if ids else {"handler": "echo"}
    report = rig.app.recover(**selection, allow_in_doubt=True, reason="fixed")
    for _ in range(3):
        rig.work(after_s=10)
    return report


def kinds(rig):
    return {kind for (kind,) in rig.rows("SELECT kind FROM @celery_state")}
