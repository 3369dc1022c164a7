"""Random histories that rename, merge, delete and hold tenants between sweeps, expiries and erasures.

A model knows each note's real tenant. After every expiry and erasure:

- No archived note of a held tenant has been erased, whether or not the moves were recorded.
- With permanent keys and recorded moves, every due note is erased unless its current or a former tenant is held.
"""

import itertools
import random
from datetime import timedelta

import pytest
from tests.state_machine.seeds import selected_seeds
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_notes, end_undo_period, upkeep

from redrive import Redrive
from redrive.errors import NotFound

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-archive-holds")]
STEPS = 40


class History:
    """Applies each step to the application and to the model."""

    def __init__(self, swept: Swept, app: Redrive, seed: int, *, is_permanent: bool) -> None:
        self.swept, self.app, self.is_permanent = swept, app, is_permanent
        self.random, self.numbers = random.Random(seed), itertools.count(1)
        self.tenants = [self.new_key() for _ in range(4)]
        self.former_keys: list[str] = []
        self.held: set[str] = set()
        self.archived: dict[int, list[str]] = {}
        """The keys that each archived note's tenant has had, ending with the current one."""
        self.sweeps: list[str] = []

    def new_key(self) -> str:
        return f"tenant-{next(self.numbers)}"

    def unused_key(self) -> str:
        """Return a new key or, unless keys are permanent, sometimes one that another tenant has given up."""
        if self.former_keys and not self.is_permanent and self.random.random() < 0.5:
            return self.former_keys.pop()
        return self.new_key()

    def sweep(self) -> None:
        for tenant in self.random.sample([tenant for tenant in self.tenants if tenant not in self.held], 2):
            note = next(self.numbers)
            add_notes(self.swept, note, tenant=tenant)
            self.archived[note] = [tenant]
        self.sweeps.append(self.app.sweeps.run("notes", AT + timedelta(hours=len(self.sweeps))).id)
        self.app.run(burst=True)
        assert self.swept.notes() == []

    def rename(self) -> None:
        old, new = self.random.choice(self.tenants), self.unused_key()
        self.move(old, new)
        self.tenants[self.tenants.index(old)] = new

    def merge(self) -> None:
        old, new = self.random.sample(self.tenants, 2)
        replacement = self.unused_key()
        self.move(old, new)
        self.tenants[self.tenants.index(old)] = replacement

    def move(self, old: str, new: str) -> None:
        # Without a recorded move, the hold may stay under the former key.
        if old in self.held and (self.random.random() < 0.5 or self.is_permanent):
            self.swept.do(f"UPDATE hold SET tenant = '{new}' WHERE tenant = '{old}'")
            self.held = self.held - {old} | {new}
        if self.is_permanent:
            add_notes(self.swept, next(self.numbers), tenant=new)  # a move needs evidence of the new key
            self.app.sweeps.move_tenant(old, new, reason="moved")
            self.swept.do("DELETE FROM note")
        for keys in self.archived.values():
            if keys[-1] == old:
                keys.append(new)
        self.former_keys.append(old)

    def delete(self) -> None:
        self.tenants[self.random.randrange(len(self.tenants))] = self.new_key()

    def hold(self) -> None:
        if len(self.held) < 2:  # a sweep needs two other tenants
            tenant = self.random.choice([keys[-1] for keys in self.archived.values()] or self.tenants)
            self.swept.do(f"INSERT INTO hold (id, tenant) VALUES ({next(self.numbers)}, '{tenant}')")
            self.held.add(tenant)

    def release(self) -> None:
        if self.held:
            tenant = self.random.choice(sorted(self.held))
            self.swept.do(f"DELETE FROM hold WHERE tenant = '{tenant}'")
            self.held.remove(tenant)

    def expire(self) -> None:
        end_undo_period(self.swept)
        upkeep(self.app)
        self.check(due=set(self.archived))

    def erase(self) -> None:
        position = -1 if self.is_permanent else 0  # the key that the archive knows
        tenant = self.random.choice([keys[position] for keys in self.archived.values()] or self.tenants)
        try:
            assert self.app.sweeps.erase(tenant, reason="request").problems == ()
        except NotFound:
            assert not self.archived
        self.check(due={note for note, keys in self.archived.items() if keys[position] == tenant})

    def check(self, due: set[int]) -> None:
        with self.swept.engine.begin() as db:
            sweeps = db.exec_driver_sql("SELECT DISTINCT sweep FROM redrive_archive WHERE records > 0").scalars().all()
        remaining = {int(row["row"]["id"]) for sweep in sweeps for row in self.app.sweeps.export(sweep)}
        held = {note for note, keys in self.archived.items() if self.held.intersection(keys)}
        assert held <= remaining, "a held record was erased"
        if self.is_permanent or not self.held:
            assert remaining == self.archived.keys() - (due - held), "an erasure was delayed, or went too far"
        self.archived = {note: self.archived[note] for note in remaining}


@pytest.mark.parametrize("is_permanent", [False, True], ids=["default", "permanent"])
@pytest.mark.parametrize("seed", selected_seeds() or [0])
def test_no_held_record_is_erased(swept: Swept, seed: int, is_permanent: bool) -> None:
    swept.make()
    policy = {name: value for name, value in ARCHIVED.items() if is_permanent or name != "permanent_tenants"}
    with swept.app(notes=policy) as app:
        history = History(swept, app, seed, is_permanent=is_permanent)
        weights = {"sweep": 3, "rename": 3, "merge": 2, "delete": 1, "hold": 3, "release": 2, "expire": 2, "erase": 2}
        steps = ["sweep", *history.random.choices(list(weights), list(weights.values()), k=STEPS), "expire"]
        print(steps)
        for step in steps:
            getattr(history, step)()
