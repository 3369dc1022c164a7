"""No step of an erasure reads all of the records that the erasure has to delete."""

import pytest
from tests.support.erasure_rig import rig as rig

from redrive import DestinationSettings
from redrive.operations.erasure import engine
from redrive.operations.replays.preview import Selection

COUNT = 5


class CountingTx:
    """Records the number of rows that each query of a transaction returns."""

    def __init__(self, tx, sizes):
        self._tx, self._sizes = tx, sizes

    def __getattr__(self, name):
        return getattr(self._tx, name)

    def rows(self, *arguments):
        rows = self._tx.rows(*arguments)
        self._sizes.append(len(rows))
        return rows


@pytest.mark.slow
def test_destinations_and_replays_are_read_one_at_a_time(rig, monkeypatch):
    jobs = [rig.app.enqueue("job", "fail", tenant="acme") for _ in range(COUNT)]
    rig.app.run(burst=True)
    for number, job in enumerate(jobs):
        rig.app.destinations.add(f"crm-{number}", DestinationSettings("https://127.0.0.1/hooks"), tenant="acme")
        rig.app.plans.create(Selection(deliveries=(job.delivery_id,)), reason="fixed")
    sizes = []

    def counted(step):
        if step.name not in ("secrets", "destinations", "replays"):
            return step
        return step._replace(run=lambda tx, now, erasure: step.run(CountingTx(tx, sizes), now, erasure))

    monkeypatch.setattr(engine, "STEPS", list(map(counted, engine.STEPS)))
    report = rig.erase()
    assert (report.state, report.counts["destinations"], report.counts["replays"]) == ("done", COUNT, COUNT)
    assert max(sizes) == 1
