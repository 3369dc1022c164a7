"""A policy that a migration has stopped appears in the health report until it is fixed."""

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, end_undo_period, run_sweep, upkeep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow
BREAK, REPAIR = "ALTER TABLE hold RENAME released TO closed", "ALTER TABLE hold RENAME closed TO released"


def refusals(app: Redrive) -> dict[str, str]:
    blockers = app.insight.health().blockers
    return {blocker.name: blocker.summary for blocker in blockers if blocker.code == "sweep_refused"}


def refuse_a_sweep(swept: Swept, app: Redrive) -> None:
    swept.do(BREAK)
    with pytest.raises(ConfigError):
        app.sweeps.run("notes")
    assert "released" in refusals(app)["notes"]


def test_refusal_lasts_until_a_worker_finds_the_cause_fixed(swept: Swept) -> None:
    swept.make()
    clock = Clock()
    with swept.app(clock, notes=ARCHIVED) as app:
        refuse_a_sweep(swept, app)
        since_at = app.insight.health().blockers[0].since_at
        for _ in range(2):
            clock.advance("23h")
            upkeep(app)
        assert [blocker.since_at for blocker in app.insight.health().blockers] == [since_at]
        assert app.insight.health(tenant="acme").healthy

        swept.do(REPAIR)
        clock.advance("1m")
        upkeep(app)
        assert app.insight.health().healthy


@pytest.mark.full_except("sqlite")
def test_install_ends_a_refusal_only_if_the_cause_is_fixed(swept: Swept) -> None:
    swept.make()
    with swept.app(notes=ARCHIVED) as app:
        swept.do("ALTER TABLE note RENAME at TO created")
        with pytest.raises(ConfigError):
            app.sweeps.run("notes")
        app.sweeps.install()
        assert list(refusals(app)) == ["notes"]
        swept.do("ALTER TABLE note RENAME created TO at")
        app.sweeps.install()
        assert not refusals(app)


@pytest.mark.full_except("sqlite")
def test_refusal_of_a_removed_policy_expires(swept: Swept) -> None:
    swept.make()
    clock = Clock()
    with swept.app(clock, notes=ARCHIVED) as app:
        refuse_a_sweep(swept, app)
        clock.advance("1d")
        assert not refusals(app)


@pytest.mark.full_except("sqlite")
def test_archive_that_cannot_expire_is_reported_without_a_sweep(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        end_undo_period(swept)
        swept.do(BREAK)
        upkeep(app)
        assert list(refusals(app)) == ["notes"]
