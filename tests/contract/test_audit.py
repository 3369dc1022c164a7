"""The audit trail: what it says of each decision, how it is searched, and that no change to it goes unnoticed."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
import tracemalloc
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import receiver
from tests.contract.reads_support import LEDGERS, OK, Desk, opened, place
from tests.wording import mentions

from redrive import AddressPolicy, DestinationSettings, Redrive, SigningSecret
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.policy import WEBHOOKS
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import EnvironmentMismatch, InvalidInput, RedriveError
from redrive.ledger.integrity.audit_chain import Checkpoint, TamperingKind, read_checkpoints
from redrive.ledger.records import span
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, append_audit, audit_digest
from redrive.ledger.tx import Tx
from redrive.operations.audit import Audit, AuditChange, AuditFilter, csv_lines

ANN = Actor("ann@example.com", Role.ADMIN, "cli")
Run = Callable[..., int]


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.fixture
def app(desk: Desk) -> Iterator[Redrive]:
    with Redrive(desk.url, environment="test", clock=desk.clock) as made:
        yield made


@pytest.fixture
def audit(desk: Desk) -> Audit:
    return Audit(desk.ledger)


def write(desk: Desk, count: int, first: int = 1) -> None:
    """Entries that all say something else."""
    for number in range(first, first + count):
        desk.pass_time(SECOND)
        who = ANN if number % 2 else "redrive"
        desk.ledger.transact_sync(
            lambda tx, now, who=who, number=number: append_audit(tx, now, who, "gate.paused", f"tenant t{number}", "x")
        )


# --- what it says -------------------------------------------------------------------------------------


def decide(app: Redrive, desk: Desk) -> str:
    """One of every decision; returns the ID of a delivery."""
    registry, pausing, gate = app.destinations, app.operations.pausing, Gate(GateKind.TENANT, "acme")
    settings = DestinationSettings(
        "https://hooks.example.com/t0ken", headers=(("X-Shop", "s3ven"),), secrets=(SigningSecret("env:OLD"),)
    )
    registry.add("books", settings, tenant="acme", actor=ANN)
    changed = replace(
        settings,
        url="https://hooks.example.com/t1ken",
        policy=replace(settings.policy, max_attempts=99, base=7 * SECOND),
    )
    registry.update("books", changed, tenant="acme", actor=ANN, reason="they moved")
    registry.update("books", replace(changed, headers=(("X-Shop", "e1ght"),)), tenant="acme", actor=ANN)
    registry.rotate_secret("books", "env:NEW", overlap_us=HOUR, tenant="acme", actor=ANN, reason="leaked")
    registry.disable("books", tenant="acme", actor=ANN, reason="maintenance")
    registry.enable("books", tenant="acme", actor=ANN, reason="over")
    registry.set_schema("order.paid", {"type": "object"}, actor=ANN)
    registry.set_schema("order.paid", None, actor=ANN)
    pausing.pause(gate, reason="flood", actor=ANN)
    pausing.pause(gate, reason="longer", actor=ANN, for_us=HOUR, stop_age=True, replace=True)
    pausing.resume(gate, reason="dry", actor=ANN)
    app.limits.set(gate, rate="5/s", actor=ANN)
    app.limits.set(gate, rate="8/s", actor=ANN)
    app.limits.clear(gate, actor=ANN)
    delivery = to_text("dlv", desk.item("one").delivery_id)
    desk.enqueue("one")
    pausing.hold(delivery.upper(), reason="look", actor=ANN)
    pausing.release(delivery, reason="fine", actor=ANN)
    app.operations.cancel(delivery, reason="twice", actor=ANN)
    return delivery


@pytest.mark.promise("audit-tells-each-decision")
@pytest.mark.full_except("sqlite")
def test_each_decision_says_who_did_what_from_what_to_what_why_and_from_where(desk: Desk, app: Redrive) -> None:
    delivery = decide(app, desk)
    found = app.audit.list(limit=100).items[::-1]
    until, place = "2027-01-15 09:00:00Z", "https://hooks.example.com:443/..."
    assert [(item.did, item.change, item.entry.reason) for item in found] == [
        (
            "added destination books",
            f"url {place}, headers X-Shop: ***, secrets env:OLD",
            None,
        ),
        (
            "changed destination books",
            f"url {place} → {place} (another path), "
            f"max_attempts {WEBHOOKS.max_attempts} → 99, base {span(WEBHOOKS.base)} → 7 s",
            "they moved",
        ),
        ("changed destination books", "headers X-Shop: *** → X-Shop: *** (another value)", None),
        ("rotated the secret of destination books", f"secrets env:OLD → env:NEW, env:OLD until {until}", "leaked"),
        ("disabled destination books", "enabled → disabled", "maintenance"),
        ("enabled destination books", "disabled → enabled", "over"),
        ("changed the schema of order.paid", "type object", None),
        ("changed the schema of order.paid", "was type object", None),
        ("paused tenant acme", "until resumed", "flood"),
        ("paused tenant acme", f"until {until}, deliveries do not expire", "longer"),
        ("resumed tenant acme", f"was paused by {ANN} until {until}", "dry"),
        ("limited tenant acme", "burst 1, rate 5/s, weight 1, when_full refuse", None),
        ("limited tenant acme", "rate 5/s → 8/s", None),
        ("cleared the limits of tenant acme", "was burst 1, rate 8/s, weight 1, when_full refuse", None),
        (f"held delivery {delivery}", "waiting → held", "look"),
        (f"released delivery {delivery}", "held → waiting", "fine"),
        (f"cancelled delivery {delivery}", "waiting → cancelled", "twice"),
    ]
    assert {(item.entry.actor, item.entry.role, item.entry.source) for item in found} == {(ANN, "admin", "cli")}
    stored = json.dumps([entry.as_dict() for entry in app.audit.export()])
    assert not re.search("t0ken|t1ken|s3ven|e1ght", stored)
    assert app.audit.verify().ok


@pytest.mark.promise("audit-tells-each-decision")
def test_a_purge_says_by_which_rules_it_took_what(desk: Desk, app: Redrive) -> None:
    from redrive.ledger.tables.retention import RetentionRules

    desk.enqueue("one")
    desk.attempt(OK)
    desk.pass_time(2 * DAY)
    app.operations.purge(RetentionRules.parse("delivered=1d"), actor=ANN, reason="full disk")
    (item,) = app.audit.list().items
    assert mentions(item.did, "deleted", "retention")
    assert item.entry.reason == "full disk"
    assert item.change.startswith("delivered 1, rules delivered=1d, no_op=forever")


@pytest.mark.promise("audit-tells-each-decision", "cli-destination-test")
def test_a_test_of_a_destination_is_evidence(desk: Desk) -> None:
    with receiver() as server:
        guard = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        server.answers["/down"] = 503
        with Redrive(desk.url, environment="test", clock=desk.clock, address_policy=guard) as app:
            unset = (SigningSecret("env:NOT_SET_HERE"),)
            for name, secrets in (("ok", ()), ("down", ()), ("unset", unset)):
                app.destinations.add(
                    name, DestinationSettings(server.url(f"/{name}"), allow_http=True, secrets=secrets)
                )
            assert app.destinations.test("ok", actor=ANN, reason="new secret").delivered
            assert not app.destinations.test("down").delivered
            with pytest.raises(RedriveError, match="NOT_SET_HERE"):
                app.destinations.test("unset")
            ids = {item.destination_id: item.name for item in app.destinations.list()}
            found = app.audit.list(AuditFilter(action="destination.tested")).items[::-1]
    told = [(ids[item.entry.target], json.loads(item.entry.after or "")) for item in found]
    assert [(name, after["ok"], after["status"]) for name, after in told] == [
        ("ok", True, 200),
        ("down", False, 503),
        ("unset", False, None),
    ]
    assert found[0].did == "tested destination ok"
    assert re.match("succeeded: status 200 after .*s$", found[0].change)
    assert found[2].change == "failed: secret_unavailable"


# --- search and export --------------------------------------------------------------------------------


def targets(items: list[AuditChange]) -> list[str]:
    return [item.entry.target for item in items]


@pytest.mark.promise("audit-searched")
def test_it_is_found_by_everything_that_it_says(desk: Desk, app: Redrive) -> None:
    def found(**chosen: Any) -> list[str]:
        return [f"{item.entry.entry}" for item in app.audit.list(AuditFilter(**chosen)).items]

    made = app.destinations.add("acme", DestinationSettings("https://example.com/"), actor=ANN, reason="They Asked")
    start = desk.now
    desk.pass_time(HOUR)
    app.limits.set(Gate(GateKind.TENANT, "acme"), rate="5/s", actor="bob")
    app.limits.set(Gate(GateKind.DESTINATION, made.destination_id), rate="5/s", actor="bob_b", reason="100%")
    app.limits.set(Gate(GateKind.TENANT, "other"), rate="5/s", actor=Actor("bob", Role.ADMIN, "api"))
    assert found() == ["4", "3", "2", "1"]
    assert found(actor="bob") == ["4", "2"]
    assert found(actor="bob", source="api") == ["4"]
    assert (found(action="limit"), found(action="limit.set"), found(action="lim")) == (["4", "3", "2"],) * 2 + ([],)
    assert found(target="acme") == ["3", "2", "1"]
    assert found(target="tenant acme") == ["2"]
    assert found(target=made.destination_id) == ["3", "1"]
    assert (found(text="THEY asked"), found(text="%"), found(text="b_b"), found(text="ob")) == (
        ["1"],
        ["3"],
        ["3"],
        ["4", "3", "2"],
    )
    assert found(text="acm") == ["3", "2", "1"]
    assert (found(since=start + 1), found(until=start + 1), found(since=start, until=start + HOUR)) == (
        ["4", "3", "2"],
        ["1"],
        ["1"],
    )


@pytest.mark.promise("audit-searched")
def test_pages_join_whatever_arrives_meanwhile(desk: Desk, audit: Audit) -> None:
    write(desk, 10)
    seen, after = [], None
    while True:
        page = audit.list(after=after, limit=4)
        seen += targets(page.items)
        after = page.next
        if after is None:
            break
        write(desk, 1, first=90)
    assert seen == [f"tenant t{number}" for number in range(10, 0, -1)]
    with pytest.raises(InvalidInput, match="invalid cursor"):
        audit.list(after="nonsense")


@pytest.mark.promise("audit-searched")
@pytest.mark.full_except("postgres")
def test_an_export_can_be_checked_without_redrive(
    desk: Desk, app: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    decide(app, desk)
    app.limits.set(Gate(GateKind.ALL), rate="5/s", reason="größer\n=1+1")
    lines = [json.dumps(entry.as_dict()) for entry in app.audit.export()]
    page = (Path(__file__).parents[2] / "docs" / "audit.md").read_text("utf-8")
    (code,) = re.findall(r"```python\n(.*?)```", page.partition("### Verify an export")[2], re.DOTALL)
    monkeypatch.chdir(tmp_path)
    Path("audit.jsonl").write_text("\n".join(lines), "utf-8")
    exec(code, {})
    Path("audit.jsonl").write_text("\n".join(lines).replace("they moved", "they asked"), "utf-8")
    with pytest.raises(AssertionError, match="entry 2 does not follow"):
        exec(code, {})


@pytest.mark.promise("audit-searched")
def test_text_stays_text_in_a_spreadsheet(desk: Desk, app: Redrive) -> None:
    reasons = ["=1+1", "+1", "-1", "@SUM(A1)", "\tx", " =1", "\uff1d1", 'a, "b"\r\nc', "plain = 1", "größer"]
    for number, reason in enumerate(reasons):
        app.limits.set(Gate(GateKind.TENANT, f"t{number}"), rate="5/s", actor="=cmd", reason=reason)
    saved = "".join(csv_lines(app.audit.export())).encode()
    rows = list(csv.DictReader(io.StringIO(saved.decode("utf-8-sig"), newline="")))
    assert saved.startswith(codecs.BOM_UTF8), "without it Excel shows umlauts in another encoding"
    assert [row["reason"] for row in rows] == [f"'{text}" for text in reasons[:7]] + reasons[7:]
    assert {row["actor"] for row in rows} == {"'=cmd"}
    assert (rows[0]["entry"], rows[0]["role"]) == ("1", "")


@pytest.mark.promise("audit-searched")
@pytest.mark.parametrize("separator", [",", ";", "\t", "|"])
def test_text_stays_text_however_a_spreadsheet_separates_cells(desk: Desk, app: Redrive, separator: str) -> None:
    for number, sign in enumerate("=+-@\uff1d"):
        reason = f'changed;{sign}1+1;x\t{sign}1| {sign}1\n{sign}1;"{sign}1";\'{sign}1, {sign}1'
        app.limits.set(Gate(GateKind.TENANT, f"t{number}"), rate="5/s", reason=reason)
    text = "".join(csv_lines(app.audit.export())).removeprefix("\ufeff")
    cells = [cell for row in csv.reader(io.StringIO(text, newline=""), delimiter=separator) for cell in row]
    assert len(cells) > 5
    assert [cell for cell in cells if cell.strip(' "').startswith(tuple("=+-@\uff1d"))] == []


@pytest.mark.promise("audit-searched", "audit-damage-found")
@pytest.mark.full
def test_a_long_audit_is_read_a_page_at_a_time(desk: Desk, audit: Audit) -> None:
    def many(tx: Tx, now: int) -> None:
        for number in range(2000):
            append_audit(tx, now, ANN, "event_type.schema", f"t{number}", None, None, f"{number}".ljust(6000, "."))

    desk.ledger.transact_sync(many)
    kept = audit.checkpoint()
    tracemalloc.start()
    try:
        assert audit.verify([kept]).entries == 2000
        assert sum(1 for _ in csv_lines(audit.export())) == 2001
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8_000_000, "what they say is 12 MB"


# --- damage -------------------------------------------------------------------------------------------


def damage(desk: Desk, harm: Callable[[Run], object]) -> None:
    """What its triggers would not let in."""

    def operation(tx: Tx, now: int) -> None:
        if desk.dialect == "sqlite":
            tx.run("DROP TRIGGER IF EXISTS audit_no_update")
            tx.run("DROP TRIGGER IF EXISTS audit_no_delete")
        else:
            tx.run("SET LOCAL session_replication_role = replica")

        def run(statement: str, *values: Any) -> int:
            changed = tx.run(desk.text(statement), values)
            assert changed > 0, statement
            return changed

        harm(run)

    desk.ledger.transact_sync(operation)


def make_room(run: Run) -> None:
    """Entry 4 becomes 5, and so on."""
    run("UPDATE @audit SET audit = -audit - 1 WHERE audit >= 4")
    run("UPDATE @audit SET audit = -audit WHERE audit < 0")


def edit(run: Run) -> None:
    run("UPDATE @audit SET reason = 'another' WHERE audit = 4")


def edit_the_role(run: Run) -> None:
    run("UPDATE @audit SET role = 'viewer' WHERE audit = 5")


def remove(run: Run) -> None:
    run("DELETE FROM @audit WHERE audit IN (4, 5)")


def remove_the_first(run: Run) -> None:
    run("DELETE FROM @audit WHERE audit = 1")


def reorder(run: Run) -> None:
    run("UPDATE @audit SET audit = -3 WHERE audit = 3")
    run("UPDATE @audit SET audit = 3 WHERE audit = 6")
    run("UPDATE @audit SET audit = 6 WHERE audit = -3")


def reorder_neighbours_at_the_end(run: Run) -> None:
    run("UPDATE @audit SET audit = -8 WHERE audit = 8")
    run("UPDATE @audit SET audit = 8 WHERE audit = 7")
    run("UPDATE @audit SET audit = 7 WHERE audit = -8")


def insert(run: Run) -> None:
    make_room(run)
    run("INSERT INTO @audit (audit, at, actor, action, target, digest)"
        " SELECT 4, at, 'eve', action, target, digest FROM @audit WHERE audit = 3")  # fmt: skip


def insert_below(run: Run) -> None:
    run("INSERT INTO @audit (audit, at, actor, action, target, digest)"
        " SELECT 0, at, 'eve', action, target, digest FROM @audit WHERE audit = 1")  # fmt: skip


DAMAGE = [
    (edit, 4, TamperingKind.EDITED),
    (edit_the_role, 5, TamperingKind.EDITED),
    (remove, 4, TamperingKind.REMOVED),
    (remove_the_first, 1, TamperingKind.REMOVED),
    (reorder, 3, TamperingKind.REORDERED),
    (reorder_neighbours_at_the_end, 7, TamperingKind.REORDERED),
    (insert, 4, TamperingKind.INSERTED),
    (insert_below, 0, TamperingKind.INSERTED),
]


@pytest.mark.promise("audit-damage-found", "audit-chained")
@pytest.mark.parametrize(("harm", "entry", "how"), DAMAGE, ids=[harm.__name__ for harm, _, _ in DAMAGE])
def test_the_first_wrong_entry_is_named_and_how(
    desk: Desk, audit: Audit, harm: Callable[[Run], None], entry: int, how: TamperingKind
) -> None:
    write(desk, 8)
    assert audit.verify().ok
    damage(desk, harm)
    report = audit.verify()
    assert [(wrong.entry, wrong.how) for wrong in report.wrong] == [(entry, how)], report
    assert (report.ok, report.checkpoint) == (False, None)


@pytest.mark.promise("audit-damage-found")
def test_an_entry_with_a_digest_of_its_own_is_found_too(desk: Desk, audit: Audit) -> None:
    write(desk, 8)
    ((previous,),) = desk.ask("SELECT digest FROM @audit WHERE audit = 3")
    digest = audit_digest(previous, 5, "eve", "gate.paused", "x", None, None, None)

    def harm(run: Run) -> None:
        make_room(run)
        run("INSERT INTO @audit (audit, at, actor, action, target, digest) VALUES (4, 5, 'eve', 'gate.paused', 'x', ?)",
            digest)  # fmt: skip

    damage(desk, harm)
    (wrong,) = audit.verify().wrong
    assert (wrong.entry, wrong.how) == (4, TamperingKind.INSERTED)


def rewrite(desk: Desk) -> None:
    """All of it anew, digests included, without what was said of entry 5."""
    rows = desk.ledger.read_sync(lambda tx: tx.rows(sql("audit_after"), (0, 100)))

    def harm(run: Run) -> None:
        digest = GENESIS
        for number, *row, _ in rows:
            row[4] = None if number == 5 else row[4]
            digest = audit_digest(digest, *row)
            run("UPDATE @audit SET reason = ?, digest = ? WHERE audit = ?", row[4], digest, number)

    damage(desk, harm)


@pytest.mark.promise("audit-damage-found")
def test_a_checkpoint_shows_what_the_chain_cannot(desk: Desk, audit: Audit) -> None:
    write(desk, 4)
    kept = [str(audit.checkpoint())]
    write(desk, 4, first=5)
    kept.append(str(audit.verify().checkpoint))
    write(desk, 2, first=9)
    assert audit.verify("\n".join(kept)).ok
    damage(desk, lambda run: run("DELETE FROM @audit WHERE audit > 6"))
    assert audit.verify().ok, "a chain without its end is a chain"
    (wrong,) = audit.verify("\n\n".join(kept)).wrong
    assert (wrong.entry, wrong.how) == (7, TamperingKind.TRUNCATED)
    assert mentions(wrong.message, "7 to 8", "missing", "end")
    write(desk, 5, first=20)
    (wrong,) = audit.verify("\n".join(reversed(kept))).wrong
    assert (wrong.entry, wrong.how) == (5, TamperingKind.REWRITTEN), "and more were written since"


@pytest.mark.promise("audit-damage-found")
def test_a_chain_that_was_written_anew_agrees_with_no_checkpoint(desk: Desk, audit: Audit) -> None:
    write(desk, 4)
    first = audit.checkpoint()
    write(desk, 4, first=5)
    last = audit.checkpoint()
    rewrite(desk)
    assert audit.verify([first]).ok, "nothing up to there was changed"
    (wrong,) = audit.verify([last, first]).wrong
    assert (wrong.entry, wrong.how) == (5, TamperingKind.REWRITTEN)


@pytest.mark.promise("audit-damage-found")
def test_a_checkpoint_tells_what_is_missing_where_the_rest_was_renumbered(desk: Desk, audit: Audit) -> None:
    write(desk, 8)
    kept = audit.checkpoint()

    def harm(run: Run) -> None:
        run("DELETE FROM @audit WHERE audit = 3")
        run("UPDATE @audit SET audit = -audit + 1 WHERE audit > 3")
        run("UPDATE @audit SET audit = -audit WHERE audit < 0")

    damage(desk, harm)
    chain, checkpoint = audit.verify([kept]).wrong
    assert (chain.entry, chain.how) == (3, TamperingKind.EDITED)
    assert "edited or removed" in chain.message
    assert checkpoint.how is TamperingKind.REMOVED
    assert mentions(checkpoint.message, "entry 7", "1 fewer")


def test_a_checkpoint_is_one_line_that_reads_back(desk: Desk, audit: Audit) -> None:
    empty = audit.checkpoint()
    assert str(empty) == f"redrive-audit-1 test 0 2027-01-15T08:00:00.000000Z {'00' * 32}"
    write(desk, 3)
    assert audit.verify(str(empty)).ok
    made = audit.checkpoint()
    assert read_checkpoints(f"\n  {made} \r\n") == [made]
    assert Checkpoint.parse(str(made).replace(" ", "\n")) == made, "as a mail breaks it"
    with pytest.raises(EnvironmentMismatch, match=r"checkpoint .*'prod'.*ledger .*'test'"):
        audit.verify(str(made).replace(" test ", " prod "))
    for text in ("", "\n", "redrive-audit-2 test 0 x", str(made)[:-1], str(made).replace("2027-01", "2027-31")):
        with pytest.raises(InvalidInput, match="checkpoint"):
            audit.verify(text)
    with pytest.raises(InvalidInput, match=r"^line 2: "):
        audit.verify(f"{made}\n{str(made)[:40]}")
