"""A random shop whose jobs run on a real worker, and are judged only by their effects outside the ledger.

Its search index deduplicates by delivery ID, its attempts can commit and then time out, and deploys stop its imports
at random checkpoints.
"""

import random
from collections import Counter, defaultdict

from tests.state_machine.machine import TENANTS
from tests.state_machine.system import POLICY, to_gate
from tests.support.policies import full_policy

from redrive import Context, Unknown
from redrive.domain.units import SECOND
from redrive.testing import Sandbox

MERGES = ({"debounce": 2}, {"if_pending": "keep"}, {"if_pending": "replace"}, {"if_pending": "reschedule"})
MAX_ATTEMPTS = 4
Page = tuple[str, int]
"""A tenant and the number of one of its pages."""


class Shop:
    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        self.sandbox, self.app, self.random = sandbox, sandbox.app, random.Random(seed)
        self.revisions: Counter[Page] = Counter()
        self.index: dict[Page, int] = {}
        self.handled_ids: set[str] = set()
        self.expected: Counter[tuple[object, ...]] = Counter()
        self.effects: Counter[tuple[object, ...]] = Counter()
        self.import_order: defaultdict[str, list[int]] = defaultdict(list)
        self.attempt_count = self.timeout_count = 0
        self._is_failing = True
        policy = full_policy(POLICY, max_attempts=MAX_ATTEMPTS, base=3 * SECOND)
        task = self.app.task
        self.reindex = task(name="reindex", policy=policy, outcomes={TimeoutError: Unknown()})(self._reindex)
        self.record = task(name="record")(self._record)
        self.export_rows = task(name="export_rows")(self._export_rows)
        self.import_pages = task(name="import_pages", max_attempts=1)(self._import_pages)
        self.app.limits.set(to_gate(("handler", "import_pages")), concurrency=1)

    def run(self, step_count: int) -> None:
        for number in range(step_count):
            tenant = self.random.choices(TENANTS, [6, 2, 1])[0]
            if self.random.random() < 0.2:
                self._start_import(tenant, number)
            else:
                self._edit((tenant, self.random.randrange(2)))
            if seconds := self.random.choice([0, 1, 2, 2]):
                self.sandbox.run_for(seconds, may_die=True)
        self._is_failing = False
        self.sandbox.drain(may_die=True)

    # Edits and the search index

    def _edit(self, page: Page) -> None:
        self.revisions[page] += 1
        tenant, number = page
        self.reindex.using(tenant=tenant, key=number, **self.random.choice(MERGES)).enqueue(number)

    def _reindex(self, ctx: Context, number: int) -> None:
        self.attempt_count += 1
        if ctx.delivery_id not in self.handled_ids:
            self.handled_ids.add(ctx.delivery_id)
            self.index[ctx.tenant, number] = self.revisions[ctx.tenant, number]
        if self._is_failing and random.Random(self.attempt_count).random() < 0.7:
            self.timeout_count += 1
            raise TimeoutError

    # Imports

    def _start_import(self, tenant: str, number: int) -> None:
        pages = [self.random.choices(["adult", "child"], [3, 1], k=2) for _ in range(self.random.randint(2, 4))]
        stops = [page for page in range(len(pages)) if self.random.random() < 0.6]
        job = self.import_pages.spec(number, pages, stops)
        self.app.batch([job], on_success=self.record.spec("done", number), tenant=tenant)
        self.expected["done", number] += 1
        for page, tickets in enumerate(pages):
            self.expected.update((ticket, number) for ticket in [*tickets, "receipt"])
            self.expected.update(("row", number, page, row) for row in range(2))

    def _import_pages(self, ctx: Context, number: int, pages: list[list[str]], stops: list[int]) -> None:
        checkpoints = self.app._control.checkpoints
        for page in range(ctx.saved or 0, len(pages)):
            self.import_order[ctx.tenant].append(number)
            self.app.current_batch().add(self.record.spec(ticket, number) for ticket in pages[page])
            self.record.enqueue("receipt", number)
            self.export_rows(number, page)
            self.sandbox.clock.advance(1 / 64)
            checkpoints.interrupts = page in stops
            try:
                ctx.checkpoint(page + 1)
            finally:
                checkpoints.interrupts = False

    def _export_rows(self, ctx: Context | None, number: int, page: int) -> None:
        assert ctx is None, "a called task has no job, so it cannot move its caller's checkpoint"
        for row in range(2):
            self.effects["row", number, page, row] += 1

    def _record(self, effect: str, number: int) -> None:
        self.effects[effect, number] += 1
