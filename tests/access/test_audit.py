"""The audit trail: what it says of each decision, how it is searched, and that no change to it goes unnoticed."""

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
from tests.support.cli_rig import receiver
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, OK, LedgerHarness, ledger_location, opened
from tests.support.wording import mentions

from redrive import AddressPolicy, DestinationSettings, Redrive, SigningSecret
from redrive.access.audit import Audit, csv_lines
from redrive.access.audit_descriptions import AuditChange
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import WEBHOOKS
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import EnvironmentMismatch, InvalidInput, RedriveError
from redrive.ledger.integrity.audit_chain import Checkpoint, TamperingKind, read_checkpoints
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.records import format_span
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, append_audit, audit_digest
from redrive.ledger.tx import Tx
from redrive.operations.pause.pausing import Pausing

ANN = Actor("ann@example.com", Role.ADMIN, "cli")
Run = Callable[..., int]


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as instance:
        yield instance


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    with Redrive(harness.url, environment="test", clock=harness.clock) as application:
        yield application


@pytest.fixture
def audit(harness: LedgerHarness) -> Audit:
    return Audit(harness.ledger)


def write_entries(harness: LedgerHarness, count: int, first: int = 1) -> None:
    """Entries that all say something else."""
    for number in range(first, first + count):
        harness.pass_time(SECOND)
        actor = ANN if number % 2 else "redrive"
        harness.ledger.transact_sync(
            lambda tx, now, actor=actor, number=number: append_audit(
                tx, now, actor, "gate.paused", f"tenant t{number}", "x"
            )
        )


# --- what it says -------------------------------------------------------------------------------------


def perform_every_action(app: Redrive, harness: LedgerHarness) -> str:
    """One of every decision; returns the ID of a delivery."""
    registry, pausing, gate = app.destinations, Pausing(app.ledger), Gate(GateKind.TENANT, "acme")
    settings = DestinationSettings(
        "https://hooks.example.com/t0ken", headers=(("X-Shop", "s3ven"),), secrets=(SigningSecret("env:OLD"),)
    )
    registry.add("books", settings, tenant="acme", actor=ANN)
    changed = replace(
        settings,
        url="https://hooks.example.com/t1ken",
        policy=full_policy(settings.policy, max_attempts=99, base=7 * SECOND),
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
    delivery = to_text("dlv", harness.item("one").delivery_id)
    harness.enqueue("one")
    pausing.hold(delivery.upper(), reason="look", actor=ANN)
    pausing.release(delivery, reason="fine", actor=ANN)
    app.cancel(delivery, reason="twice", actor=ANN)
    return delivery


@pytest.mark.promise("audit-tells-each-decision")
@pytest.mark.full_except("sqlite")
def test_each_action_records_actor_change_reason_and_source(harness: LedgerHarness, app: Redrive) -> None:
    delivery = perform_every_action(app, harness)
    records = app.audit.list(limit=100).items[::-1]
    until, masked_url = "2027-01-15 09:00:00Z", "https://hooks.example.com:443/..."
    assert [(item.did, item.change, item.entry.reason) for item in records] == [
        (
            "added destination books",
            f"url {masked_url}, headers X-Shop: ***, secrets env:OLD",
            None,
        ),
        (
            "changed destination books",
            f"url {masked_url} → {masked_url} (another path), "
            f"max_attempts {WEBHOOKS.max_attempts} → 99, base {format_span(WEBHOOKS.base)} → 7 s",
            "they moved",
        ),
        ("changed destination books", "headers X-Shop: *** → X-Shop: *** (another value)", None),
        ("rotated the secret of destination books", f"secrets env:OLD → env:NEW, env:OLD until {until}", "leaked"),
        ("disabled destination books", "enabled → disabled", "maintenance"),
        ("enabled destination books", "disabled → enabled", "over"),
        ("changed the schema of order.paid", "type object", None),
        ("changed the schema of order.paid", "was type object", None),
        ("paused tenant acme", "until resumed, max_age is suspended", "flood"),
        ("paused tenant acme", f"until {until}, max_age is suspended", "longer"),
        ("resumed tenant acme", f"was paused by {ANN} until {until}", "dry"),
        ("limited tenant acme", "burst 1, rate 5/s, weight 1, when_full refuse", None),
        ("limited tenant acme", "rate 5/s → 8/s", None),
        ("cleared the limits of tenant acme", "was burst 1, rate 8/s, weight 1, when_full refuse", None),
        (f"held delivery {delivery}", "waiting → held", "look"),
        (f"released delivery {delivery}", "held → waiting", "fine"),
        (f"cancelled delivery {delivery}", "waiting → cancelled", "twice"),
    ]
    assert {(item.entry.actor, item.entry.role, item.entry.source) for item in records} == {(ANN, "admin", "cli")}
    stored = json.dumps([entry.as_dict() for entry in app.audit.export()])
    assert not re.search("t0ken|t1ken|s3ven|e1ght", stored)
    assert app.audit.verify().ok


@pytest.mark.promise("audit-tells-each-decision")
def test_purge_records_its_rules_and_deleted_counts(harness: LedgerHarness, app: Redrive) -> None:
    from redrive.ledger.tables.retention import RetentionRules

    harness.enqueue("one")
    harness.attempt(OK)
    harness.pass_time(2 * DAY)
    app.operations.purge(RetentionRules.parse("delivered=1d"), actor=ANN, reason="full disk")
    (item,) = app.audit.list().items
    assert mentions(item.did, "deleted", "retention")
    assert item.entry.reason == "full disk"
    assert item.change.startswith("delivered 1, rules delivered=1d, no_op=forever")


@pytest.mark.promise("audit-tells-each-decision", "cli-destination-test")
def test_sending_a_test_webhook_records_its_result_in_the_audit_log(harness: LedgerHarness) -> None:
    with receiver() as server:
        guard = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        server.answers["/down"] = 503
        with Redrive(harness.url, environment="test", clock=harness.clock, address_policy=guard) as app:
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
            records = app.audit.list(AuditFilter(action="destination.tested")).items[::-1]
    results = [(ids[item.entry.target], json.loads(item.entry.after or "")) for item in records]
    assert [(name, after["ok"], after["status"]) for name, after in results] == [
        ("ok", True, 200),
        ("down", False, 503),
        ("unset", False, None),
    ]
    assert records[0].did == "tested destination ok"
    assert re.match("succeeded: status 200 after .*s$", records[0].change)
    assert records[2].change == "failed: secret_unavailable"


# --- search and export --------------------------------------------------------------------------------


def targets(items: list[AuditChange]) -> list[str]:
    return [item.entry.target for item in items]


@pytest.mark.promise("audit-searched")
def test_entries_can_be_filtered_by_every_field(harness: LedgerHarness, app: Redrive) -> None:
    def search(**filters: Any) -> list[str]:
        return [f"{item.entry.entry}" for item in app.audit.list(AuditFilter(**filters)).items]

    destination = app.destinations.add(
        "acme", DestinationSettings("https://example.com/"), actor=ANN, reason="They Asked"
    )
    start = harness.now
    harness.pass_time(HOUR)
    app.limits.set(Gate(GateKind.TENANT, "acme"), rate="5/s", actor="bob")
    app.limits.set(Gate(GateKind.DESTINATION, destination.destination_id), rate="5/s", actor="bob_b", reason="100%")
    app.limits.set(Gate(GateKind.TENANT, "other"), rate="5/s", actor=Actor("bob", Role.ADMIN, "api"))
    assert search() == ["4", "3", "2", "1"]
    assert search(actor="bob") == ["4", "2"]
    assert search(actor="bob", source="api") == ["4"]
    assert (search(action="limit"), search(action="limit.set"), search(action="lim")) == (["4", "3", "2"],) * 2 + ([],)
    assert search(target="acme") == ["3", "2", "1"]
    assert search(target="tenant acme") == ["2"]
    assert search(target=destination.destination_id) == ["3", "1"]
    assert (search(text="THEY asked"), search(text="%"), search(text="b_b"), search(text="ob")) == (
        ["1"],
        ["3"],
        ["3"],
        ["4", "3", "2"],
    )
    assert search(text="acm") == ["3", "2", "1"]
    assert (search(since=start + 1), search(until=start + 1), search(since=start, until=start + HOUR)) == (
        ["4", "3", "2"],
        ["1"],
        ["1"],
    )


@pytest.mark.promise("audit-searched")
def test_pagination_is_stable_while_entries_are_added(harness: LedgerHarness, audit: Audit) -> None:
    write_entries(harness, 10)
    listed_targets, after = [], None
    while True:
        page = audit.list(after=after, limit=4)
        listed_targets += targets(page.items)
        after = page.next
        if after is None:
            break
        write_entries(harness, 1, first=90)
    assert listed_targets == [f"tenant t{number}" for number in range(10, 0, -1)]
    with pytest.raises(InvalidInput, match="invalid cursor"):
        audit.list(after="nonsense")


@pytest.mark.slow
@pytest.mark.promise("audit-searched")
@pytest.mark.full_except("postgres")
def test_documented_script_verifies_an_audit_export_and_detects_tampering(
    harness: LedgerHarness, app: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    perform_every_action(app, harness)
    app.limits.set(Gate(GateKind.ALL), rate="5/s", reason="größer\n=1+1")
    lines = [json.dumps(entry.as_dict()) for entry in app.audit.export()]
    page = (Path(__file__).parents[2] / "docs" / "reference/audit.md").read_text("utf-8")
    (code,) = re.findall(r"```python\n(.*?)```", page.partition("## Verify an export")[2], re.DOTALL)
    monkeypatch.chdir(tmp_path)
    Path("audit.jsonl").write_text("\n".join(lines), "utf-8")
    exec(code, {})
    Path("audit.jsonl").write_text("\n".join(lines).replace("they moved", "they asked"), "utf-8")
    with pytest.raises(AssertionError, match="entry 2 does not follow"):
        exec(code, {})


@pytest.mark.promise("audit-searched")
def test_csv_export_escapes_spreadsheet_formulas(harness: LedgerHarness, app: Redrive) -> None:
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
def test_csv_export_escapes_formulas_for_every_separator(harness: LedgerHarness, app: Redrive, separator: str) -> None:
    for number, sign in enumerate("=+-@\uff1d"):
        reason = f'changed;{sign}1+1;x\t{sign}1| {sign}1\n{sign}1;"{sign}1";\'{sign}1, {sign}1'
        app.limits.set(Gate(GateKind.TENANT, f"t{number}"), rate="5/s", reason=reason)
    text = "".join(csv_lines(app.audit.export())).removeprefix("\ufeff")
    cells = [cell for row in csv.reader(io.StringIO(text, newline=""), delimiter=separator) for cell in row]
    assert len(cells) > 5
    assert [cell for cell in cells if cell.strip(' "').startswith(tuple("=+-@\uff1d"))] == []


@pytest.mark.promise("audit-searched", "audit-damage-found")
@pytest.mark.full
def test_large_audit_log_is_verified_and_exported_in_bounded_memory(harness: LedgerHarness, audit: Audit) -> None:
    def append_entries(tx: Tx, now: int) -> None:
        for number in range(2000):
            append_audit(tx, now, ANN, "event_type.schema", f"t{number}", None, None, f"{number}".ljust(6000, "."))

    harness.ledger.transact_sync(append_entries)
    checkpoint = audit.checkpoint()
    tracemalloc.start()
    try:
        assert audit.verify([checkpoint]).entries == 2000
        assert sum(1 for _ in csv_lines(audit.export())) == 2001
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8_000_000, "what they say is 12 MB"


# --- damage -------------------------------------------------------------------------------------------


def tamper(harness: LedgerHarness, corrupt: Callable[[Run], object]) -> None:
    """What its triggers would not let in."""

    def operation(tx: Tx, now: int) -> None:
        if harness.dialect == "sqlite":
            tx.run("DROP TRIGGER IF EXISTS audit_no_update")
            tx.run("DROP TRIGGER IF EXISTS audit_no_delete")
        else:
            tx.run("SET LOCAL session_replication_role = replica")

        def run(statement: str, *values: Any) -> int:
            changed = tx.run(harness.text(statement), values)
            assert changed > 0, statement
            return changed

        corrupt(run)

    harness.ledger.transact_sync(operation)


def shift_entries(run: Run) -> None:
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
    shift_entries(run)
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
@pytest.mark.parametrize(("harm", "entry", "damage_kind"), DAMAGE, ids=[harm.__name__ for harm, _, _ in DAMAGE])
def test_verify_reports_the_first_damaged_entry_and_the_kind_of_damage(
    harness: LedgerHarness, audit: Audit, harm: Callable[[Run], None], entry: int, damage_kind: TamperingKind
) -> None:
    write_entries(harness, 8)
    assert audit.verify().ok
    tamper(harness, harm)
    report = audit.verify()
    assert [(problem.entry, problem.how) for problem in report.wrong] == [(entry, damage_kind)], report
    assert (report.ok, report.checkpoint) == (False, None)


@pytest.mark.promise("audit-damage-found")
def test_inserted_entry_with_a_valid_digest_is_detected(harness: LedgerHarness, audit: Audit) -> None:
    write_entries(harness, 8)
    ((previous,),) = harness.ask("SELECT digest FROM @audit WHERE audit = 3")
    digest = audit_digest(previous, 5, "eve", "gate.paused", "x", None, None, None)

    def corrupt(run: Run) -> None:
        shift_entries(run)
        run("INSERT INTO @audit (audit, at, actor, action, target, digest) VALUES (4, 5, 'eve', 'gate.paused', 'x', ?)",
            digest)  # fmt: skip

    tamper(harness, corrupt)
    (problem,) = audit.verify().wrong
    assert (problem.entry, problem.how) == (4, TamperingKind.INSERTED)


def rewrite(harness: LedgerHarness) -> None:
    """All of it anew, digests included, without what was said of entry 5."""
    rows = harness.ledger.read_sync(lambda tx: tx.rows(sql("audit_after"), (0, 100)))

    def corrupt(run: Run) -> None:
        digest = GENESIS
        for number, *row, _ in rows:
            row[4] = None if number == 5 else row[4]
            digest = audit_digest(digest, *row)
            run("UPDATE @audit SET reason = ?, digest = ? WHERE audit = ?", row[4], digest, number)

    tamper(harness, corrupt)


@pytest.mark.promise("audit-damage-found")
def test_checkpoint_detects_truncation_that_the_hash_chain_cannot(harness: LedgerHarness, audit: Audit) -> None:
    write_entries(harness, 4)
    checkpoints = [str(audit.checkpoint())]
    write_entries(harness, 4, first=5)
    checkpoints.append(str(audit.verify().checkpoint))
    write_entries(harness, 2, first=9)
    assert audit.verify("\n".join(checkpoints)).ok
    tamper(harness, lambda run: run("DELETE FROM @audit WHERE audit > 6"))
    assert audit.verify().ok, "a chain without its end is a chain"
    (problem,) = audit.verify("\n\n".join(checkpoints)).wrong
    assert (problem.entry, problem.how) == (7, TamperingKind.TRUNCATED)
    assert mentions(problem.message, "7 to 8", "missing", "end")
    write_entries(harness, 5, first=20)
    (problem,) = audit.verify("\n".join(reversed(checkpoints))).wrong
    assert (problem.entry, problem.how) == (5, TamperingKind.REWRITTEN), "and more were written since"


@pytest.mark.promise("audit-damage-found")
def test_checkpoint_detects_a_rewritten_hash_chain(harness: LedgerHarness, audit: Audit) -> None:
    write_entries(harness, 4)
    first = audit.checkpoint()
    write_entries(harness, 4, first=5)
    last = audit.checkpoint()
    rewrite(harness)
    assert audit.verify([first]).ok, "nothing up to there was changed"
    (problem,) = audit.verify([last, first]).wrong
    assert (problem.entry, problem.how) == (5, TamperingKind.REWRITTEN)


@pytest.mark.promise("audit-damage-found")
def test_checkpoint_detects_a_removed_entry_after_renumbering(harness: LedgerHarness, audit: Audit) -> None:
    write_entries(harness, 8)
    saved_checkpoint = audit.checkpoint()

    def corrupt(run: Run) -> None:
        run("DELETE FROM @audit WHERE audit = 3")
        run("UPDATE @audit SET audit = -audit + 1 WHERE audit > 3")
        run("UPDATE @audit SET audit = -audit WHERE audit < 0")

    tamper(harness, corrupt)
    chain, checkpoint = audit.verify([saved_checkpoint]).wrong
    assert (chain.entry, chain.how) == (3, TamperingKind.EDITED)
    assert "edited or removed" in chain.message
    assert checkpoint.how is TamperingKind.REMOVED
    assert mentions(checkpoint.message, "entry 7", "1 fewer")


def test_checkpoint_round_trips_as_one_line(harness: LedgerHarness, audit: Audit) -> None:
    empty = audit.checkpoint()
    assert str(empty) == f"redrive-audit-1 test 0 2027-01-15T08:00:00.000000Z {'00' * 32}"
    write_entries(harness, 3)
    assert audit.verify(str(empty)).ok
    checkpoint = audit.checkpoint()
    assert read_checkpoints(f"\n  {checkpoint} \r\n") == [checkpoint]
    assert Checkpoint.parse(str(checkpoint).replace(" ", "\n")) == checkpoint, "as a mail breaks it"
    with pytest.raises(EnvironmentMismatch, match=r"checkpoint .*'prod'.*ledger .*'test'"):
        audit.verify(str(checkpoint).replace(" test ", " prod "))
    for text in (
        "",
        "\n",
        "redrive-audit-2 test 0 x",
        str(checkpoint)[:-1],
        str(checkpoint).replace("2027-01", "2027-31"),
    ):
        with pytest.raises(InvalidInput, match="checkpoint"):
            audit.verify(text)
    with pytest.raises(InvalidInput, match=r"^line 2: "):
        audit.verify(f"{checkpoint}\n{str(checkpoint)[:40]}")
