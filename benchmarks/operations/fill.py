"""Fill a PostgreSQL ledger with a multi-tenant workload: a day of successes, then three hours with failures.

Rows are inserted set-based, as in ``ledger_fill``. Of the tables that workers maintain, the failure snapshot, the
failure streaks and the handler statistics are filled.
"""

import json
import random
import threading
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final, NamedTuple

import psycopg

from benchmarks.support.ledger_fill import TEMPLATE
from redrive import Redrive
from redrive.domain import identity
from redrive.domain.delivery import Disposition
from redrive.domain.histogram import build_histogram
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.health.failures.snapshot import refresh_snapshot
from redrive.ledger.tables.handler_periods import RETENTION_US, SHARDS
from redrive.webhooks.saving import new_destination_id

HANDLERS: Final = ("bill", "mail", *(f"job-{number:02}" for number in range(48)))
INCIDENT_US: Final = 3 * HOUR
SUBJECT: Final = "acme"
"""The tenant at which the operations aim. It has a hundredth of the deliveries in each state."""
EVENT_TYPE: Final = "order.paid"
FIRST_ORDER: Final = 70_000_000
"""A delivery's ``order_id`` is this number plus its key."""
SLICES: Final = 12
"""The incident is inserted in this many periods, so that successes and failures are interleaved."""
DESTINATIONS: Final = """
    INSERT INTO redrive.destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at,
                                     policy_version, max_attempts, max_age)
    SELECT n.id, n.tenant, n.name, d.url, 1, d.settings, d.created_at, d.updated_at, d.policy_version, d.max_attempts,
           d.max_age
    FROM unnest(%s::text[], %s::text[], %s::text[]) AS n (id, tenant, name), redrive.destination d
    WHERE d.destination_id = %s
"""
ENDPOINTS: Final = (
    """
    INSERT INTO redrive.subscription (destination_id, filter)
    SELECT n.id, s.filter FROM unnest(%s::text[]) AS n (id), redrive.subscription s WHERE s.destination_id = %s
    """,
    """
    INSERT INTO redrive.managed_endpoint (destination_id, description, url_credentials, own_signatures, template)
    SELECT n.id, e.description, e.url_credentials, e.own_signatures, e.template
    FROM unnest(%s::text[]) AS n (id), redrive.managed_endpoint e WHERE e.destination_id = %s
    """,
)
WORKER: Final = f"""
    INSERT INTO redrive.worker (name, host, pid, version, routes, started_at, seen_at, slots)
    VALUES ('benchmark', 'host', 1, '0', %s, redrive.clock_us(), redrive.clock_us() + {DAY}, 100)
"""
"""A worker that counts as running for a day, without heartbeats."""
FLOWS: Final = """
    CREATE TEMPORARY TABLE bench_flow (
      cohort integer, place integer, handler text, tenant text, destination text, route bigint, flow bigint,
      share bigint, PRIMARY KEY (cohort, place))
"""
ROWS: Final = """
    (SELECT n, %(start)s::bigint + (n - %(first)s) * %(step)s::bigint AS at
     FROM generate_series(%(first)s::bigint, %(last)s::bigint) AS n) AS g
    JOIN bench_flow f ON f.cohort = %(cohort)s AND f.place = g.n %% %(flows)s
"""
PAYLOAD: Final = f"""convert_to('{{"order_id":' || {FIRST_ORDER} + g.n || ',"to":"ada@example.com"}}', 'UTF8')"""
INSERTS: Final = (
    f"""
    INSERT INTO redrive.event (event_seq, accepted_at, envelope_version, fan_out, event_id, event_key, event_type,
                               tenant, content_type, payload_hash, payload)
    SELECT g.n, g.at, t.envelope_version, 1, substr(sha256(int8send(-g.n)), 1, 16), g.n::text, '{EVENT_TYPE}', f.tenant,
           t.content_type, sha256({PAYLOAD}), {PAYLOAD}
    FROM {ROWS}, bench_template t WHERE f.handler = 'webhook' ORDER BY g.n
    """,
    f"""
    INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
    SELECT g.n, g.at, substr(sha256(int8send(g.n)), 1, 16), sha256({PAYLOAD}) FROM {ROWS} ORDER BY g.n
    """,
    f"""
    INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                  envelope_version, delivery_id, payload_hash, handler, tenant, destination, key,
                                  content_type, payload, event_seq)
    SELECT g.n, t.policy_version, g.at + t.deadline_at - t.first_due_at, g.at, g.at, t.max_attempts, t.envelope_version,
           substr(sha256(int8send(g.n)), 1, 16), sha256({PAYLOAD}), f.handler, f.tenant, f.destination, g.n::text,
           t.content_type, CASE WHEN f.handler <> 'webhook' THEN {PAYLOAD} END,
           CASE WHEN f.handler = 'webhook' THEN g.n END
    FROM {ROWS}, bench_template t ORDER BY g.n
    """,
    f"""
    INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                        max_attempts, lane, stage, priority, disposition, last_category)
    SELECT g.n, f.route, f.flow, f.share, g.at + t.deadline_at - t.first_due_at,
           CASE WHEN %(waits)s THEN %(now)s::bigint + {HOUR} + g.n %% 3600 * {SECOND} ELSE g.at END, %(attempts)s, 0,
           %(attempts)s, t.max_attempts, %(waits)s::integer, %(waits)s::integer, 2, %(disposition)s, %(category)s
    FROM {ROWS}, bench_template t ORDER BY g.n
    """,
    f"""
    INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, outcome,
                                 category, status, excerpt, location)
    SELECT g.n, k, a.at, a.at + a.took, a.took, 0, k, 1, %(outcome)s, %(category)s, %(status)s, %(error)s, %(location)s
    FROM {ROWS}, generate_series(1, %(attempts)s::integer) AS k,
    LATERAL (SELECT g.at + (%(now)s::bigint - g.at) * (k - 1) / %(attempts)s AS at, 5000 + g.n %% 97 * 1000 AS took) a
    ORDER BY g.n, k
    """,
    f"""
    INSERT INTO redrive.dead_letter (seq, generation, handler, tenant, destination, cause, category, attempts, first_at,
                                     last_at, ambiguous, policy_version, died_at)
    SELECT d.seq, 0, d.handler, d.tenant, d.destination, 'permanent', %(category)s, 1, d.first_queued_at,
           d.first_queued_at, 0, d.policy_version, d.first_queued_at + 5000 + d.seq %% 97 * 1000
    FROM redrive.delivery d WHERE d.seq BETWEEN %(first)s AND %(last)s AND %(disposition)s = {int(Disposition.DEAD)}
    ORDER BY d.seq
    """,
)
STREAKS: Final = """
    INSERT INTO redrive.failure_streak (destination_id, first_at, last_at, failures)
    SELECT d.destination, min(a.ended_at), max(a.ended_at), count(*)
    FROM redrive.attempt a JOIN redrive.delivery d USING (seq)
    WHERE a.outcome <> 'delivered' AND d.handler = 'webhook' GROUP BY d.destination
"""
ORDER_KEYS: Final = """
    INSERT INTO redrive.order_member (seq, key_id, place, blocks_when_dead, name)
    SELECT d.seq, hashtext(d.tenant || k.name)::bigint * 2 + k.parity, d.seq, 0, k.name
    FROM redrive.delivery d, LATERAL (VALUES (0, 'sync'), (1, 'order-' || d.seq / 100)) AS k (parity, name)
    WHERE (d.handler = 'webhook') = (k.parity = 1) ORDER BY d.seq
"""
"""Every tenant's jobs have a lock of the same name, and webhooks are in short sequences."""
PERIODS: Final = f"""
    INSERT INTO redrive.handler_period (minutes, start_at, handler, shard, succeeded, failed, timed, duration,
                                        histogram, categories)
    SELECT %(period)s::bigint / {MINUTE}, (redrive.clock_us() / %(period)s::bigint - n) * %(period)s::bigint, handler,
           shard, 95, 2, 97, 97 * 53000, %(histogram)s::jsonb, '{{"handler_error": 2}}'
    FROM generate_series(0, %(periods)s::integer - 1) AS n, unnest(%(handlers)s::text[]) AS handler,
         generate_series(0, {SHARDS - 1}) AS shard
    ORDER BY 2
"""
"""The most statistics that workers can store: every handler has attempts in every period and shard."""
Flow = tuple[str, str, str]
"""A handler, a tenant and a destination."""


class Sizes(NamedTuple):
    """The size of the ledger. ``deliveries`` includes the ``dead`` and the ``failing``, which are in backoff."""

    deliveries: int
    dead: int
    failing: int
    tenants: int

    @classmethod
    def of(cls, deliveries: int) -> Sizes:
        """Return the proportions that every ledger has."""
        return cls(deliveries, dead=deliveries // 10, failing=deliveries * 6 // 100, tenants=deliveries // 100)

    @property
    def tenant_names(self) -> list[str]:
        """Every tenant except the subject and ``default``, largest first."""
        return [f"tenant-{number:05}" for number in range(self.tenants)]


@dataclass(frozen=True)
class Ending:
    """The state of a cohort's deliveries, and the result of each of their attempts."""

    disposition: Disposition
    outcome: str
    category: str
    attempts: int = 1
    status: int | None = None
    error: str | None = None
    location: str | None = None


DELIVERED: Final = Ending(Disposition.DELIVERED, "delivered", "ok")
RAISES: Final = Ending(
    Disposition.WAITING, "retryable", "handler_error", 6, None, "KeyError", "shop/mail.py:31 in send"
)
UNAVAILABLE: Final = Ending(Disposition.WAITING, "retryable", "http_5xx", 6, 503)
REJECTED: Final = Ending(Disposition.DEAD, "permanent", "rejected", 1, None, "KeyError", "shop/billing.py:12 in bill")
NOT_FOUND: Final = Ending(Disposition.DEAD, "permanent", "http_4xx", 1, 404)


def fill(app: Redrive, sizes: Sizes, *, busiest: str, destination: str, endpoint: str) -> None:
    """Fill a ledger that ``ledger_fill.prepare`` created.

    In backoff: ``mail`` raises for a fifth of the tenants, and 3% of the endpoints return 503.
    Dead letters: ``bill`` is rejected for a tenth of the tenants, and another 3% of the endpoints return 404.

    Args:
        app: The application.
        sizes: The size of the ledger.
        busiest: The default tenant's destination, which receives a tenth of the deliveries.
        destination: The subject's destination.
        endpoint: The subject's endpoint, of which every other tenant gets a copy.
    """
    tenants = sizes.tenant_names
    webhooks = _add_endpoints(app.url, endpoint, tenants)
    jobs = [(HANDLERS[(n + k * 17) % len(HANDLERS)], tenant, "") for n, tenant in enumerate(tenants) for k in range(3)]
    unavailable, missing = webhooks[1::33], webhooks[2::33]
    broken = {*unavailable, *missing}
    flows = [*_skewed([*webhooks, *jobs], tenants), *[("webhook", "default", busiest)] * (sizes.tenants * 3 // 4)]
    random.Random(0).shuffle(flows)
    working = [flow for flow in flows if flow not in broken and flow[0] not in ("bill", "mail")]
    own_webhooks = [("webhook", SUBJECT, destination), ("webhook", SUBJECT, endpoint)]
    own_jobs = [(handler, SUBJECT, "") for handler in HANDLERS[2:4]]
    dead, failing, delivered = (
        count // 100 for count in (sizes.dead, sizes.failing, sizes.deliveries - sizes.dead - sizes.failing)
    )
    incident: list[tuple[Sequence[Flow], Ending, int]] = [
        ([("bill", tenant, "") for tenant in tenants[::10]], REJECTED, dead * 90),
        (missing, NOT_FOUND, dead * 9),
        (own_webhooks, NOT_FOUND, dead * 6 // 10),
        (own_jobs, REJECTED, dead * 4 // 10),
        ([("mail", tenant, "") for tenant in tenants[::5]], RAISES, failing * 50),
        (unavailable, UNAVAILABLE, failing * 49),
        (own_webhooks, UNAVAILABLE, failing),
        ([*own_webhooks, *own_jobs], DELIVERED, delivered),
        (working, DELIVERED, delivered * 12),
    ]
    history = (flows, DELIVERED, delivered * 87)
    with psycopg.connect(app.url) as connection:
        writer = _Writer(connection, [flows for flows, _, _ in (history, *incident)])
        start = writer.now - INCIDENT_US - SECOND
        writer.insert(0, DELIVERED, history[2], start - DAY, DAY)
        period = INCIDENT_US // (SLICES * len(incident))
        for index in range(SLICES):
            for cohort, (_, ending, count) in enumerate(incident, 1):
                writer.insert(cohort, ending, count * (index + 1) // SLICES - count * index // SLICES, start, period)
                start += period
        connection.execute(STREAKS)
        connection.execute(ORDER_KEYS)
        connection.execute(WORKER, (json.dumps([[handler, 1] for handler in ("webhook", TEMPLATE, *HANDLERS)]),))


def store_statistics(app: Redrive) -> None:
    """Store the handler statistics and the failure snapshot. The snapshot stays valid, as if a worker renewed it."""
    refresh_snapshot(app.ledger, threading.Event())
    params = {
        "handlers": ["webhook", *HANDLERS],
        "histogram": json.dumps(build_histogram(range(5_000, 102_000, 1_000))),
    }
    with psycopg.connect(app.url, autocommit=True) as connection:
        connection.execute("UPDATE redrive.failure_snapshot SET expires_at = expires_at + %s", (DAY,))
        for period_us, kept_us in RETENTION_US.items():
            connection.execute(PERIODS.encode(), params | {"period": period_us, "periods": kept_us // period_us})
        connection.execute("VACUUM (ANALYZE) redrive.handler_period")


def _skewed(flows: Sequence[Flow], tenants: Sequence[str]) -> list[Flow]:
    """Repeat the flows of the first tenth of the tenants, in inverse proportion to the tenant's rank."""
    weights = {tenant: max(1, len(tenants) // (10 * rank)) for rank, tenant in enumerate(tenants, 1)}
    return [flow for flow in flows for _ in range(weights[flow[1]])]


def _add_endpoints(url: str, original: str, tenants: Sequence[str]) -> list[Flow]:
    """Give each tenant a copy of an endpoint. Every second copy has the same name."""
    ids = [new_destination_id() for _ in tenants]
    names = ["orders" if number % 2 else f"hooks-{number}" for number in range(len(tenants))]
    with psycopg.connect(url) as connection:
        connection.execute(DESTINATIONS, (ids, list(tenants), names, original))
        for statement in ENDPOINTS:
            connection.execute(statement, (ids, original))
    return [("webhook", tenant, destination) for tenant, destination in zip(tenants, ids, strict=True)]


class _Writer:
    """Inserts deliveries in order of time. A cohort's deliveries are spread evenly over its flows."""

    def __init__(self, connection: psycopg.Connection[Any], cohorts: Sequence[Sequence[Flow]]) -> None:
        self._connection, self._flow_counts = connection, [len(flows) for flows in cohorts]
        self.now, self._next_seq = next(
            connection.execute("SELECT redrive.clock_us(), nextval('redrive.delivery_seq')")
        )
        connection.execute("SET LOCAL session_replication_role = replica")  # allows inserting finished deliveries
        connection.execute(
            f"CREATE TEMPORARY TABLE bench_template AS SELECT * FROM redrive.delivery WHERE handler = '{TEMPLATE}'"
        )
        connection.execute(FLOWS)
        with connection.cursor().copy("COPY bench_flow FROM STDIN") as copy:
            for cohort, flows in enumerate(cohorts):
                for place, (handler, tenant, destination) in enumerate(flows):
                    route, share = identity.compute_route_id(handler, 1), identity.compute_share_id(tenant)
                    flow = identity.compute_flow_id(handler, 1, destination, tenant)
                    copy.write_row((cohort, place, handler, tenant, destination, route, flow, share))
        connection.execute("ANALYZE bench_flow, bench_template")

    def insert(self, cohort: int, ending: Ending, count: int, start: int, period_us: int) -> None:
        """Insert ``count`` deliveries that were accepted during the period that begins at ``start``."""
        first, self._next_seq = self._next_seq, self._next_seq + count
        params = asdict(ending) | {
            "disposition": int(ending.disposition),
            "waits": ending.disposition is Disposition.WAITING,
            "cohort": cohort,
            "flows": self._flow_counts[cohort],
            "first": first,
            "last": self._next_seq - 1,
            "start": start,
            "step": period_us // max(count, 1),
            "now": self.now,
        }
        for statement in INSERTS:
            self._connection.execute(statement.encode(), params, prepare=False)
        for sequence in ("redrive.delivery_seq", "redrive.event_seq"):  # an event has its delivery's number
            self._connection.execute("SELECT setval(%s, %s)", (sequence, self._next_seq))
