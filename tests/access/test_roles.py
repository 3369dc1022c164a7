"""Who may do what: tokens and sessions, roles, and tenants, in the use-cases that every face stands on."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.support.ledger_verbs import LedgerVerbs
from tests.support.reads_support import LEDGERS, REFUSED, LedgerHarness, ledger_location, opened
from tests.support.wording import mentions

from redrive import Redrive
from redrive.access.audit import Audit
from redrive.access.tokens import LINK_TTL_US, SESSION_TTL_US, Tokens
from redrive.domain.actor import Actor, Role
from redrive.domain.event_filter import EventFilter, matches_any
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR
from redrive.errors import Forbidden, InvalidInput, NotFound, Unauthenticated
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.operations.deliveries.service import Operations
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as instance:
        yield instance


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    with Redrive(harness.url, environment="test", clock=harness.clock) as instance:
        yield instance


@pytest.mark.slow
@pytest.mark.promise("tokens")
def test_token_resolves_to_its_actor_and_is_stored_only_as_a_digest(harness: LedgerHarness) -> None:
    tokens = Tokens(harness.ledger)
    secret, view = tokens.create(
        "ada", Role.OPERATOR, tenants=["zoe", "acme"], event_types=["order.**"], actor="root@host"
    )
    actor = tokens.authenticate(secret)
    for resolved in (actor, tokens.authenticate(tokens._sign_in(secret), source="console")):
        assert (resolved.tenants, resolved.event_types) == ({"acme", "zoe"}, {"order.**"})
    assert (actor, actor.role, actor.source) == ("ada", Role.OPERATOR, "api")
    assert tokens.list() == [view]
    assert (view.role, view.tenants, view.event_types) == ("operator", ("acme", "zoe"), ("order.**",))
    assert (view.created_by, view.revoked_at) == ("root@host", None)
    stored = repr(harness.ask("SELECT * FROM @operator_token")) + repr(harness.ask("SELECT * FROM @audit"))
    assert "ada" in stored
    assert secret not in stored
    for invalid_secret in (secret[:-1], "", "redrive_", "é\ud800"):
        with pytest.raises(Unauthenticated, match="unknown"):
            tokens.authenticate(invalid_secret)


@pytest.mark.slow
@pytest.mark.promise("tokens")
def test_session_ends_when_its_token_is_revoked_or_expires(harness: LedgerHarness) -> None:
    tokens = Tokens(harness.ledger)
    secret, view = tokens.create("ada", Role.ADMIN, lasts_us=SESSION_TTL_US + 2 * HOUR)
    first, second = tokens._sign_in(secret), tokens._sign_in(secret)
    assert tokens.authenticate(first, source="console") == "ada"
    with pytest.raises(Unauthenticated):
        tokens.authenticate(first)  # a session opens the console, and no API
    with pytest.raises(Unauthenticated):
        tokens._sign_in(first)
    tokens._sign_out(first)
    with pytest.raises(Unauthenticated, match="session was revoked"):
        tokens.authenticate(first, source="console")
    tokens.revoke(view.id, reason="lost", actor="ben")
    with pytest.raises(Unauthenticated, match="revoked"):
        tokens.authenticate(second, source="console")
    with pytest.raises(Unauthenticated, match="token was revoked"):
        tokens._sign_in(secret)
    short, _ = tokens.create("ada", Role.ADMIN, lasts_us=HOUR)
    session = tokens._sign_in(short)
    harness.pass_time(HOUR)
    for act in (lambda: tokens.authenticate(session, source="console"), lambda: tokens._sign_in(short)):
        with pytest.raises(Unauthenticated, match="expired"):
            act()


@pytest.mark.promise("tokens", "console-closed")
def test_sign_in_link_works_once_and_expires_after_an_hour(harness: LedgerHarness) -> None:
    tokens = Tokens(harness.ledger)
    link, late = tokens._create_sign_in_link("ada", Role.ADMIN), tokens._create_sign_in_link("ada", Role.ADMIN)
    session = tokens._sign_in(link)
    with pytest.raises(Unauthenticated, match="already used"):
        tokens._sign_in(link)
    harness.pass_time(LINK_TTL_US)
    assert tokens.authenticate(session, source="console").role is Role.ADMIN
    with pytest.raises(Unauthenticated, match="expired"):
        tokens._sign_in(late)
    harness.pass_time(2 * SESSION_TTL_US)
    tokens._sign_in(tokens._create_sign_in_link("ada", Role.ADMIN))
    assert harness.ask("SELECT count(*) FROM @operator_token") == [(2,)], "what has run out is taken away"


def test_invalid_token_arguments_are_rejected(harness: LedgerHarness) -> None:
    tokens = Tokens(harness.ledger)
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


def create_dead_letter(harness: LedgerHarness, tenant: str, key: str = "one") -> str:
    delivery = harness.enqueue(f"{key} of {tenant}", tenant=tenant)
    harness.attempt(REFUSED, delivery.seq)
    return to_text("dlv", delivery.delivery_id)


@pytest.mark.promise("roles-in-use-cases")
def test_roles_and_tenants_are_enforced_on_every_change(harness: LedgerHarness, app: Redrive) -> None:
    waiting = to_text("dlv", harness.enqueue("waits").delivery_id)
    tokens = Tokens(harness.ledger)
    app.pause(tenant="acme", reason="moving")
    before = harness.ask("SELECT count(*) FROM @audit")
    viewer, other_tenant_actor = (
        Actor("ada", Role.VIEWER, "api"),
        Actor("ben", Role.APPROVER, "api", frozenset({"zoe"})),
    )
    event_scoped_actor = Actor("eve", Role.ADMIN, "api", None, frozenset({"**"}))
    actions: list[Callable[[str], object]] = [
        lambda actor: app.pause(everything=True, reason="x", actor=actor),
        lambda actor: app.pause(destination="job", reason="x", actor=actor),
        lambda actor: app.resume(tenant="acme", reason="x", actor=actor),
        lambda actor: app.pause(waiting, reason="x", actor=actor),
        lambda actor: app.resume(waiting, reason="x", actor=actor),
        lambda actor: LedgerVerbs(harness.ledger).cancel(waiting, reason="x", actor=actor),
        lambda actor: tokens.create("eve", Role.ADMIN, actor=actor),
        lambda actor: tokens.revoke("tok_x", actor=actor),
    ]
    for action in actions:
        for actor in (viewer, other_tenant_actor, event_scoped_actor):
            with pytest.raises(Forbidden if actor is viewer else (Forbidden, NotFound)):
                action(actor)
    assert harness.ask("SELECT count(*) FROM @audit") == before
    own_tenant_actor = Actor("cleo", Role.OPERATOR, "api", frozenset({"acme"}))
    app.resume(tenant="acme", reason="moved", actor=own_tenant_actor)
    app.pause(waiting, reason="look at it", actor=own_tenant_actor)
    assert LedgerVerbs(harness.ledger).cancel(waiting, reason="not needed", actor=own_tenant_actor).cancelled


@pytest.mark.promise("roles-in-use-cases", "api-tenants")
def test_replay_plan_diff_omits_new_dead_letters_of_tenants_the_user_cannot_access(harness: LedgerHarness) -> None:
    create_dead_letter(harness, "acme")
    plans = Plans(harness.ledger)
    plan = plans.create(Selection(), reason="mended")
    create_dead_letter(harness, "zoe")
    assert plans.diff(plan.id, actor=Actor("ada", Role.APPROVER, "api", frozenset({"acme"}))).new == 0
    assert plans.diff(plan.id).new == 1


@pytest.mark.slow
@pytest.mark.promise("roles-in-use-cases")
def test_replay_is_hidden_from_a_user_who_cannot_access_all_of_its_tenants(harness: LedgerHarness) -> None:
    create_dead_letter(harness, "acme")
    create_dead_letter(harness, "zoe")
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    shared_plan = plans.create(Selection(), reason="mended")
    plan = (
        plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended")
        if shared_plan.selected == 1
        else shared_plan
    )
    assert plan.selected == 2
    ada = Actor("ada", Role.APPROVER, "api", frozenset({"acme"}))
    assert plans.list(actor=ada) == []
    for act in (
        lambda: plans.show(shared_plan.id, actor=ada),
        lambda: plans.approve(shared_plan.id, reason="fine", actor=ada),
        lambda: plans.reject(shared_plan.id, reason="no", actor=ada),
        lambda: releases.start(shared_plan.id, actor=ada),
        lambda: releases.halt(shared_plan.id, reason="no", actor=ada),
    ):
        with pytest.raises(NotFound, match="replay rdr_"):
            act()
    plans.reject(shared_plan.id, reason="one by one", actor="ben")
    own_plan = plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="mended", actor=ada)
    releases.start(own_plan.id, actor=ada)
    assert [view.id for view in plans.list(actor=ada)] == [own_plan.id]
    assert [view.id for view in releases.list_running(actor=ada)] == [own_plan.id]
    assert releases.list_running(actor=Actor("eve", Role.ADMIN, "api", frozenset({"zoe"}))) == []
    plans.create(Selection(DeadLetterFilter(tenant="zoe")), reason="mended")
    create_dead_letter(harness, "acme", "another")
    unscoped_plan = plans.create(Selection(), reason="mended")
    assert (unscoped_plan.selected, unscoped_plan.shown["left_out"]) == (1, {"elsewhere": 2})
    assert [view.id for view in plans.list(actor=ada)] == [own_plan.id]


@pytest.mark.slow
@pytest.mark.promise("api-event-types", "roles-in-use-cases")
def test_event_type_scope_limits_search_counts_and_replays(harness: LedgerHarness) -> None:
    types = ["order.paid", "order.refund.partial", "Order.paid", "order_s.paid", "invoice.sent"]
    for event_type in types:
        harness.attempt(REFUSED, harness.publish(event_type, ["hooks"], event_type)[0])
    create_dead_letter(harness, "acme")  # a job
    operations, plans = Operations(harness.ledger), Plans(harness.ledger)
    for patterns in ("order.paid", "order.*", "order.**", "*", "*.paid invoice.sent", "order.*.partial", "*.refund.**"):
        expected = sorted(name for name in types if matches_any(map(EventFilter.parse, patterns.split()), name))
        filters = DeadLetterFilter(event_types=patterns.split())
        assert sorted(str(dead_letter.event_type) for dead_letter in operations.dead_letters(filters).items) == expected
        assert sum(group.count for group in operations.dead_letter_counts(filters)) == len(expected)
        deliveries = operations.search(DeliveryFilter(event_types=patterns.split())).items
        assert sorted(str(delivery.event_type) for delivery in deliveries) == expected
    ada = Actor("ada", Role.APPROVER, "api", None, frozenset({"order.**"}))
    assert plans.preview(Selection(), actor=ada).event_types == ("order.refund.partial", "order.paid")
    with pytest.raises(Forbidden):
        plans.preview(Selection(DeadLetterFilter(event_type="invoice.sent")), actor=ada)
    selection = Selection(DeadLetterFilter(event_types=("order.**",)))
    own_plan = plans.create(selection, reason="mended", actor=ada)
    assert (own_plan.selected, plans.diff(own_plan.id, actor=ada).new) == (2, 0)
    other_plan = plans.create(Selection(), reason="mended")
    assert [view.id for view in plans.list(actor=ada)] == [own_plan.id]
    with pytest.raises(NotFound, match="replay rdr_"):
        plans.reject(other_plan.id, reason="no", actor=ada)


@pytest.mark.promise("console-refusals")
def test_denied_access_is_audited_with_actor_action_and_reason(harness: LedgerHarness) -> None:
    audit = Audit(harness.ledger)
    number = audit._refuse(Actor("ada", Role.VIEWER, "console"), "halt a redrive", "a viewer cannot halt a redrive")
    (record,) = audit.list(AuditFilter(action="access")).items
    assert (record.entry.entry, record.entry.actor, record.entry.role) == (number, "ada", "viewer")
    assert mentions(record.did, "refused", "halt a redrive")
    assert mentions(record.change, "viewer cannot", "halt a redrive")
    assert audit.verify().ok
