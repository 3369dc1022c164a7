"""The features that end rollback to an earlier release, and the SQL that records their use in the ledger.

Triggers do the recording, so it covers every interface and every release that writes to the ledger. They enforce two
rules:

- A worker cannot register if its release is older than a recorded feature requires, unless a worker of that release
  is live on the same host. The exception lets a running worker start its child processes.
- The first use of a feature is refused while a live worker would mishandle it.

A migration requests the SQL with a line ``{record FEATURE}`` for the triggers, or ``{backfill RELEASE}`` for the
existing use of a release's features. Never change the table or condition of a released feature: add another feature.
"""

from __future__ import annotations

import re
from functools import cache
from importlib.resources import files
from typing import Final, NamedTuple

from redrive.domain.delivery import NewDelivery
from redrive.domain.ports import LIVE_US
from redrive.ledger.statements import read, sql, strip_comments
from redrive.ledger.tx import Dialect, Tx

OLDEST_TRACKED_RELEASE: Final = "0.4.0"
"""The table lists only the features that were added after this release."""
FIRST_USE_REFUSED: Final = "cannot start using"
WORKER_REFUSED: Final = "this worker is too old"
"""The beginnings of the triggers' messages. SQLite has no error codes for them."""
FIRST_USE_HINT: Final = "upgrade or stop the older workers, then try again; to find them, run: redrive worker list"
_PAYLOAD_TEST: Final = re.compile(r"\{payload contains (.*)\}")
_REQUEST: Final = re.compile(r"^\{(record|backfill) ([\w.]+)\}$", re.MULTILINE)
_BACKFILLS: Final = {
    "delivery": "backfill_unfinished",
    "job_options": "backfill_unfinished",
    "event": "backfill_newest",
}
"""The templates for large tables, of which a backfill reads only a part."""


class Feature(NamedTuple):
    """A feature, and the rows that show its use."""

    name: str
    release: str
    """The oldest release that can handle the feature."""
    description: str
    is_mishandled: bool
    """Whether an older worker gets the feature wrong. Otherwise it leaves the work to newer workers."""
    table: str
    """Empty if no trigger records the feature."""
    condition: str = "true"
    """A test of the inserted row, ``new``. ``{payload contains TEXT}`` is translated for each database."""
    updated_column: str | None = None
    """A column whose update can also start using the feature."""


UNDECLARED_HOLDS: Final = Feature(
    "undeclared_holds", "0.7.0.dev1", "legal holds whose policy was removed or edited", False, table=""
)
"""Recorded by :func:`record`, because the holds are in the swept database. Earlier releases delete the held rows."""
DECLARED_SERVICES: Final = Feature("declared_services", "0.9.0.dev1", "declared services", False, table="")
"""Earlier workers cannot read a service's settings, and defer its jobs without using an attempt."""
SCHEMA_DRAFTS: Final = Feature("schema_drafts", "0.9.0.dev1", "schemas of other JSON Schema drafts", True, table="")
"""Earlier workers fail every webhook while such a schema is stored."""
REPORTED_OUTCOMES: Final = Feature(
    "reported_outcomes", "0.9.0.dev1", "destinations that report outcomes", False, table=""
)
"""Earlier workers cannot read such a destination's settings, and defer its jobs without using an attempt."""
TENANT_CEILINGS: Final = Feature(
    "tenant_ceilings", "0.10.0.dev1", "limits named * or for one tenant's use of a handler", True, table=""
)
"""Earlier workers ignore these limits on SQLite, and delete the configured ones that their own file lacks."""
ARCHIVES_WITHOUT_TENANT: Final = Feature(
    "archives_without_tenant", "0.10.0.dev1", "archives of rows without a tenant", True, table=""
)
"""Earlier workers erase those rows although a legal hold of their former tenant protects them."""
CHECKPOINTS: Final = Feature("checkpoints", "0.10.0.dev1", "checkpoints", True, "job_checkpoint")
"""Earlier workers would restart a job from its beginning."""

FEATURES: Final = (
    Feature(
        "count_throttled", "0.5.0", "retry policies with count_throttled", True,
        "policy", """new.spec LIKE '%"count_throttled":%'""",
    ),
    Feature("imports", "0.5.0", "imported dead letters", True, "foreign_queue"),
    Feature("resends", "0.5.0", "resends and backfills", False, "redrive", """new.selection LIKE '%"resend":%'"""),
    Feature(
        "message_copies", "0.6.0", "resends and redirected replays of imported messages", True,
        "redrive", """new.selection LIKE '%"copies":%'""",
    ),
    Feature(
        "endpoints", "0.6.0", "customer endpoints", True,
        "destination", """new.settings LIKE '%"stored:secret-%'""", "settings",
    ),
    Feature(
        "signatures", "0.6.0", "other signature formats", True,
        "destination", """new.settings LIKE '%"signatures":%'""", "settings",
    ),
    Feature("addressed_events", "0.6.0", "events for one destination", False, "event", "new.destination IS NOT NULL"),
    Feature("ordering", "0.6.0", "locks, sequences and ordered FIFO groups", False, "order_member"),
    Feature("pools", "0.6.0", "named pools", False, "job_options", "new.pool IS NOT NULL"),
    Feature(
        "job_options", "0.6.0", "jobs with their own timeout, retry_on or metadata", True,
        "job_options",
        " OR ".join(f"""new.options LIKE '%"{key}":%'""" for key in ("timeout_us", "retry_on", "metadata")),
    ),
    Feature("batches", "0.6.0", "batches", False, "batch"),
    Feature("tenant_schedules", "0.6.0", "schedules created at run time", False, "tenant_schedule"),
    Feature(
        "type_tags", "0.6.0", "UUIDs, dates and similar values in unannotated task parameters", True,
        "delivery", """{payload contains "**":["types",}""",
    ),
    Feature(
        "raw_bodies", "0.6.0", "consumed messages with raw bodies", True,
        "delivery", "new.content_type = 'application/octet-stream' AND new.event_seq IS NULL",
    ),
    Feature(
        "routed_messages", "0.6.0", "messages with a routing key, an expiration or a correction", False,
        "delivery", "new.envelope_version IN (2, 3) AND new.handler LIKE 'queue.%'",
    ),
    UNDECLARED_HOLDS,
    Feature("versioned_events", "0.7.0.dev1", "versioned events", True, "event", "new.payload_version IS NOT NULL"),
    Feature("delayed_events", "0.7.0.dev1", "delayed events", False, "event", "new.delayed_until IS NOT NULL"),
    Feature(
        "event_schedules", "0.7.0.dev1", "schedules of events created at run time", False,
        "tenant_schedule", "new.event_type IS NOT NULL", "event_type",
    ),
    Feature("version_schemas", "0.8.0.dev1", "schemas for single event versions", True, "version_schema"),
    Feature("internal_destinations", "0.8.0.dev1", "internal destinations", True, "destination", "new.tenant = ''"),
    Feature(
        "channels", "0.8.0.dev1", "destinations with channels", True,
        "destination", """new.settings LIKE '%"channels":[%'""", "settings",
    ),
    DECLARED_SERVICES,
    SCHEMA_DRAFTS,
    REPORTED_OUTCOMES,
    TENANT_CEILINGS,
    ARCHIVES_WITHOUT_TENANT,
    CHECKPOINTS,
)  # fmt: skip


def expand(script: str, dialect: Dialect) -> str:
    """Replace a migration's requests with SQL."""

    def statements(request: re.Match[str]) -> str:
        if request[1] == "backfill":
            return "\n".join(_backfill(feature, dialect) for feature in FEATURES if feature.release == request[2])
        (feature,) = (feature for feature in FEATURES if feature.name == request[2])
        return _triggers(feature, dialect)

    return _REQUEST.sub(statements, script)


def record(tx: Tx, feature: Feature) -> None:
    """Record the use of a feature that no row of the ledger shows."""
    tx.run(sql("feature_insert"), (feature.name, feature.release, release_rank(feature.release)))


def may_be_refused(job: NewDelivery) -> bool:
    """Return whether an application's job can be the first use of a feature that older workers mishandle."""
    return job.options is not None or job.policy.count_throttled or b'{" ' <= (job.payload or b"")[:3] <= b'{"*'


def release_rank(version: str) -> int:
    """Return a number that sorts ``X.Y.Z.devN`` before ``X.Y.Z``. The ledger ranks workers' versions the same way."""
    release, _, build = version.partition(".dev")
    major, minor, patch = map(int, release.split("."))
    return ((major * 1000 + minor) * 1000 + patch) * 1000 + int(build or 999)


def _triggers(feature: Feature, dialect: Dialect) -> str:
    update = f"UPDATE OF {feature.updated_column}"
    if dialect == "postgres":
        return _statement(
            "trigger", feature, dialect, event=f"INSERT OR {update}" if feature.updated_column else "INSERT"
        )
    refusal = "\n" + _statement("refusal", feature, dialect) if feature.is_mishandled else ""
    events = {"": "INSERT"} | ({"_update": update} if feature.updated_column else {})
    return "\n".join(
        _statement("trigger", feature, dialect, event=event, suffix=suffix, refusal=refusal)
        for suffix, event in events.items()
    )


def _backfill(feature: Feature, dialect: Dialect) -> str:
    return _statement(_BACKFILLS.get(feature.table, "backfill"), feature, dialect)


def _statement(template: str, feature: Feature, dialect: Dialect, **values: str) -> str:
    error = f"{FIRST_USE_REFUSED} {feature.description} while workers older than {feature.release} are running"
    values |= {
        "name": feature.name,
        "release": feature.release,
        "rank": str(release_rank(feature.release)),
        "table": feature.table,
        "condition": _PAYLOAD_TEST.sub(
            lambda test: _fill("payload_contains", dialect, {"text": test[1]}), feature.condition
        ),
        "error": error if feature.is_mishandled else "",
        "live_us": str(LIVE_US),
    }
    return _fill(template, dialect, values) + ";"


def _fill(template: str, dialect: Dialect, values: dict[str, str]) -> str:
    """Fill in a template's placeholders, except ``{schema}``."""
    return re.sub(r"\{(\w+)\}", lambda name: values.get(name[1], name[0]), _templates(dialect)[template])


@cache
def _templates(dialect: Dialect) -> dict[str, str]:
    templates = read(files("redrive.ledger") / "sql" / "templates", dialect)
    return {name: strip_comments(text).strip() for name, text in templates.items()}
