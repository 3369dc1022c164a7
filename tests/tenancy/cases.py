"""Arguments for every declared operation, built from one tenant's IDs and names."""

import inspect
import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from operator import attrgetter

from tests.support.world import dump

from redrive.access.declaration import declaration_of, operations_of
from redrive.api.derived import SERVICES
from redrive.client import Client
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.errors import RedriveError
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.filtering import to_filter_options
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import DestinationSettings

OPERATIONS = {
    f"{attribute}.{method.__name__}".removeprefix("."): declaration_of(method)
    for attribute, service in SERVICES.items()
    for method in operations_of(service)
    if not method.__name__.startswith("_")  # a step of a composed operation
}
"""Every declaration, by the method's attribute path on ``Redrive``."""
PAST = datetime(2026, 8, 2, tzinfo=UTC)
REASON = {"reason": "testing"}


def scopes(tenant, **extra):
    """Return the calls that select a tenant, and its destination by ID and by name, as the scope of a pause."""
    names = [{"destination": name, **extra} for name in (tenant.destination, tenant.destination_name)]
    return [{"tenant": tenant.name, **extra}, *names, *({**call, "as_is": True} for call in names)]


def cases(world, tenant):
    """Map each operation to calls, as keyword arguments, that aim at ``tenant``. Destructive calls come last."""

    def calls_with(parameter, *values, **extra):
        return [{parameter: value, **extra} for value in values]

    def delivery(*ids, **extra):
        return calls_with("delivery_id", *(ids or (tenant.dead, tenant.delivered)), **extra)

    def replay(**extra):
        return calls_with("replay_id", tenant.planned, tenant.running, **extra)

    def destination(**extra):
        names = (tenant.destination, tenant.destination_name)
        owners = ({}, {"tenant": tenant.name}, {"tenant": world.own.name})
        return [{"name": name, **owner, **extra} for name in names for owner in owners]

    def filters(kind):
        values = {
            "tenant": [tenant.name],
            "destination": [tenant.destination, tenant.destination_name],
            "event_key": [tenant.event_key],
            "redrive": [tenant.running],
        }
        return [kind(**{field: value}) for field, options in values.items() for value in options]

    def searches(kind):
        cursor = tenant.dead if kind is DeliveryFilter else f"{tenant.dead}.0"
        return [{}, *calls_with("filters", *filters(kind)), {"after": cursor}]

    def gate(**extra):
        destinations = (Gate(GateKind.DESTINATION, name) for name in (tenant.destination, tenant.destination_name))
        return calls_with("gate", Gate(GateKind.TENANT, tenant.name), *destinations, **extra)

    def schedule(**extra):
        return calls_with("name", tenant.schedule, **extra)

    def tenant_schedule(**extra):
        return [{"name": "daily digest", **owner, **extra} for owner in ({}, {"tenant": tenant.name})]

    dead_filters = [*filters(DeadLetterFilter), DeadLetterFilter(deliveries=[tenant.dead])]
    selections = [
        *map(Selection, filters(DeadLetterFilter)),
        Selection(deliveries=(tenant.dead,)),
        Selection(DeadLetterFilter(tenant=world.own.name), (tenant.dead,)),
    ]
    recoveries = [
        *({**to_filter_options(dead_filter), "resume": True} for dead_filter in filters(DeadLetterFilter)),
        *calls_with("deliveries", tenant.dead, [tenant.waiting], tenant.failure),
        {"deliveries": [tenant.dead], "tenant": world.own.name},
    ]
    resends = [
        {"deliveries": (tenant.delivered,)},
        {"tenant": tenant.name},
        {"destination": tenant.destination},
        {"destination": tenant.destination_name, "backfill": True},
        {"event_id": tenant.event_key},
    ]
    unfinished = [{"deliveries": [tenant.waiting]}, *map(to_filter_options, filters(DeliveryFilter))]
    cancellations = [
        *calls_with("deliveries", tenant.dead, [tenant.dead], dead=True),
        {"deliveries": [tenant.dead], "tenant": world.own.name, "dead": True},
        *({**to_filter_options(dead_filter), "dead": True} for dead_filter in filters(DeadLetterFilter)),
        *calls_with("deliveries", tenant.held, tenant.failure, tenant.running),
        *unfinished,
    ]
    plain_settings = DestinationSettings(world.settings.url, allow_http=True)
    whole_ledger, policy, sweep = [{}], [{"policy": "notes"}], [{"sweep": world.sweep}]
    ids = (tenant.destination, tenant.dead, tenant.planned, tenant.event)
    return {
        "audit.list": calls_with("filters", None, *(AuditFilter(target=target) for target in (*ids, tenant.name))),
        "audit.recent_activity": [{"since": 0}],
        "audit.export": whole_ledger,
        "audit.checkpoint": whole_ledger,
        "audit.verify": whole_ledger,
        "batches.list": [{}, {"tenant": tenant.name}, {"after": tenant.batch}, {"handler": "parse"}],
        "batches.show": calls_with("batch_id", tenant.batch),
        "batches.members": calls_with("batch_id", tenant.batch, world.own.batch, after=tenant.member),
        "batches.results": calls_with("batch_id", tenant.batch),
        "batches.of_delivery": delivery(tenant.member),
        "failures.list": [{}, {"tenant": tenant.name}],
        "failures.get": calls_with("failure_id", tenant.failure),
        "history.event": calls_with("event_id", tenant.event),
        "history.destination": calls_with("destination_id", tenant.destination),
        "history.timeline": [
            *calls_with("subject", tenant.event, tenant.planned, tenant.destination, tenant.destination_name),
            {"subject": tenant.destination_name, "tenant": tenant.name},
        ],
        "history.redrive": replay(),
        "insight.health": [{}, {"tenant": tenant.name}],
        "insight.why": calls_with("target", tenant.dead, tenant.destination, tenant.destination_name),
        "insight.explain": delivery(),
        "insight.describe_blocks": [{"found": world.app.limits.list(), "now": world.now}],
        "insight.overview": [{}, {"tenant": tenant.name, "lately": "3h"}],
        "diagnose": whole_ledger,
        "show": calls_with("subject", *ids, tenant.batch, tenant.failure, tenant.destination_name),
        "insight.failing_destinations": whole_ledger,
        "insight.statistics": [{}, {"window_us": 600_000_000}],
        "limits.list": whole_ledger,
        "limits.list_blocked": whole_ledger,
        "operations.search": searches(DeliveryFilter),
        "operations.find": [{"text": "e", **call} for call in searches(DeliveryFilter)],
        "operations.celery_jobs": calls_with("task_id", tenant.event_key),
        "operations.show": delivery(),
        "operations.find_by_key": [
            *calls_with("text", tenant.event, tenant.event_key),
            {"text": "E-1", "tenants": [tenant.name]},
        ],
        "operations.policy": delivery(),
        "operations.attempts": delivery(),
        "operations.timeline": delivery(),
        "operations.arguments": calls_with("deliveries", [tenant.dead, tenant.waiting]),
        "operations.payload": delivery(),
        "operations.result": delivery(),
        "operations.metadata": delivery(),
        "operations.has_result": delivery(),
        "operations.progress": delivery(),
        "operations.payload_size": delivery(),
        "operations.dead_letters": searches(DeadLetterFilter),
        "operations.dead_letter_counts": calls_with("filters", None, *dead_filters),
        "operations.dead_letter_errors": calls_with("filters", None, *dead_filters),
        "operations.destination_names": whole_ledger,
        "operations.status": whole_ledger,
        "operations.due": whole_ledger,
        "operations.hangs.stacks": [{}, {"tenant": tenant.name}],
        "operations.hangs.interrupt": calls_with("tenant", tenant.name, handler="job", pause=True, **REASON),
        "operations.workers": whole_ledger,
        "operations.envelopes": whole_ledger,
        "operations.retention": whole_ledger,
        "operations.retention_status": whole_ledger,
        "operations.verify": whole_ledger,
        "operations.naming.resolve": [
            *scopes(tenant),
            *scopes(tenant, new_limit=True),
            {"destination": tenant.destination_name, "tenant": tenant.name},
        ],
        "operations.naming.check_known": calls_with("destination", f"{tenant.destination_name}x"),
        "operations.naming.find_destination": calls_with("name", tenant.destination_name, tenant.destination),
        "operations.naming.labels": whole_ledger,
        "operations.naming.destinations": whole_ledger,
        "operations.naming.destination_key": calls_with("name", tenant.destination_name, tenant.destination),
        "preview_resume": scopes(tenant),
        "list_pauses": [{}, {"tenant": tenant.name}],
        "destinations.get": destination(),
        "destinations.list": [{}, {"tenant": tenant.name}],
        "destinations.preview_removal": destination(),
        "destinations.schemas": whole_ledger,
        "destinations.version_schemas": whole_ledger,
        "plans.rules": whole_ledger,
        "plans.preview": [
            *calls_with("selection", *selections),
            *calls_with("selection", selections[0], unpaused=True),
        ],
        "preview_resend": resends,
        "plans.list": [{}, {"after": tenant.running}],
        "plans.show": replay(),
        "plans.items": replay(),
        "plans.diff": replay(),
        "releases.list_running": whole_ledger,
        "releases.reasons": replay(),
        "releases.errors": replay(),
        "releases.obstacles": replay(),
        "releases.canary": replay(),
        "releases.watch": calls_with(
            "replay_id", tenant.planned, stop=threading.Event(), wait_s=0, seen=lambda view: None
        ),
        "dead_letters.export": calls_with("filters", None, *dead_filters),
        "dead_letters.export_page": calls_with("filters", None, *dead_filters),
        "dead_letters.list_expected": [{}, {"tenant": tenant.name}],
        "dead_letters.preview": calls_with("selection", *selections),
        "preview_recovery": recoveries,
        "preview_retry": unfinished,
        "preview_cancellation": cancellations,
        "schedules.list": whole_ledger,
        "schedules.next": schedule(),
        "schedules.timing": schedule(),
        "sweeps.policy_names": whole_ledger,
        "sweeps.suggest": [{"table": "note", "database": world.shop.url}],
        "sweeps.check": [{}, *policy],
        "sweeps.rehearse": policy,
        "sweeps.impact": policy,
        "sweeps.plan": [*policy, {"policy": "notes", "after": "acme"}],
        "sweeps.explain": policy,
        "sweeps.forecast": policy,
        "sweeps.show": sweep,
        "sweeps.tenants": [*sweep, {"sweep": world.sweep, "after": "acme"}],
        "sweeps.receipts": sweep,
        "sweeps.verify": sweep,
        "tokens.list": whole_ledger,
        # Changes
        "resume": [*scopes(tenant, **REASON), *calls_with("subject", tenant.held, **REASON)],
        "destinations.test": destination(),
        "plans.create": calls_with("selection", *selections, **REASON),
        "resend": [
            *({**call, "start": False, **REASON} for call in (resends[0], *resends)),
            {"destination": tenant.destination, "include_received": True, **REASON},
        ],
        "pause": [
            *scopes(tenant, **REASON),
            *calls_with("subject", tenant.held, wait=1, **REASON),
            {"subject": tenant.held, **REASON},
        ],
        "limits.set": gate(rate="9/s"),
        "limits.clear": gate(),
        "limits.unblock": gate(**REASON),
        "limits.apply": whole_ledger,
        "plans.set_approval_threshold": [{"most": 5, **REASON}],
        "plans.approve": replay(**REASON),
        "releases.set_rate": replay(rate=Rate.parse("1/s"), **REASON),
        "releases.halt": replay(**REASON),
        "releases.resume": [*replay(attended=True, **REASON), *replay(**REASON)],
        "releases.halt_all": [REASON],
        "releases.end": calls_with("replay_id", tenant.running, **REASON),
        "releases.start": calls_with("replay_id", tenant.running),
        "plans.reject": replay(**REASON),
        "dead_letters.acknowledge": [
            *calls_with("selection", *selections, **REASON),
            *calls_with("selection", *selections, expected=True, **REASON),
        ],
        "dead_letters.unmark": [{"cause_id": tenant.mark, **REASON}],
        "dead_letters.approve_discard": calls_with("selection", *selections, **REASON),
        "correct": delivery(tenant.dead, payload={"fixed": True}, allow_in_doubt=True, **REASON),
        "recover": [{**call, **REASON} for call in recoveries],
        "retry": [{**call, **REASON} for call in unfinished],
        "batches.cancel": calls_with("batch_id", tenant.batch, **REASON),
        "cancel": [{**call, **REASON} for call in cancellations],
        "schedules.run": schedule(at=PAST),
        "schedules.backfill": schedule(since=PAST, until=PAST.replace(hour=3)),
        "schedules.history": [*schedule(), *schedule(before=int(PAST.replace(hour=1).timestamp()) * 1_000_000)],
        "schedules.pause": schedule(**REASON),
        "schedules.resume": schedule(),
        "schedules.remove": schedule(**REASON),
        "tenant_schedules.set": [
            *tenant_schedule(every="5m", event_type="order.paid", destination=tenant.destination),
            *tenant_schedule(handler=world.own.schedule, every="5m", payload={"format": "csv"}),
        ],
        "tenant_schedules.get": tenant_schedule(),
        "tenant_schedules.payload": tenant_schedule(),
        "tenant_schedules.list": [{}, {"tenant": tenant.name}, {"after": f"{tenant.name}/a"}],
        "tenant_schedules.history": tenant_schedule(),
        "tenant_schedules.run": tenant_schedule(at=PAST),
        "tenant_schedules.pause": tenant_schedule(**REASON),
        "tenant_schedules.resume": tenant_schedule(),
        "tenant_schedules.delete": tenant_schedule(**REASON),
        "sweeps.install": whole_ledger,
        "sweeps.install_sql": whole_ledger,
        "sweeps.uninstall": whole_ledger,
        "sweeps.uninstall_sql": whole_ledger,
        "sweeps.run": [{"policy": "notes", "at": PAST}],
        "sweeps.latest": [{}, {"after": "notes:2026-08-02T00:00Z"}],
        "sweeps.cancel": [{"sweep": world.sweep, **REASON}],
        "sweeps.resume": sweep,
        "sweeps.confirm": [{"sweep": world.sweep, **REASON}],
        "sweeps.preview_restore": [*sweep, {"sweep": world.sweep, "tenant": tenant.name}],
        "sweeps.restore": [{"sweep": world.sweep, "tenant": tenant.name, **REASON}],
        "sweeps.extend": [
            {"sweep": world.sweep, "tenant": tenant.name, "until": datetime.now(UTC) + timedelta(days=90), **REASON}
        ],
        "sweeps.move_tenant": [
            {"old": tenant.name, "new": "renamed", **REASON},
            {"old": "renamed", "new": tenant.name, **REASON},
        ],
        "sweeps.preview_move_tenant": [{"old": tenant.name, "new": "renamed"}, {"old": "renamed", "new": tenant.name}],
        "sweeps.export": [*sweep, {"sweep": world.sweep, "tenant": tenant.name}],
        "sweeps.preview_erase": [{"tenant": tenant.name}],
        "sweeps.erase": [{"tenant": tenant.name, "table": "note", "key": {"id": 1}, **REASON}],
        "tokens.create": [{"name": "bob", "role": Role.ADMIN, "tenants": [tenant.name]}],
        "tokens.revoke": [{"token_id": "tok_unknown"}],
        "tokens.revoke_sessions": [{"tenant": tenant.name}, {"tenant": tenant.name, "user": "bob"}],
        "operations.purge": [{"rules": RetentionRules.parse({"delivered": "1d"})}],
        "operations.repair_clock": whole_ledger,
        "destinations.set_schema": [
            *[{"event_type": "order.paid", "schema": {}, "current": None, "version": 2}] * 2,
            {"event_type": "order.sent", "schema": {"type": "object"}},
        ],
        "destinations.add": [
            {"name": "new", "settings": replace(world.settings, allow_http=True), "tenant": tenant.name},
            {"name": "plain", "settings": plain_settings, "tenant": tenant.name},
        ],
        "destinations.update": [
            {"name": "plain", "settings": replace(plain_settings, excerpt=5), "tenant": tenant.name},
            *destination(settings=replace(world.settings, event_types=("order.*",)), current=world.settings),
            *destination(settings=replace(world.settings, excerpt=5)),
        ],
        "destinations.rotate_secret": destination(ref="env:TENANCY_TEST_SECRET", overlap_us=60_000_000),
        "destinations.rekey": whole_ledger,
        "destinations.release_type": calls_with("event_type", "mail.reset", **REASON),
        "destinations.disable": destination(**REASON),
        "destinations.enable": destination(),
        "destinations.remove": destination(**REASON),
        "declare_original": whole_ledger,
        "adopt_ledger": whole_ledger,
        "rename_environment": [{"from_environment": "staging"}],
        "erasures.preview": [{"tenant": tenant.name}],
        "erasures.advance": [{"tenant": tenant.name}],
        "erase_tenant": [{"tenant": tenant.name, "wait": wait, **REASON} for wait in (None, "0s")],
        "erasures.show": [{"tenant": tenant.name}],
        "erasures.unfinished": whole_ledger,
    }


def find(backend, name):
    """Return an operation's method on an application or client, or None if the backend cannot run it."""
    try:
        method = attrgetter(name)(backend)
    except AttributeError:
        return None
    declaration = getattr(inspect.unwrap(method, stop=lambda inner: hasattr(inner, "operation")), "operation", None)
    needs_database = declaration is not None and declaration.route is None and not declaration.composed
    return None if needs_database and isinstance(backend, Client) else method


def attempt(method, arguments):
    """Call a method. Return its exception, if any, and its result or error as text."""
    try:
        return None, dump(method(**arguments))
    except RedriveError as exc:
        return exc, dump([exc.code, exc.message, exc.hint])
