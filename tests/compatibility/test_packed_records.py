"""An upgrade moves the records that earlier releases packed into the keys of ``maintenance`` to their own tables."""

import hashlib
import json

import pytest
from tests.support import stored
from tests.support.fleet_support import execute

from redrive import Redrive
from redrive.ledger import opening
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure, list_overdue
from redrive.ledger.maintenance.queue_stops import QueueStop, read_stops
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, SweepProblem, read_outcomes
from redrive.ledger.maintenance.swept_databases import StoredDatabase, read_databases, read_locations

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("deploy-earlier-ledger"),
]
LAST_BUILD = "1.0.0rc2.dev0+244cc2f"
AT = 1_799_000_000_000_000
URL = "sqlite:///caf\N{LATIN SMALL LETTER E WITH ACUTE} \N{ROCKET} [1]\\shop's.db"
SUMMARY = 'no table "n\N{LATIN SMALL LETTER O WITH DIAERESIS}te"\n'
ACME, ZENITH = (hashlib.sha256(tenant).hexdigest()[:32] for tenant in (b"acme", b"zenith"))
DUTIES = {"history of notes": 1, "relay [x": 2, "retention": 3}


def key(kind, *fields, ensure_ascii=True):
    return f"{kind} {json.dumps(fields, ensure_ascii=ensure_ascii)}"


RECORDS = {
    "cleanup policy notes": 1,
    "sweep stalled notes": 2,
    "row rate notes": 3,
    "overdue count of notes": AT,
    key("archives of", "notes", URL): 1,
    key("archives at", "notes", URL, "a1"): 2,
    key("archives at", "notes", URL, "a2"): 3,
    key("archives at", "notes", URL, ""): 4,
    key("archives at", "notes", None, ""): 5,
    key("archives of", "files", "env:FILES"): 6,
    key("sweep outcome", "notes", 20, "swp_1", "held; stuck", 21, 10): AT,
    key("sweep problem", "notes", 10, "held", SUMMARY, 21, "swp_1", None, ensure_ascii=False): AT,
    key("sweep problem", "notes", 10, "stuck", "stuck", 22, None, "dlv_1"): AT,
    key("sweep problem", "notes", 5, "ended", "of an earlier outcome", 6, None, None): AT,
    key("sweep outcome", "summary only", 20, "swp_2", "failed", 23): AT,
    key("sweep outcome", "checked", None, None, "refused", 24, None): AT,
    key("sweep outcome", "running", 20, None, None, 0, 20): AT,
    key(f"overdue erasure {ACME}", "notes", "records", "their tenant", 3, 30): AT,
    key(f"overdue erasure {ACME}", "notes", "jobs", None, 1, 31): AT,
    key(f"overdue erasure {ZENITH}", "notes", "jobs", None, 4, 29): AT,
    key("overdue erasure total", "notes", "records", "their tenant", 3, 30): AT,
    key("overdue erasure total", "notes", "jobs", None, 5, 29): AT,
    key("reuse check", "requested", "notes", "unlink", 0): 7,
    key("reuse check", "done", "notes", "unlink", 10_000): 8,
    key("queue stop", "orders", "consuming", "backlog", 40): 41,
    key("queue stop", "orders", "consuming", "paused", 42): 43,  # two workers wrote at once
    key("queue stop", "", "retention", "failing", 44): 45,
    key("stream start", "production@1", "orders", "ship"): 9,
    "job deaths subscribed dst_1": 50,
    "job deaths announced dst_1": 51,
    "job deaths announced dst_unsubscribed": 52,
    "services in use 0959": 60,
}
OBSOLETE = [key("refused sweep", "notes", "refused", 1), "services applied 0444", "worker in file 1:2"]
MALFORMED = [
    "archives of notes",
    'archives of ["cut", "off',
    'archives of ["trailing", ',
    'archives of ["nested", ["a"]]',
    'archives of ["escape", "\\x"]',
    'archives at ["short"]',
    "archives at []",
    'sweep outcome {"policy": "notes"}',
    key("sweep outcome", "text", "soon", None, None, 0, None),
    key("sweep problem", "notes", 10, None, None, None, None, None),
    key("overdue erasure x", "notes", "rows", None, 1, 1),
    key("reuse check", "done", "notes", "unlink", 1.5),
    key("reuse check", "done", "notes", "unlink", 10**30),
    key("queue stop", "mail", "consuming", "unknown", 1),
    key("stream start", True, "orders", "ship"),
]


def read_table(url, table):
    return sorted(execute(url, f"SELECT * FROM {{s}}{table}"))


def test_every_earlier_format_is_moved_and_malformed_keys_are_dropped(url):
    stored.load(LAST_BUILD, url)
    execute(url, "DELETE FROM {s}maintenance")
    times = DUTIES | RECORDS | dict.fromkeys([*OBSOLETE, *MALFORMED], AT)
    values = ", ".join(f"('{job.replace("'", "''")}', {at})" for job, at in times.items())
    execute(url, "INSERT INTO {s}maintenance VALUES " + values.replace("{", "{{").replace("}", "}}"))

    opening.create(url, "development", force=True)

    assert dict(read_table(url, "maintenance")).items() & times.items() == DUTIES.items()
    assert read_table(url, "sweep_policy_time") == [
        ("notes", "overdue_counted", AT),
        ("notes", "rate_refilled", 3),
        ("notes", "registered", 1),
        ("notes", "stalled", 2),
    ]
    assert read_table(url, "reuse_check") == [
        ("notes", "unlink", 0, "requested", 7),
        ("notes", "unlink", 10_000, "done", 8),
    ]
    assert read_table(url, "stream_start") == [("production@1", "orders", "ship")]
    assert read_table(url, "dead_job_feed") == [("dst_1", 50, 51)]
    assert read_table(url, "services_in_use") == [("0959", 60)]
    with Redrive(url) as app:
        assert set(read_databases(app.ledger)) == {
            StoredDatabase("files", "env:FILES", is_current=True, addresses=frozenset()),
            StoredDatabase("notes", None, is_current=False, addresses=frozenset()),
            StoredDatabase("notes", URL, is_current=True, addresses=frozenset({"a1", "a2"})),
        }
        problems = SweepProblem("held", SUMMARY, 21, "swp_1"), SweepProblem("stuck", "stuck", 22, None, "dlv_1")
        assert list(app.ledger.read_sync(read_outcomes).values()) == [
            SweepOutcome("checked", None, None, AT, (SweepProblem("", "refused", 24),)),
            SweepOutcome("notes", 20, 10, AT, problems),
            SweepOutcome("running", 20, 20, AT),
            SweepOutcome("summary only", 20, None, AT, (SweepProblem("", "failed", 23, "swp_2"),)),
        ]
        assert app.ledger.read_sync(read_stops) == [
            QueueStop("", "retention", "failing", 44, 45),
            QueueStop("orders", "consuming", "paused", 42, 43),
        ]
        paused = OverdueErasure("notes", "records", "their tenant", 3, 30)
        totals, of_acme = app.ledger.read_sync(lambda tx: (list_overdue(tx, AT, None), list_overdue(tx, AT, "acme")))
        assert totals == [OverdueErasure("notes", "jobs", None, 5, 29), paused]
        assert of_acme == [OverdueErasure("notes", "jobs", None, 1, 31), paused]


@pytest.mark.full_except("sqlite")
def test_records_that_a_release_wrote_are_moved(url):
    stored.load("0.10.0", url)
    times = dict(read_table(url, "maintenance"))

    opening.create(url, "development", force=True)

    ((destination, *progress),) = read_table(url, "dead_job_feed")
    assert progress == [times[f"job deaths {event} {destination}"] for event in ("subscribed", "announced")]
    assert [policy for policy, _, _ in read_table(url, "sweep_policy_time")] == ["contacts", "notes", "uploads"]
    with Redrive(url) as app:
        assert read_locations(app.ledger) == {"notes": None, "uploads": None}
