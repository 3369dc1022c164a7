"""An application whose replays, turns and attempts the test steps, on a manual clock."""

import contextlib
import json

from tests.support.reads_support import OK, POLICY, REFUSED, opened

from redrive import UNIQUE, Redrive
from redrive.domain.selectors import without_none
from redrive.domain.units import SECOND
from redrive.ledger.lifecycle import turns
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection


def payload_of(lease):
    return json.loads(bytes(lease.payload))


class ReplayRig:
    def __init__(self, harness, app):
        self.harness, self.app, self._releases = harness, app, app.releases

    def enqueue(self, payload, handler="job", **options):
        return self.app.enqueue(handler, payload, **{"key": UNIQUE, **options}).delivery_id

    def dead(self, payloads, **options):
        """Create a dead letter for each payload, and return their delivery IDs."""
        if "sequence" in options:
            options.setdefault("on_dead", "continue")
        delivery_ids = [self.enqueue(payload, **options) for payload in payloads]
        while self.run(REFUSED):
            pass
        return delivery_ids

    def replay(self, *delivery_ids, start=True, **pacing):
        selection = Selection(**without_none(deliveries=delivery_ids or None), allow_in_doubt=True)
        return self.app.plans.create(selection, reason="fixed", pacing=Pacing(**pacing), start=start, attended=True).id

    def step(self):
        """Let a tenth of a second pass, and step the running replays."""
        self.harness.pass_time(SECOND // 10)
        for replay in self.app.releases.list_running():
            self._releases._step(replay.id)

    def pass_turns(self):
        while self.harness.ledger.transact_sync(turns.advance).reviewed:
            pass

    def claim(self):
        self.pass_turns()
        return self.harness.reserve(100, routes=(("job", 1), ("webhook", 1)))

    def run(self, outcome=OK):
        """Attempt every claimable delivery once, and return the payloads."""
        leases = self.claim()
        self.harness.pass_time(1000)
        for lease in leases:
            self.harness.end(lease, outcome)
        return list(map(payload_of, leases))

    def drain(self, idle_steps=3):
        """Alternate attempts and steps until ``idle_steps`` in a row start nothing, and return the payloads."""
        payloads, idle = [], 0
        while idle < idle_steps:
            attempted = self.run()
            payloads, idle = payloads + attempted, 0 if attempted else idle + 1
            self.step()
        return payloads


@contextlib.contextmanager
def replay_rig(location, **options):
    with opened(location) as harness, Redrive(harness.url, environment="test", clock=harness.clock, **options) as app:
        for handler in ("job", "other"):
            app.handler(handler, policy=POLICY)(lambda context, payload: None)
        yield ReplayRig(harness, app)
        assert app.operations.verify().problems == ()
