"""Who may do what: tokens and sessions, roles, and tenants, in the use-cases that every face stands on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.contract.reads_support import LEDGERS, REFUSED, Desk, opened, place
from tests.wording import mentions

from redrive.auth.tokens import LINK, SESSION, Tokens
from redrive.domain.actor import Actor, Role
from redrive.domain.event_filter import EventFilter, matches_any
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR
from redrive.errors import Forbidden, InvalidInput, NotFound, Unauthenticated
from redrive.ledger.queries.filters import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.operations.audit import Audit
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.plans import Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.mark.promise("tokens")
def test_a_token_stands_for_its_actor_and_is_kept_as_a_digest_alone(desk: Desk) -> None:
    tokens = Tokens(desk.ledger)
    secret, view = tokens.create(
        "ada", Role.OPERATOR, tenants=["zoe", "acme"], event_types=["order.**"], actor="root@host"
    )
    actor = tokens.authenticate(secret)
    for one in (actor, tokens.authenticate(tokens.sign_in(secret), source="console")):
        assert (one.tenants, one.event_types) == ({"acme", "zoe"}, {"order.**"})
    assert (actor, actor.role, actor.source) == ("ada", Role.OPERATOR, "api")
    assert tokens.list() == [view]
    assert (view.role, view.tenants, view.event_types) == ("operator", ("acme", "zoe"), ("order.**",))
    assert (view.created_by, view.revoked_at) == ("root@host", None)
    stored = repr(desk.ask("SELECT * FROM @operator_token")) + repr(desk.ask("SELECT * FROM @audit"))
    assert "ada" in stored
    assert secret not in stored
    for wrong in (secret[:-1], "", "redrive_", "é\ud800"):
        with pytest.raises(Unauthenticated, match="unknown"):
            tokens.authenticate(wrong)


@pytest.mark.promise("tokens")
def test_a_session_ends_with_its_token_and_with_its_time(desk: Desk) -> None:
    tokens = Tokens(desk.ledger)
    secret, view = tokens.create("ada", Role.ADMIN, lasts_us=SESSION + 2 * HOUR)
    first, second = tokens.sign_in(secret), tokens.sign_in(secret)
    assert tokens.authenticate(first, source="console") == "ada"
    with pytest.raises(Unauthenticated):
        tokens.authenticate(first)  # a session opens the console, and no API
    with pytest.raises(Unauthenticated):
        tokens.sign_in(first)
    tokens.sign_out(first)
    with pytest.raises(Unauthenticated, match="session was revoked"):
        tokens.authenticate(first, source="console")
    tokens.revoke(view.id, reason="lost", actor="ben")
    with pytest.raises(Unauthenticated, match="revoked"):
        tokens.authenticate(second, source="console")
    with pytest.raises(Unauthenticated, match="token was revoked"):
        tokens.sign_in(secret)
    short, _ = tokens.create("ada", Role.ADMIN, lasts_us=HOUR)
    session = tokens.sign_in(short)
    desk.pass_time(HOUR)
    for act in (lambda: tokens.authenticate(session, source="console"), lambda: tokens.sign_in(short)):
        with pytest.raises(Unauthenticated, match="expired"):
            act()


@pytest.mark.promise("tokens", "console-closed")
def test_a_link_signs_in_once_and_within_the_hour(desk: Desk) -> None:
    tokens = Tokens(desk.ledger)
    link, late = tokens.create_sign_in_link("ada", Role.ADMIN), tokens.create_sign_in_link("ada", Role.ADMIN)
    session = tokens.sign_in(link)
    with pytest.raises(Unauthenticated, match="already used"):
        tokens.sign_in(link)
    desk.pass_time(LINK)
    assert tokens.authenticate(session, source="console").role is Role.ADMIN
    with pytest.raises(Unauthenticated, match="expired"):
        tokens.sign_in(late)
    desk.pass_time(2 * SESSION)
    tokens.sign_in(tokens.create_sign_in_link("ada", Role.ADMIN))
    assert desk.ask("SELECT count(*) FROM @operator_token") == [(2,)], "what has run out is taken away"


def test_what_cannot_be_a_token_is_refused(desk: Desk) -> None:
    tokens = Tokens(desk.ledger)
    with pytest.raises(InvalidInput, match="at least one"):
        tokens.create("ada", Role.VIEWER, tenants=[])
    with pytest.raises(InvalidInput, match="at least one"):
        tokens.create("ada", Role.VIEWER, event_types=[])
    with pytest.raises(InvalidInput, match="whole segment"):
        tokens.create("ada", Role.VIEWER, event_types=["order*"])
    with pytest.raises(InvalidInput, match="lifetime"):
        tokens.create("ada", Role.VIEWER, lasts_us=0)
    with pytest.raises(InvalidInput, match="viewer, operator, approver, admin"):
        Role.read("root")
    with pytest.raises(NotFound):
        tokens.revoke("tok_none")
    assert tokens.list() == []


def bury(desk: Desk, tenant: str, key: str = "one") -> str:
    one = desk.enqueue(f"{key} of {tenant}", tenant=tenant)
    desk.attempt(REFUSED, one.seq)
    return to_text("dlv", one.delivery_id)


@pytest.mark.promise("roles-in-use-cases")
def test_roles_and_tenants_hold_wherever_something_is_changed(desk: Desk) -> None:
    waiting = to_text("dlv", desk.enqueue("waits").delivery_id)
    pausing, operations, tokens = Pausing(desk.ledger), Operations(desk.ledger), Tokens(desk.ledger)
    pausing.pause(Gate(GateKind.TENANT, "acme"), reason="moving")
    before = desk.ask("SELECT count(*) FROM @audit")
    looks, others = Actor("ada", Role.VIEWER, "api"), Actor("ben", Role.APPROVER, "api", frozenset({"zoe"}))
    events = Actor("eve", Role.ADMIN, "api", None, frozenset({"**"}))
    tries: list[Callable[[str], object]] = [
        lambda who: pausing.pause(Gate(GateKind.ALL), reason="x", actor=who),
        lambda who: pausing.pause(Gate(GateKind.DESTINATION, "job"), reason="x", actor=who),
        lambda who: pausing.resume(Gate(GateKind.TENANT, "acme"), reason="x", actor=who),
        lambda who: pausing.hold(waiting, reason="x", actor=who),
        lambda who: pausing.release(waiting, reason="x", actor=who),
        lambda who: operations.cancel(waiting, reason="x", actor=who),
        lambda who: tokens.create("eve", Role.ADMIN, actor=who),
        lambda who: tokens.revoke("tok_x", actor=who),
    ]
    for act in tries:
        for who in (looks, others, events):
            with pytest.raises(Forbidden if who is looks else (Forbidden, NotFound)):
                act(who)
    assert desk.ask("SELECT count(*) FROM @audit") == before
    mine = Actor("cleo", Role.OPERATOR, "api", frozenset({"acme"}))
    pausing.resume(Gate(GateKind.TENANT, "acme"), reason="moved", actor=mine)
    pausing.hold(waiting, reason="look at it", actor=mine)
    assert operations.cancel(waiting, reason="not needed", actor=mine)


@pytest.mark.promise("roles-in-use-cases", "api-tenants")
def test_what_others_have_dead_is_no_difference_for_who_may_not_see_it(desk: Desk) -> None:
    bury(desk, "acme")
    plans = Plans(desk.ledger)
    plan = plans.create(Selection(), reason="mended")
    bury(desk, "zoe")
    assert plans.diff(plan.id, actor=Actor("ada", Role.APPROVER, "api", frozenset({"acme"}))).new == 0
    assert plans.diff(plan.id).new == 1


@pytest.mark.promise("roles-in-use-cases")
def test_a_redrive_of_others_work_is_not_there(desk: Desk) -> None:
    bury(desk, "acme")
    bury(desk, "zoe")
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    both = plans.create(Selection(), reason="mended")
    own = plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended") if both.selected == 1 else both
    assert own.selected == 2
    ada = Actor("ada", Role.APPROVER, "api", frozenset({"acme"}))
    assert plans.list(actor=ada) == []
    for act in (
        lambda: plans.show(both.id, actor=ada),
        lambda: plans.approve(both.id, reason="fine", actor=ada),
        lambda: plans.reject(both.id, reason="no", actor=ada),
        lambda: releases.start(both.id, actor=ada),
        lambda: releases.halt(both.id, reason="no", actor=ada),
    ):
        with pytest.raises(NotFound, match="replay rdr_"):
            act()
    plans.reject(both.id, reason="one by one", actor="ben")
    mine = plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", actor=ada)
    releases.start(mine.id, actor=ada)
    assert [view.id for view in plans.list(actor=ada)] == [mine.id]
    assert [view.id for view in releases.list_running(actor=ada)] == [mine.id]
    assert releases.list_running(actor=Actor("eve", Role.ADMIN, "api", frozenset({"zoe"}))) == []
    plans.create(Selection(DeadLetterFilter(tenant="zoe")), reason="mended")
    bury(desk, "acme", "another")
    counts_theirs = plans.create(Selection(), reason="mended")
    assert (counts_theirs.selected, counts_theirs.shown["left_out"]) == (1, {"elsewhere": 2})
    assert [view.id for view in plans.list(actor=ada)] == [mine.id]


@pytest.mark.promise("api-event-types", "roles-in-use-cases")
def test_who_has_some_event_types_finds_counts_and_brings_back_their_work_alone(desk: Desk) -> None:
    types = ["order.paid", "order.refund.partial", "Order.paid", "order_s.paid", "invoice.sent"]
    for event_type in types:
        desk.attempt(REFUSED, desk.publish(event_type, ["hooks"], event_type)[0])
    bury(desk, "acme")  # a job
    operations, plans = Operations(desk.ledger), Plans(desk.ledger)
    for chosen in ("order.paid", "order.*", "order.**", "*", "*.paid invoice.sent", "order.*.partial", "*.refund.**"):
        wanted = sorted(one for one in types if matches_any(map(EventFilter.parse, chosen.split()), one))
        filters = DeadLetterFilter(event_types=chosen.split())
        assert sorted(str(one.event_type) for one in operations.dead_letters(filters).items) == wanted
        assert sum(one.count for one in operations.dead_letter_counts(filters)) == len(wanted)
        found = operations.search(DeliveryFilter(event_types=chosen.split())).items
        assert sorted(str(one.event_type) for one in found) == wanted
    ada = Actor("ada", Role.APPROVER, "api", None, frozenset({"order.**"}))
    assert plans.preview(Selection(), actor=ada).event_types == ("order.refund.partial", "order.paid")
    with pytest.raises(Forbidden):
        plans.preview(Selection(DeadLetterFilter(event_type="invoice.sent")), actor=ada)
    own = Selection(DeadLetterFilter(event_types=("order.**",)))
    mine = plans.create(own, reason="mended", actor=ada)
    assert (mine.selected, plans.diff(mine.id, actor=ada).new) == (2, 0)
    rest = plans.create(Selection(), reason="mended")
    assert [view.id for view in plans.list(actor=ada)] == [mine.id]
    with pytest.raises(NotFound, match="replay rdr_"):
        plans.reject(rest.id, reason="no", actor=ada)


@pytest.mark.promise("console-refusals")
def test_a_refusal_is_an_audit_entry_with_who_what_and_why(desk: Desk) -> None:
    audit = Audit(desk.ledger)
    number = audit.refuse(Actor("ada", Role.VIEWER, "console"), "halt a redrive", "a viewer cannot halt a redrive")
    (found,) = audit.list(AuditFilter(action="access")).items
    assert (found.entry.entry, found.entry.actor, found.entry.role) == (number, "ada", "viewer")
    assert mentions(found.did, "refused", "halt a redrive")
    assert mentions(found.change, "viewer cannot", "halt a redrive")
    assert audit.verify().ok
