"""Seeded random histories of batches, compared with a model that knows only the states of their members."""

from __future__ import annotations

import contextlib
import random
from dataclasses import dataclass, field

import pytest
from tests.operations.batch_support import create, replay, spec
from tests.support.console_rig import BUSY, HOUR, OK, REFUSED, SECOND, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location

from redrive import Batch, RetentionRules
from redrive.domain import identity
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.maintenance.purge import purge
from redrive.runtime.batch_watcher import settle_batches

WAITING, LEASED, DELIVERED, NO_OP, DEAD, CANCELLED = range(6)


@dataclass
class ModelBatch:
    name: str
    batch: Batch
    keys: list[int]
    is_cancelled: bool = False
    callbacks: set[str] = field(default_factory=set)


def delivery_of(key: int) -> str:
    return identity.to_text("dlv", identity.delivery_id("job", "default", key))


class History:
    def __init__(self, rig: ConsoleRig, seed: int) -> None:
        self.rig, self.random = rig, random.Random(seed)
        self.batches: list[ModelBatch] = []
        self.leases: list = []
        self.states: dict[int, int] = {}
        self.reported_successes: set[bytes] = set()
        self.key_count = 0

    def read_states(self) -> None:
        query = (
            "SELECT d.key, s.disposition FROM @delivery d JOIN @delivery_state s ON s.seq = d.seq WHERE d.handler = ?"
        )
        self.states.update((int(key), state) for key, state in self.rig.desk.ask(query, "job"))

    def keys_in(self, *states: int) -> list[int]:
        return sorted(key for key, state in self.states.items() if state in states)

    def new_keys(self, count: int) -> list[int]:
        self.key_count += count
        return list(range(self.key_count - count, self.key_count))

    def effective_state(self, key: int) -> int:
        state = self.states.get(key, WAITING)
        was_late = state == DEAD and identity.delivery_id("job", "default", key) in self.reported_successes
        return DELIVERED if was_late else state

    def expect_callbacks(self, model: ModelBatch) -> None:
        states = {self.effective_state(key) for key in model.keys}
        if not states & {WAITING, LEASED}:
            model.callbacks.add("complete")
        if states <= {DELIVERED, NO_OP} and not model.is_cancelled:
            model.callbacks.add("success")

    def create(self) -> None:
        keys, existing = self.new_keys(self.random.randint(0, 3)), self.keys_in(WAITING, LEASED, DEAD)
        keys += self.random.sample(existing, min(len(existing), self.random.randint(0, 1)))
        name = f"batch-{len(self.batches)}"
        self.batches.append(ModelBatch(name, create(self.rig, keys, name), keys))
        self.expect_callbacks(self.batches[-1])

    def add(self) -> None:
        model, keys = self.random.choice(self.batches[-3:]), self.new_keys(1)
        if model.batch.status().closed_at is None and not model.is_cancelled:
            model.batch.add(map(spec, keys), allow_unknown=True)
            model.keys += keys
        else:
            with pytest.raises(Conflict):
                model.batch.add(map(spec, keys), allow_unknown=True)

    def claim(self) -> None:
        self.rig.desk.pass_time(2 * SECOND)
        self.leases += self.rig.desk.reserve(3)

    def close(self) -> None:
        """Record outcomes, which are late if their leases were lost."""
        self.random.shuffle(self.leases)
        closing, self.leases = self.leases[:3], self.leases[3:]
        outcomes = self.random.choices([OK, BUSY, REFUSED], [7, 1, 2], k=len(closing))
        for lease, outcome in zip(closing, outcomes, strict=True):
            self.rig.desk.end_all([self.rig.desk.closing(lease, outcome)])
            if outcome is OK:
                self.reported_successes.add(bytes(lease.delivery_id))

    def lose_leases(self) -> None:
        self.rig.desk.pass_time(self.random.choice([120 * SECOND] * 4 + [2 * HOUR]))
        self.rig.desk.reap()

    def replay(self) -> None:
        if dead := self.keys_in(DEAD):
            with contextlib.suppress(InvalidInput):  # excluded after a late success, or too many replays
                replay(self.rig, delivery_of(self.random.choice(dead)))

    def cancel_member(self) -> None:
        if waiting := self.keys_in(WAITING):
            self.rig.app.operations.cancel(delivery_of(self.random.choice(waiting)), reason="testing")

    def cancel_batch(self) -> None:
        model = self.random.choice(self.batches[-3:])
        with contextlib.suppress(Conflict):
            model.batch.cancel(reason="testing")
            model.is_cancelled = True
            self.read_states()
            self.expect_callbacks(model)

    def purge(self) -> None:
        """Delete finished members. The callbacks never run, so their batches stay."""
        purge(self.rig.app.ledger, RetentionRules.parse({"delivered": "1h", "cancelled": "1h", "identity": "30d"}))

    def poll(self) -> None:
        assert settle_batches(self.rig.app.ledger)
        for model in self.batches:
            self.expect_callbacks(model)

    def check(self) -> None:
        self.read_states()
        enqueued = self.rig.desk.ask("SELECT key, handler FROM @delivery WHERE handler <> ?", "job")
        assert sorted(enqueued) == sorted((model.name, name) for model in self.batches for name in model.callbacks)


@pytest.mark.slow
@pytest.mark.promise("batch-callbacks")
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("place", LEDGERS)
@pytest.mark.full_except("sqlite-0", "sqlite-1", "postgres-2")
def test_callbacks_are_enqueued_exactly_when_the_model_says(request, tmp_path, place, seed):
    request.param = place
    with console_rig(ledger_location(request, tmp_path)) as rig:
        history = History(rig, seed)
        weights = {"create": 4, "add": 2, "claim": 6, "close": 6, "poll": 6, "replay": 3, "lose_leases": 2}
        weights |= {"cancel_member": 0.5, "cancel_batch": 0.7, "purge": 1}
        for action in ["create", *history.random.choices(list(weights), list(weights.values()), k=120), "poll"]:
            getattr(history, action)()
            history.check()
        assert any("success" in model.callbacks and model.keys for model in history.batches)
        assert rig.app.operations.verify().problems == ()
