"""Generate the lists in the guides that would otherwise go stale.

``tools/reference.py`` replaces each ``<!-- generated: manual_list NAME -->`` block with the list NAME. The entries come
from the code. Only their descriptions are written here, and an entry without one is an error.
"""

import ast
import importlib
import re
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

EXTRAS = {
    "asyncio": "Async SQLAlchemy sessions on SQLite",
    "bullmq": "BullMQ [queues](../brokers/queues.md)",
    "console": "The web console, the customer portal and the REST API server",
    "flask": "The [Flask extension](../start/flask.md)",
    "otel": "OpenTelemetry tracing",
    "postgres": "PostgreSQL",
    "rabbitmq": "RabbitMQ",
    "redis": "Redis and Valkey",
    "reload": "Restarting a worker when files change",
    "reports": "HTML reports on retry policies",
    "celery": "[Running Celery tasks](../start/celery.md), or a dead-letter queue for them",
    "sentry": "Error reporting to Sentry",
    "sqs": "Amazon SQS",
}

AUDIT_DETAILS = {
    "access.refused": "The denied action | The reason",
    "handler.interrupted": "Handler | Number of attempts, and tenant",
    "batch.cancelled": "Batch ID | Old and new state",
    "batch.results_viewed": "Batch ID |",
    "clock.repaired": "`clock` | Ledger time in microseconds",
    "dead.acknowledged": "Delivery ID or `dead letters` | The selection and count",
    "dead.confirmed dead.corrected dead.discarded": (
        "Delivery ID or `dead letters` | The IDs of the closed deliveries, or of the correction"
    ),
    "dead.expected dead.unmarked": "ID of the expected cause | The cause and its tenant",
    "dead.exported": "`dead letters` | The filters, and the size and range of each page",
    "dead.discard_approved": "Digest of the dead letters | The selection and count",
    "deliveries.cancelled deliveries.retried": "Delivery ID or `deliveries` | The selection and count, per 1,000",
    "delivery.arguments_viewed": "`jobs` | The IDs of the jobs whose arguments were listed",
    "delivery.cancel_requested delivery.cancelled delivery.held delivery.released": "Delivery ID | Old and new state",
    "delivery.metadata_viewed delivery.payload_viewed delivery.result_viewed": "Delivery ID |",
    "delivery.payloads_searched": "`deliveries` | The searched tenant, and the IDs of the matches",
    "destination.add destination.change": "Destination ID | Changed settings, without URL paths or header values",
    "destination.disable destination.enable": "Destination ID | Old and new state",
    "destination.remove": "Destination ID | Old and new name",
    "destination.tested": "Destination ID | `ok`, `status`, `category`, `duration_us`",
    "endpoint.described endpoint.secret_revealed": "Destination ID |",
    "endpoint.dismiss": "Destination ID | `dismissed`",
    "endpoint.example endpoint.recover endpoint.resend endpoint.resume": "Destination ID | The delivery, or the counts "
    "and period",
    "endpoint.template": "`endpoints` | The template, without its event catalog",
    "event.payload_erased": "Event ID |",
    "event_type.release": "Event type | Whether the type is private",
    "event_type.schema": "Event type | The schema",
    "gate.paused gate.resumed": "Limit scope, such as `tenant acme` | The end time, and whether deliveries age",
    "gate.trial_requested": "Destination with an open circuit breaker |",
    "gate.unblocked": "Limit scope | The block or open circuit breaker",
    "ledger.adoption_started": "`ledger` | The new environment, and the counts of the inherited records",
    "ledger.adopted ledger.renamed": "`ledger` | Old and new environment",
    "ledger.application_forgotten": "`ledger` | The application's name",
    "ledger.declared_original": "`ledger` |",
    "ledger.copied ledger.reopened": "`ledger` | The target of a copy",
    "ledger.flushed": "`ledger` | The deleted counts",
    "limit.cleared limit.set": "Limit scope | The limits",
    "queue.peeked": "`destination NAME` | The number of messages",
    "queue.import_stopped queue.imported": "`destination NAME` | The counts of each imported batch",
    "recovery.rules": "`recovery.rules` | The approval threshold",
    "recovery.started": "Digest of the preview | The selection and counts",
    "redrive.approve redrive.done redrive.end redrive.halt redrive.plan redrive.rate redrive.reject redrive.resume "
    "redrive.start": "Replay ID | The digest, with the state, rate or result. A plan also has its `selection`",
    "redrive.halt_all": "`replays` | None. It has the reason for halting several tenants' replays at once",
    "retention.purged": "`ledger` | Deleted counts, rules, duration, and open dead letters kept (`held`)",
    "retention.holds_retired": "`cleanup` | The forgotten policies, and the legal hold sources that were retired",
    "retention.uninstalled": "`cleanup` | The policies, and whether it was forced",
    "schedule.paused schedule.removed schedule.resumed schedule.triggered": "`schedule NAME` | The requested runs, "
    "and a removed schedule's handler and timing",
    "schedule.changed schedule.created": "`schedule TENANT/NAME` | The definition of a tenant's schedule, without "
    "its payload. Its pauses and removal have the same target",
    "secrets.rekeyed": "`ledger` | The key's ID and the number of secrets, per batch",
    "sweep.cancelled sweep.confirmed sweep.resumed sweep.run": "`sweep POLICY:TIME` | The confirmed rows, by table",
    "sweep.erase sweep.erased": "`sweep archives` | The tenant, table, key columns and counts, but no key values",
    "sweep.exported sweep.restore sweep.restored": "`sweep POLICY:TIME` | The tenants, and the restored counts",
    "sweep.extended": "`sweep POLICY:TIME` | The tenants, and the new end of the undo period",
    "sweep.policy_version": "`policy NAME@VERSION` | The restored sweep that withdrew the version. Null if reinstated",
    "sweep.tenant_moved": "`sweep archives` | The old and the new tenant, and the records by policy",
    "tenant.erased tenant.erasure_started": "`tenant NAME` | The erased counts",
    "tenant.redacted": "`audit log` | The tenant, and a seal for each redacted entry",
    "token.created token.revoked": "`token NAME` | Role, tenants, event types and expiry",
    "token.sessions_revoked": "`tenant NAME` or `user NAME` | The tenants, the user, and the revoked counts",
}
"""The target and recorded values of audit actions. Each key lists the actions that share a row."""

AUDIT_WRITERS = {
    "append_audit": 3,
    "set_state": 6,
    "_audit": 0,
    "_audit_view": 2,
    "change_audited": 1,
    "_audit_batch": 2,
}
"""The functions that write an audit entry, and the position of their action argument."""

COMPUTED_ACTIONS = {
    "f'dead.{kind}'": ("dead.confirmed", "dead.discarded"),
    "f'destination.{action}'": ("destination.disable", "destination.enable"),
}


def manual_list(name: str) -> Iterator[str]:
    """Yield the Markdown of one list."""
    yield {"extras": extras, "audit_actions": audit_actions, "local_commands": local_commands}[name]()


def extras() -> str:
    """Tabulate the package's extras."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    require_descriptions("EXTRAS", project["optional-dependencies"], EXTRAS)
    return "\n".join(["| Extra | Adds |", "|---|---|", *(f"| `{name}` | {text} |" for name, text in EXTRAS.items())])


def audit_actions() -> str:
    """Tabulate every action that the source writes to the audit log."""
    actions = {action for path in (ROOT / "src" / "redrive").rglob("*.py") for action in actions_in(path)}
    require_descriptions("AUDIT_DETAILS", actions, " ".join(AUDIT_DETAILS).split())
    rows = [f"| `{group.replace(' ', '`, `')}` | {cells} |" for group, cells in AUDIT_DETAILS.items()]
    return "\n".join(["| Action | Target | Recorded values |", "|---|---|---|", *rows])


def actions_in(path: Path) -> Iterator[str]:
    """Yield the actions that a module passes to the functions that write audit entries."""
    source = path.read_text(encoding="utf-8")
    if not any(writer in source for writer in AUDIT_WRITERS):
        return
    tree = ast.parse(source)
    for call in ast.walk(tree):
        if not isinstance(call, ast.Call):
            continue
        position = AUDIT_WRITERS.get(ast.unparse(call.func).rpartition(".")[2])
        if position is None or position >= len(call.args):
            continue
        argument = call.args[position]
        text = ast.unparse(argument)
        if isinstance(argument, ast.JoinedStr):
            yield from COMPUTED_ACTIONS.get(text, (text,))
        elif text.isupper():
            module = ".".join(path.relative_to(ROOT / "src").with_suffix("").parts)
            yield getattr(importlib.import_module(module), text)
        else:
            for expression in (argument, *assigned_values(tree, text)):
                yield from re.findall(r"'([a-z_]+\.[a-z_]+)'", ast.unparse(expression))


def assigned_values(tree: ast.Module, variable: str) -> Iterator[ast.expr]:
    """Yield each expression that a module assigns to a variable, alone or as part of a tuple."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if any(isinstance(name, ast.Name) and name.id == variable for name in ast.walk(target)):
                yield node.value


def local_commands() -> str:
    """List the commands that need direct database access.

    The source is the table in the test that runs every command against an API server, so the list is verified.
    """
    test = ast.parse((ROOT / "tests" / "cli" / "test_remote.py").read_text(encoding="utf-8"))
    (table,) = assigned_values(test, "DATABASE_ONLY_COMMANDS")
    assert isinstance(table, ast.Dict)
    commands = sorted(ast.literal_eval(key) for key in table.keys if key is not None)
    return ", ".join(f"`{command}`" for command in commands) + "."


def require_descriptions(table: str, entries: Iterable[str], described: Iterable[str]) -> None:
    """Exit with an error unless a table in this file describes exactly the entries in the code."""
    if difference := set(entries) ^ set(described):
        raise SystemExit(f"tools/manual_lists.py: add to or remove from {table}: {', '.join(sorted(difference))}")
