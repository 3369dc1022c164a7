"""A rate limit bounds a sweep's batches, and so the calls of its function."""

from __future__ import annotations

import pytest
from tests.cleanup.archive_support import add_notes
from tests.cleanup.model_tables import NOTES
from tests.support.cli_rig import ok
from tests.support.swept_support import Swept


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
