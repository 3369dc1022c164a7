"""Interrupted adoptions, large ledgers, earlier releases, and renaming."""

import itertools
import json

import pytest
from tests.compatibility.upgrades import soon_after
from tests.support import stored
from tests.support.copies import copy_of
from tests.support.erasure_rig import rig as rig
from tests.support.table_scan import read_tables

from redrive import UNIQUE, DestinationSettings, EnvironmentMismatch, JobSpec, Redrive
from redrive.domain.identity import to_text
from redrive.ledger import opening
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure, record_overdue
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.operations.adoption import steps
from redrive.operations.adoption.rules import STEPS


class Crash(Exception):
    pass


def active_records(app):
    return sum(app.ledger.read_sync(steps.count_active_records).values())


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("adoption-resumes")
def test_repeatedly_interrupted_adoption_keeps_the_copy_closed_until_it_finishes(rig, url, request, monkeypatch):
    rig.populate("acme", "zenith")
    monkeypatch.setattr(steps, "PAGE_SIZE", 3)
    inherited = rig.app.ledger.read_sync(steps.count_active_records)
    ledger_type = type(rig.app.ledger)
    transact = ledger_type.transact_sync

    def crash_after(count):
        remaining = itertools.count(count, -1)

        def transact_or_crash(ledger, *arguments):
            if not next(remaining):
                raise Crash
            return transact(ledger, *arguments)

        return transact_or_crash

    with copy_of(url, request) as copy_url, Redrive(copy_url, environment="staging", clock=rig.clock) as staging:
        for count in itertools.count():
            try:
                with monkeypatch.context() as patch:
                    patch.setattr(ledger_type, "transact_sync", crash_after(count))
                    staging.adopt_ledger("development", reason="refresh")
                break
            except Crash:
                with pytest.raises(EnvironmentMismatch):
                    staging.operations.status()
        assert count > len(STEPS)
        assert active_records(staging) == 0
        assert staging.operations.verify().problems == ()
        assert staging.audit.verify().ok
        entries = [entry for entry in staging.audit.export() if entry.target == "ledger"]
        assert json.loads(entries[0].after)["deliveries"] == inherited["deliveries"] > 0
        assert [(entry.before, entry.after) for entry in entries if entry.action == "ledger.adopted"] == [
            ("development", "staging")
        ]


def test_destination_is_removed_although_an_earlier_one_had_its_name(rig, url):
    settings = DestinationSettings("https://127.0.0.1/crm")
    rig.app.destinations.add("crm", settings)
    rig.app.destinations.remove("crm", reason="replaced")
    rig.app.destinations.add("crm", settings)
    with Redrive(url, environment="staging", address_policy=rig.app.address_policy) as staging:
        staging.adopt_ledger("development", reason="refresh", force=True)
        assert len(staging.destinations.list(removed=True)) == 2
        assert staging.destinations.add("crm", settings).enabled


@pytest.mark.slow
def test_copy_does_not_inherit_the_findings_of_the_originals_workers(rig, url):
    def record(tx, now):
        tx.many(sql("queue_stop_record"), [("orders", "consuming", "failing", at) for at in (1, now)])
        tx.run(sql("reuse_check_set"), ("notes", "unlink", 0, "done", now))
        tx.run(sql("services_use_record"), ("0959", now))

    def blocker_codes(app):
        return {blocker.code for blocker in app.insight.health().blockers} & {"not_consumed", "erasure_overdue"}

    rig.app.ledger.transact_sync(record)
    record_overdue(rig.app.ledger, "notes", [("acme", OverdueErasure("notes", "jobs", None, 3, 1))])
    assert blocker_codes(rig.app) == {"not_consumed", "erasure_overdue"}
    with Redrive(url, environment="staging") as staging:
        staging.adopt_ledger("development", reason="refresh", force=True)
        assert blocker_codes(staging) == set()
    tables = read_tables(url)
    assert not tables["reuse_check"]
    assert not tables["services_in_use"]


@pytest.mark.full
def test_adoption_handles_ten_thousand_destinations_and_a_large_backlog(rig, url, monkeypatch):
    model = rig.app.destinations.add("crm", DestinationSettings("https://127.0.0.1/crm"))

    def add_destinations(tx, now):
        row = destinations.find(tx, model.destination_id)
        keys = [(to_text("dst", number.to_bytes(16)), f"tenant-{number}") for number in range(1, 10_000)]
        tx.many(sql("destination_insert"), [(*key, *row[2:9], 1, 1) for key in keys])  # last changed long ago
        tx.many(sql("subscription_insert"), [(destination_id, "order.*") for destination_id, _ in keys])

    rig.app.ledger.transact_sync(add_destinations)
    for _ in range(10):
        rig.app.enqueue_many([JobSpec("job", None, UNIQUE, tenant=f"tenant-{number}") for number in range(10_000)])
    with Redrive(url, environment="staging") as staging:
        counts = staging.adopt_ledger("development", reason="refresh", force=True).counts
        assert (counts["destinations"], counts["deliveries"], active_records(staging)) == (10_000, 100_000, 0)
        searched = []
        monkeypatch.setattr(destinations, "has_waiting", lambda tx, destination_id: searched.append(destination_id))
        staging.destinations._reconcile()
        assert set(searched) <= {model.destination_id}  # workers must not search each destination every minute


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.promise("adoption-stops-inherited-work")
@pytest.mark.parametrize("release", ["0.3.0", "0.6.0", "0.7.0"])
@pytest.mark.full_except("0.7.0")
def test_copy_of_an_earlier_release_is_migrated_and_adopted(url, release):
    stored.load(release, url)
    clock = soon_after(stored.read_json(release, url))
    source, before = opening.read_environment(url), read_tables(url)
    with Redrive(url, environment="staging", clock=clock) as staging:
        assert staging.adopt_ledger(source, force=True).migrations
        assert read_tables(url) == before
        assert staging.adopt_ledger(source, reason="refresh", force=True).counts["deliveries"]
        assert active_records(staging) == 0
        assert staging.operations.verify().problems == ()
        assert staging.audit.verify().ok


@pytest.mark.slow
@pytest.mark.promise("rename-keeps-work")
def test_rename_keeps_the_work_and_earlier_checkpoints(rig, url):
    rig.populate("acme")
    rig.app.enqueue("job", tenant="zenith")
    checkpoint, before = rig.app.audit.verify().checkpoint, read_tables(url)
    rig.app.close()
    rig.app.environment = "production"

    assert rig.app.rename_environment("development", force=True).state == "preview"
    assert read_tables(url) == before
    assert rig.app.rename_environment("development", reason="first release", force=True).state == "done"

    after = read_tables(url)
    assert {table for table in after if after[table] != before[table]} == {"ledger", "audit"}
    rig.ran.clear()
    rig.app.run(burst=True)
    assert rig.ran == ["zenith"]
    assert rig.app.audit.verify(checkpoint).ok
    later_checkpoint = rig.app.audit.verify().checkpoint
    for foreign in (checkpoint.replace("development", "qa"), later_checkpoint.replace("production", "development")):
        with pytest.raises(EnvironmentMismatch):
            rig.app.audit.verify(foreign)
