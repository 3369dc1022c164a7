"""The client has the library's signatures. The library, the client and the CLI give the same results and refusals."""

import contextlib
import inspect
import json
import random
import re
import tempfile
from types import SimpleNamespace

import pytest
from tests.support.commands import all_commands
from tests.support.world import anonymous
from tests.support.world import world as open_world
from tests.tenancy.cases import OPERATIONS, attempt, cases, find
from tests.tenancy.command_lines import Refusal, call_command, command_line, command_name
from tests.tenancy.command_table import COMMAND_OF, OTHER_COMMANDS, WITHOUT_COMMAND

from redrive import Redrive
from redrive.cli.session import CliSession
from redrive.client import Client
from redrive.domain.actor import Actor, Role

pytestmark = pytest.mark.promise("client-as-library")
LOCAL_ONLY = {
    "insight.describe_blocks",
    *("audit.checkpoint", "audit.export", "audit.recent_activity", "audit.verify", "limits.apply"),
    *("operations.has_result", "operations.find_by_key", "operations.payload_size", "operations.policy"),
    *("operations.purge", "operations.repair_clock", "operations.verify", "releases.canary", "releases.list_running"),
    *("sweeps.explain", "sweeps.export", "sweeps.install", "sweeps.receipts", "sweeps.suggest"),
    *("sweeps.install_sql", "sweeps.uninstall", "sweeps.uninstall_sql"),
    *("adopt_ledger", "declare_original", "rename_environment"),
    *("tokens.create", "tokens.list", "tokens.revoke", "destinations.rekey"),
}
"""Operations that need direct database access."""
PARTS_OF_STATUS = {"operations.status", "insight.health"}
"""``status`` calls these only over the API. On a database, it reads them together."""


def omitted(record):
    """Return the fields that the API omits, and those with measured times."""
    if "entry" in record:  # an audit checkpoint, whose digest covers random IDs
        return {"digest"}
    return {"number", "credentials", "duration_us", "took_us", *(["numbers", "deliveries"] * ("numbers" in record))}


def parameters(function):
    return [
        (name, parameter.kind, None if name == "actor" else parameter.default)
        for name, parameter in inspect.signature(function).parameters.items()
    ]


def test_the_client_has_every_operation_with_the_same_parameters(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        client = Client("http://127.0.0.1", "token")
        assert {name for name in OPERATIONS if find(client, name) is None} == LOCAL_ONLY
        for name in OPERATIONS.keys() - LOCAL_ONLY:
            assert parameters(find(client, name)) == parameters(find(app, name)), name


def differs_on_purpose(name, arguments, actor):
    """Return whether the manual lists this call as a difference between the client and the library."""
    is_named = re.search(r"Filter\(.*destination='acme-hooks'", repr(arguments))  # the library's filters take the ID
    return (name == "audit.list" and not actor.is_unrestricted) or is_named


def command_differs(name, arguments, expected, actor):
    """Return whether a command treats a call differently, on purpose."""
    if name.startswith("tenant_schedules."):  # unless --tenant has it, a name is that of a declared schedule
        return "name" in arguments and ("tenant" not in arguments or expected == Refusal("not_found"))
    if name == "destinations.list":  # without --all-tenants, it lists the default tenant
        return not arguments
    if name == "dead_letters.acknowledge":  # it fails if nothing matches
        return expected == 0
    if name in ("cancel", "preview_cancellation"):  # it takes a list of one ID as that ID, which gets no summary
        return isinstance(arguments.get("deliveries"), list) and len(arguments["deliveries"]) == 1
    if name == "schedules.list":  # if this is refused, it still lists the tenants' own schedules
        return not actor.is_unrestricted
    return name in PARTS_OF_STATUS and not actor.is_unrestricted


def comparable(world, error, output):
    """Return an error's code, or a result without the values that differ between two ledgers with the same history."""
    if error is not None:
        return Refusal(error.code)
    output = output.replace(str(world.folder), "")
    output = anonymous(anonymous(output, world.own), world.other).replace(world.settings.url.removesuffix("/hooks"), "")
    output = re.sub(r"\b[a-z]{3}_[0-9a-z]{26}(\.[0-9a-f]{16})?\b|\b[0-9a-f]{12,64}\b|redrive_[\w-]{43}", "0", output)
    return json.loads(output, object_hook=lambda record: {key: record[key] for key in record.keys() - omitted(record)})


def test_every_operation_and_every_command_is_compared_or_listed():
    assert sorted([*COMMAND_OF, *WITHOUT_COMMAND]) == sorted(OPERATIONS)
    assert sorted([*set(map(command_name, COMMAND_OF.values())), *OTHER_COMMANDS]) == sorted(all_commands())


class Library:
    """Makes each call on a ledger of its own. The subclasses do the same through another interface."""

    def __init__(self, world, actor, monkeypatch):
        self.world, self.actor, self.cases = world, actor, cases(world, world.own)
        self.token = world.night.token("ada", tenants=actor.tenants)

    def call(self, name, arguments):
        """Return the comparable results. A command can have several, and an interface that lacks the call has none."""
        outcome = attempt(find(self.world.app, name), {**arguments, "actor": self.actor})
        return [comparable(self.world, *outcome)]

    def call_library(self, name, arguments):
        """Make a call that is not compared, so that the ledgers keep the same history."""
        Library.call(self, name, arguments)
        return []


class RestClient(Library):
    def __init__(self, world, actor, monkeypatch):
        super().__init__(world, actor, monkeypatch)
        self.client = world.client_with(self.token)

    def call(self, name, arguments):
        if name in LOCAL_ONLY:
            return self.call_library(name, arguments)
        return [comparable(self.world, *attempt(find(self.client, name), arguments))]


class CommandLine(Library):
    """Runs the commands on the database or, for a restricted actor, over the API."""

    def __init__(self, world, actor, monkeypatch):
        super().__init__(world, actor, monkeypatch)
        self.client, self.monkeypatch = world.client_with(self.token), monkeypatch
        monkeypatch.setenv("REDRIVE_TOKEN", self.token)
        if actor.is_unrestricted:  # the world's application has the test's clock, schedules and policy
            monkeypatch.setattr(CliSession, "_open_app", lambda session, handlers: world.app)
            monkeypatch.setattr(CliSession, "actor", property(lambda session: actor.within(session.selected_tenant)))

    def call(self, name, arguments):
        outcomes = []
        if name in COMMAND_OF:
            self.monkeypatch.chdir(tempfile.mkdtemp(dir=self.world.folder))  # an export needs a new file
            is_remote = name in PARTS_OF_STATUS or not self.actor.is_unrestricted
            self.monkeypatch.setenv("REDRIVE_LEDGER", self.world.address if is_remote else self.world.url)
            subject = next(iter(inspect.signature(find(self.world.app, name)).parameters))
            if line := command_line(COMMAND_OF[name], arguments, subject):
                outcomes = call_command(self.client if is_remote else self.world.app, name, line)
        if not outcomes:
            return self.call_library(name, arguments)
        return [item if isinstance(item, Refusal) else comparable(self.world, None, item) for item in outcomes]


@pytest.mark.parametrize("tenants", [None, ["acme"]], ids=["unrestricted", "restricted"])
def test_library_client_and_cli_give_the_same_results_and_refusals(tmp_path_factory, monkeypatch, tenants):
    def populated():
        """Open a ledger whose destinations get the same IDs each time, because some lists are sorted by them."""
        ids = SimpleNamespace(token_bytes=random.Random(1).randbytes)
        monkeypatch.setattr("redrive.webhooks.saving.secrets", ids)
        folder = tmp_path_factory.mktemp("ledger")
        return stack.enter_context(open_world(folder / "ledger.db", folder))

    actor, differences, compared = Actor("ada", Role.ADMIN, "api", tenants and frozenset(tenants)), [], set()
    with contextlib.ExitStack() as stack:
        library, client, cli = (kind(populated(), actor, monkeypatch) for kind in (Library, RestClient, CommandLine))
        for name, calls in library.cases.items():
            if name in LOCAL_ONLY and (tenants or name not in COMMAND_OF):
                continue
            for index, arguments in enumerate(calls):
                if differs_on_purpose(name, arguments, actor):
                    continue
                (expected,) = library.call(name, arguments)
                call_cli = cli.call_library if command_differs(name, arguments, expected, actor) else cli.call
                results = {
                    "client": client.call(name, client.cases[name][index]),
                    "command": call_cli(name, cli.cases[name][index]),
                }
                compared |= {name} if results["command"] else set()
                differences += [
                    (interface, name, arguments, outcomes[-1], expected)
                    for interface, outcomes in results.items()
                    if outcomes and expected not in outcomes
                ]
    assert not differences, "\n".join(map(str, differences))
    assert tenants or compared == COMMAND_OF.keys()
