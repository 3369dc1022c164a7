"""Replacements follow the table of inherited properties, both in Python (on SQLite) and in PostgreSQL's functions."""

from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
from tests.jobs.batch_support import POLICY, spec
from tests.support.reads_support import BUSY, LEDGERS, ledger_location, opened

from redrive import Redrive
from redrive.domain.units import MINUTE
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.successor import INHERITANCE, Inherits, Succession


class Rig:
    def __init__(self, harness, app):
        self.harness, self.app = harness, app

    def enqueue(self, key, payload="old", **options):
        job = spec(key, payload=payload, if_pending="replace", **options)
        return self.app.enqueue_many([job], allow_unknown=True)[0]

    def replace(self, key, **options):
        self.harness.pass_time(MINUTE)
        job = self.enqueue(key, "new", **options)
        assert job.replaced is not None
        return self.app.operations.show(job.delivery_id)

    def claim(self):
        self.app.ledger.transact_sync(turns.advance)
        return self.harness.reserve(10, routes=[("job", 1)])


class Observation(NamedTuple):
    """Whether a replacement got its predecessor's value without, and with, a value of its own."""

    when_unset: bool
    when_set: bool | None = None
    """None if a caller cannot set the property."""


def observe_option(rig: Rig, name: str, old: Any, new: Any, read: Callable[[Any], Any]) -> Observation:
    for key in ("unset", "set"):
        rig.enqueue((name, key), **{name: old})
    return Observation(
        read(rig.replace((name, "unset"))) == old, read(rig.replace((name, "set"), **{name: new})) == old
    )


def observe_keys(rig):
    lock = observe_option(rig, "lock", "a", "b", lambda view: view.lock)
    assert observe_option(rig, "sequence", "a", "b", lambda view: view.sequence) == lock
    return lock


def observe_position(rig):
    rig.enqueue("first", sequence="order")
    rig.enqueue("second", sequence="order")
    replacement = rig.replace("first")
    assert replacement.sequence == "order"
    (lease,) = rig.claim()
    return Observation(bytes(lease.payload) == b'"new"')


def observe_batch_role(rig):
    batch = rig.app.batch([spec("member", if_pending="replace")], allow_unknown=True)
    replacement = rig.replace("member")
    return Observation([member.delivery for member in batch.members()] == [replacement.id])


def observe_options(rig):
    def read_pool(view):
        return rig.harness.ask("SELECT pool FROM @job_options ORDER BY seq DESC")[0][0]

    return observe_option(rig, "pool", "reports", "mail", read_pool)


def observe_priority(rig):
    return observe_option(rig, "priority", 0, 1, lambda view: view.priority)


def observe_budget(rig):
    job = rig.enqueue("retried")
    rig.harness.end(*rig.claim(), BUSY)
    deadline_at = rig.app.operations.show(job.delivery_id).deadline_at
    replacement = rig.replace("retried")
    has_fewer_attempts = replacement.max_attempts == POLICY.max_attempts - 1
    assert (replacement.deadline_at == deadline_at) == has_fewer_attempts
    return Observation(has_fewer_attempts)


def observe_hold(rig):
    rig.app.pause(rig.enqueue("held").delivery_id, reason="suspect")
    return Observation(rig.replace("held").hold is not None)


OBSERVERS = {
    "lock_and_sequence": observe_keys,
    "position": observe_position,
    "batch_role": observe_batch_role,
    "pool_and_options": observe_options,
    "priority": observe_priority,
    "attempts_and_age": observe_budget,
    "hold": observe_hold,
}


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        app.handler("job", policy=POLICY)(lambda context, payload: None)
        yield Rig(harness, app)


@pytest.mark.promise("successor-inherits")
@pytest.mark.parametrize("name", INHERITANCE)
def test_replacement_inherits_each_property_as_the_table_says(rig, name):
    rule, observation = INHERITANCE[name][Succession.REPLACEMENT], OBSERVERS[name](rig)
    assert observation.when_unset == (rule is not Inherits.NEVER)
    assert observation.when_set in (None, rule is Inherits.ALWAYS)
