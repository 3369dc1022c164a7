"""A replay that waits for a person is visible, and its dead letters are not offered for recovery."""

import re

import pytest
from tests.support.console_forms import form, link, page_text, press, visible
from tests.support.console_rig import INVALID, OK, SECOND, console_rig
from tests.support.world import dump

from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Rate
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


@pytest.fixture(params=["sqlite"])
def rig(request, tmp_path):
    """Three dead letters each of acme and globex, whose receivers work again."""
    location = tmp_path / "ledger.db" if request.param == "sqlite" else request.getfixturevalue("database")
    with console_rig(location) as rig:
        for tenant in ("acme", "globex"):
            rig.destination(f"{tenant}-hooks", tenant)
            rig.publish(3, tenant)
        rig.work(INVALID)
        rig.desk.pass_time(60 * SECOND)
        for tenant in ("acme", "globex"):
            rig.tested(f"{tenant}-hooks", "ann")
        yield rig


@pytest.mark.parametrize("rig", ["sqlite", "postgres"], indirect=True)
def test_replay_halted_by_hand_is_reported_by_every_interface(rig):
    app, ops = rig.app, rig.browser()
    assert "2 failures are ready to recover" in page_text(ops, "/")
    replay = app.recover(handler="webhook", reason="fixed").replay
    app.releases.halt(replay.id, reason="wrong secret", actor="ann")

    (blocker,) = (blocker for blocker in app.insight.health().blockers if blocker.code == "replay_halted")
    assert (blocker.severity, blocker.waiting.count) == ("warning", 6)
    assert [(group.in_replay, group.can_recover) for group in app.failures.list().groups] == [(True, False)] * 2
    assert app.preview_recovery(tenant="acme").replay.stopped_replays == {replay.id: 3}
    assert app.recover(tenant="acme", reason="again").left_out_reasons == {"elsewhere": 3}
    overview = ops.get("/").text
    assert link(overview, "A replay to") == f"/redrives/{replay.id}"
    assert "ready to recover" not in visible(overview)

    app.releases.end(replay.id, reason="start again")
    assert "2 failures are ready to recover" in page_text(ops, "/")


def test_failure_with_dead_letters_outside_the_replay_can_be_recovered(rig):
    newest, _, oldest = (
        letter.delivery for letter in rig.app.operations.dead_letters(DeadLetterFilter(tenant="acme")).items
    )
    rig.app.plans.create(Selection(deliveries=(newest, oldest)), reason="fixed")
    assert [group.can_recover for group in rig.app.failures.list(tenant="acme").groups] == [True]
    page = page_text(rig.browser(), "/recover?tenant=acme")
    assert "Dead, to replay 1 Left out 2" in page
    assert "2 dead Already in a replay that has not been started" in page


@pytest.mark.promise("tenant-scope")
def test_tenant_user_learns_who_can_resume_a_shared_replay_but_not_its_reasons(rig):
    app, ada = rig.app, Actor("ada", Role.ADMIN, tenants=frozenset({"acme"}))
    replay = app.recover(handler="webhook", reason="globex contract 77 outage").replay
    app.releases._step(replay.id)
    app.releases.halt(replay.id, reason="globex asked us to stop", actor="ann")
    browser = rig.browser("ada", Role.ADMIN, ["acme"])

    recover_page = page_text(browser, "/recover?tenant=acme")
    assert "Left out 3" in recover_page
    assert "operator with unrestricted access" in recover_page
    shown = [recover_page, page_text(browser, "/"), dump(app.insight.health(tenant="acme", actor=ada))]
    for letter in app.operations.dead_letters(DeadLetterFilter(tenant="acme")).items:
        assert "globex" in dump(app.insight.why(letter.delivery))
        shown += [
            page_text(browser, f"/deliveries/{letter.delivery}"),
            dump(
                [app.insight.explain(letter.delivery, actor=ada), app.operations.timeline(letter.delivery, actor=ada)]
            ),
        ]
    assert [text for text in shown if re.search("globex|ready to recover", text)] == []


@pytest.mark.parametrize("button", ["Pause replay", "Pause all replays"])
def test_pausing_requires_a_reason_and_records_it(rig, button):
    replays = [rig.app.recover(tenant=tenant, reason="fixed").replay.id for tenant in ("acme", "globex")]
    ops = rig.browser()
    overview = ops.get("/").text
    refused = ops.post(form(overview, button)[0], data={"reason": " "})
    assert (refused.status_code, 'role="alert"' in refused.text) == (422, True)
    assert len(rig.app.releases.list_running()) == 2

    result = visible(press(ops, overview, button, reason="wrong secret"))
    assert ("Paused 2 replays" if button == "Pause all replays" else "Halted by you") in result
    assert "wrong secret" in page_text(ops, "/audit")
    if button == "Pause replay":
        assert rig.app.plans.show(replays[0]).decided_why == "wrong secret"


@pytest.mark.promise("tenant-scope")
def test_tenant_user_cannot_read_the_reason_for_pausing_the_replays_of_several_tenants(rig):
    own, _ = (rig.app.recover(tenant=tenant, reason="fixed").replay.id for tenant in ("acme", "globex"))
    rig.app.releases._step(own)
    assert len(rig.app.releases.halt_all(reason="globex contract 77", actor="ann")) == 2

    ada = rig.browser("ada", Role.ADMIN, ["acme"])
    letters = rig.app.operations.dead_letters(DeadLetterFilter(tenant="acme")).items
    for path in ("/", "/audit", f"/redrives/{own}", *(f"/deliveries/{letter.delivery}" for letter in letters)):
        assert "globex" not in ada.get(path).text, path
    assert "globex contract 77" in page_text(rig.browser(), "/audit")


@pytest.mark.promise("tenant-scope")
def test_tenant_user_does_not_learn_the_failure_counts_that_halted_a_shared_replay(rig):
    app, ada = rig.app, Actor("ada", Role.ADMIN, tenants=frozenset({"acme", "globex"}))
    replay = app.plans.create(Selection(), reason="fixed", pacing=Pacing(Rate.parse("100/s"), canary=1), start=True)
    app.releases._step(replay.id)
    rig.work(OK)
    rig.desk.pass_time(SECOND)
    app.releases._step(replay.id)
    app.releases.halt(replay.id, reason="2 of 3 failed again", actor=SYSTEM_ACTOR)

    deliveries = [letter.delivery for letter in app.operations.dead_letters().items]
    assert "2 of 3" in dump([app.operations.timeline(delivery) for delivery in deliveries])
    assert "2 of 3" not in dump([app.operations.timeline(delivery, actor=ada) for delivery in deliveries])
