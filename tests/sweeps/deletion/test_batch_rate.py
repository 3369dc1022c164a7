"""A rate limit bounds a sweep's batches, and so the calls of its function."""

import pytest
from tests.support.cli_rig import ok
from tests.support.fleet_support import execute
from tests.support.swept_support import Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import add_notes
from tests.sweeps.model_tables import NOTES

from redrive.domain.limits import Gate, GateKind
from redrive.domain.selectors import without_none
from redrive.sweeps.deletion.cleaner import Cleaner
from redrive.testing import Clock


@pytest.mark.slow
def test_limit_set_before_the_first_sweep_charges_each_batch(swept: Swept) -> None:
    swept.make()
    add_notes(swept, *range(10))
    swept.ledger = swept.url
    limit = "limit", "set", "--ledger", swept.url, "--destination", "notes"
    with swept.app(notes={**NOTES, "batch": 1, "max_attempts": 1}) as app:
        ok(*limit, "--rate", "1/h", "--burst", "3")
        sweep = app.sweeps.run("notes").id
        app.run(burst=True)
        assert swept.count("note") == 7
        ok(*limit, "--rate", "20/s", "--burst", "1")
        app.run(until_idle=True)
        assert (app.sweeps.show(sweep).is_whole, swept.notes()) == (True, [])


@pytest.mark.slow
@pytest.mark.promise("limits-inherited")
@pytest.mark.parametrize("handler", [None, "cleanup"])
def test_each_tenants_batches_are_charged_to_its_inherited_rate(swept: Swept, handler: str | None) -> None:
    swept.make()
    add_notes(swept, *range(5))
    add_notes(swept, *range(10, 15), tenant="globex")
    swept.ledger = swept.url
    with swept.app(notes={**NOTES, "batch": 1}) as app:
        app.limits.set(Gate.for_tenant("*", **without_none(handler=handler)), rate="1/h", burst=3)
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == [3, 4, 13, 14]


@pytest.mark.slow
@pytest.mark.promise("limits-inherited")
@pytest.mark.full_except("postgres")
def test_sweep_of_240_partitions_obeys_a_global_rate_and_one_partition_for_each_tenant(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    swept.make()
    for number in range(12):
        add_notes(swept, *range(20 * number, 20 * number + 20), tenant=f"tenant{number}")
    swept.ledger = swept.url
    clock, clean_partition, leases_at_start = Clock(), Cleaner._clean_partition, []

    def record_leases(*arguments):
        query = "SELECT tenant FROM {s}delivery JOIN {s}delivery_state USING (seq) WHERE disposition = 1"
        leases_at_start.append(execute(swept.url, query))
        return clean_partition(*arguments)

    monkeypatch.setattr(Cleaner, "_clean_partition", record_leases)
    with swept.app(clock, notes={**NOTES, "partition": 1}) as app:
        app.limits.set(Gate(GateKind.ALL), rate="80/min", burst=80)
        app.limits.set(Gate.for_tenant("*", handler="cleanup"), concurrency=1)
        sweep = app.sweeps.run("notes").id

        def run_burst():
            app.run(burst=True)
            return len(leases_at_start)

        for started_count in (80, 160, 240):
            # On a manual clock, a burst does not wait for a full concurrency limit to open.
            until(lambda count=started_count: run_burst() >= count)
            run_burst()
            assert (len(leases_at_start), swept.count("note")) == (started_count, 240 - started_count)
            clock.advance("1m")
        assert app.sweeps.show(sweep).is_whole
    assert all(len(set(tenants)) == len(tenants) for tenants in leases_at_start)
    assert max(map(len, leases_at_start)) > 1
