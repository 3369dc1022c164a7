"""Call every operation through the library, the REST client or the CLI."""

import contextlib
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

from tests.support import cli_rig
from tests.support.world import anonymous
from tests.tenancy.cases import find
from tests.tenancy.command_lines import command_line, flatten
from tests.tenancy.command_table import COMMAND_OF, OTHER_COMMANDS

from benchmarks.operations.calls import OPERATIONS, TENANT_READS, UNTIMED, WHOLE_LEDGER, Script, kind_of
from benchmarks.operations.fill import EVENT_TYPE, SUBJECT
from benchmarks.operations.ledger import Targets
from benchmarks.operations.timings import Call, Kind, Refused, Timings
from redrive import Redrive
from redrive.access.declaration import AccessPartition
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.queries.search import MAX_PAGE
from redrive.process.argument_types import read_signature

INTERFACES: Final = ("library", "rest", "cli")
USERS: Final = {"admin": None, "tenant": frozenset({SUBJECT})}
"""The tenants to which each user is restricted."""
CHANGING_COMMANDS: Final = {command for name, command in COMMAND_OF.items() if OPERATIONS[name].changes}
COUNTING_COMMAND: Final = ("cli", "sweeps.check")
"""Unlike its operation, ``sweep check`` also counts the rows of every swept table."""
OTHER_ARGUMENTS: Final[Mapping[str, tuple[Kind, tuple[str, ...]]]] = {
    **dict.fromkeys(("check", "config", "config version", "status metrics"), (Kind.READ, ())),
    "policy tune": (Kind.BULK_READ, (f"--tenant={SUBJECT}",)),
    "token portal-link": (Kind.CHANGE, ("/portal", "--tenant=tenant-00001")),
    "enqueue": (
        Kind.CHANGE,
        ("mail", "{}", "--unique", "--allow-unknown", "--default-policy", "--tenant=tenant-00001"),
    ),
    "publish": (Kind.CHANGE, (EVENT_TYPE, "{}", "--event-id=new", "--tenant=tenant-00001")),
    **dict.fromkeys(("init", "ledger migrate"), (Kind.CHANGE, ())),
}
Invocation = Callable[[], object]


@contextlib.contextmanager
def rest_client(app: Redrive, user: str) -> Iterator[Client]:
    """Serve the API on the loopback interface, and yield a user's client."""
    restriction = {"tenants": USERS[user]} if USERS[user] else {}
    token, _ = app.tokens.create("ada", Role.ADMIN, **restriction)
    server = AsgiServer(Api(app, rate="1000000/s"), "127.0.0.1", 0, only=True)
    with contextlib.closing(server), Client(server.address, token) as client:
        yield client


def time_operations(
    timings: Timings, interface: str, user: str, app: Redrive, targets: Targets, hooks: cli_rig.Receiver
) -> None:
    """Time every operation that the interface has and that the user may call. This ruins the ledger.

    The library's unrestricted user makes every call. The others reach the same methods, so they stop at each
    operation's first accepted case, or at that for one tenant if only it has a time limit.
    """
    timings.untimed |= UNTIMED
    if interface == "cli" and not USERS[user]:
        _time_other_commands(timings)  # first, because the operations erase their tenant
    with rest_client(app, user) as client:
        invocation = {
            "library": partial(_method_call, app, {"actor": Actor("ada", Role.ADMIN, "library", USERS[user])}),
            "rest": partial(_method_call, client, {}),
            "cli": partial(_command, app, user),
        }[interface]
        for name, cases in Script(app, targets, hooks).steps():
            if not _applies(timings, interface, user, name):
                continue
            for arguments in cases:
                call = Call(interface, user, name, _describe(arguments, targets))
                all_tenants = not USERS[user] and "tenant" not in arguments
                is_counting = (interface, name) == COUNTING_COMMAND
                kind = Kind.BULK_READ if is_counting else kind_of(name, all_tenants=all_tenants)
                if function := invocation(name, arguments):
                    timings.measure(call, kind, function)
                needs_narrow_case = name in TENANT_READS and kind is Kind.BULK_READ
                if (interface, user) != ("library", "admin") and call in timings.seconds and not needs_narrow_case:
                    break
        if interface == "rest":
            read_page = partial(client._http.get, "/destinations", limit=MAX_PAGE)
            timings.measure(Call(interface, user, "destinations.list", "one page"), Kind.READ, read_page)


def _applies(timings: Timings, interface: str, user: str, name: str) -> bool:
    if name in WHOLE_LEDGER and interface != "library":
        timings.untimed[name] = "reads the whole ledger, so only the library's call is timed"
        return False
    declaration = OPERATIONS[name]
    needs_all_tenants = (
        declaration.partition is AccessPartition.NONE
        or name == "destinations.rotate_secret"
        or (interface == "rest" and declaration.route is not None and declaration.route.needs_all_tenants)
    )
    return name not in UNTIMED and not (USERS[user] and needs_all_tenants)


def _time_other_commands(timings: Timings) -> None:
    """Time the commands that call no operation, and ``status`` as a real process, with its start-up."""
    for name in sorted(OTHER_COMMANDS):
        if name in OTHER_ARGUMENTS:
            kind, arguments = OTHER_ARGUMENTS[name]
            timings.measure(Call("cli", "admin", name), kind, partial(run_command, *name.split(), *arguments))
        else:
            timings.untimed[f"redrive {name}"] = "runs workers, copies or purges the ledger, or needs no ledger"
    start = partial(subprocess.run, cli_rig.command("status"), check=True, capture_output=True)
    timings.measure(Call("process", "admin", "status"), Kind.READ, start)


def run_command(*words: str, tenant: str | None = None) -> None:
    """Run a command in this process. Some commands report an unhealthy ledger by their exit code alone."""
    result = cli_rig.run(*words, env={"REDRIVE_TENANT": tenant} if tenant else None)
    Path("export.jsonl").unlink(missing_ok=True)
    last_line = result.err.strip().rpartition("\n")[2]
    if result.code and (last_line.startswith('{"error"') or not result.out):
        raise Refused(last_line)


def _method_call(
    backend: Redrive | Client, extra: dict[str, Any], name: str, case: dict[str, Any]
) -> Invocation | None:
    service, _, method_name = name.partition(".")
    method = getattr(backend.endpoints(SUBJECT), method_name) if service == "endpoints" else find(backend, name)

    def call() -> object:
        try:
            result = method(**case, **extra)
            return list(result) if isinstance(result, Iterator) else result
        except (Conflict, Forbidden, InvalidInput, NotFound) as error:
            raise Refused(error.message) from error

    return method and call


def _command(app: Redrive, user: str, name: str, case: dict[str, Any]) -> Invocation | None:
    """Return None for a preview whose command also makes the change, because that command is timed as the change."""
    template = COMMAND_OF.get(name)
    if template is None or (kind_of(name) is not Kind.CHANGE and template in CHANGING_COMMANDS):
        return None
    subject = next(iter(read_signature(attrgetter(name)(app)).parameters))
    words = command_line(template, case, subject)
    if words and name == "sweeps.rehearse":  # the counts are timed with COUNTING_COMMAND
        words = [*words, "--no-counts"]
    return words and partial(run_command, *words, tenant=SUBJECT if USERS[user] else None)


def _describe(arguments: dict[str, Any], targets: Targets) -> str:
    """Describe a case without the values that differ between the ledgers."""
    described = [
        f"{name}={value}"
        if isinstance(value, str | bool | tuple | list) and name not in ("found", "database", "url")
        else name
        for name, value in flatten(arguments)
        if name != "reason"
    ]
    text = " ".join(described).replace(targets.endpoint, "<endpoint>").replace(targets.endpoint_dead, "<dead>")
    return re.sub(r"[][()',]|\b[a-z]{3}_[0-9a-z]{16,}", "", anonymous(text, targets.own))
