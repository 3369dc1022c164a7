"""Commands that redrive suggests can be copied: all of them parse, and those shown during an incident run."""

import ast
import html
import re
import shlex
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from jinja2 import Environment, nodes
from starlette.testclient import TestClient
from tests.support.cli_rig import LOCAL, ok, receiver, run
from tests.support.commands import ROOT_COMMAND
from tests.support.console_rig import SAME_ORIGIN
from tests.support.copies import make_original
from tests.support.pages import ROOT

from redrive import Permanent, Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.hints import CONNECTION_OPTIONS, HintBuilder, find_commands

SUGGESTION = re.compile(
    rf"(?:^ *|: |with )redrive ((?:{'|'.join(ROOT_COMMAND.commands)})(?![\w:-]).*?)"
    r"(?=$|[;),`]|(?<!\.)\. | +[(|>#]| &&|</code>)",
    re.MULTILINE,
)
MENTION = re.compile(rf"\bredrive (?:{'|'.join(ROOT_COMMAND.commands)})(?![\w:-])|(?<=run: )redrive [a-z]")
COMMAND_END = re.compile(r"[;)`\n]|, |(?<!\.)\.(?: |$)| +[(|>#]| (?:&&|again|and|first|or|to|with|without)(?: |$|,)")
PROSE = (
    *("a redrive ledger", "own redrive policy", "another redrive worker", "redrive rehearse", "worker relay: "),
    *("as redrive ", "by redrive ", "for redrive ", "if redrive ", "until redrive ", "which redrive "),
    *("backup copies", "pause stops them"),
)
"""Phrases that name a command, or resemble one, without suggesting that the reader paste it."""
NOT_HINTS = ("To start, run redrive init", "Authenticate every request", "redrive sweep 1111")
"""Parts of the CLI's and the API's introductions, and the name of a lock."""
PLACEHOLDER = "1111"
"""Replaces the expressions in an f-string. It is valid both as text and as a number."""
LONG_RUNNING = ("worker", "up", "console", "api", "relay", "demo")
TENANT = "acme & co"


def strings(node: ast.AST) -> Iterator[str]:
    """Yield a module's string literals, and the examples in its docstrings."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        yield from re.findall(r"Example: .*", str(node.value.value))
    elif isinstance(node, ast.JoinedStr):
        yield "".join(str(part.value) if isinstance(part, ast.Constant) else PLACEHOLDER for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    else:
        for child in ast.iter_child_nodes(node):
            yield from strings(child)


def template_text(node: nodes.Node) -> str:
    if isinstance(node, nodes.Concat):
        return "".join(map(template_text, node.nodes))
    if isinstance(node, nodes.CondExpr):
        return template_text(node.expr1)
    return str(node.value) if isinstance(node, nodes.Const) else PLACEHOLDER


def template_strings(source: str) -> Iterator[str]:
    """Yield a template's inline code and the arguments of its ``cmd`` macros."""
    yield from re.findall(r"<code>(redrive .*?)</code>", re.sub(r"{{.*?}}", PLACEHOLDER, source))
    if "cmd(" in source:
        for call in Environment(autoescape=True).parse(source).find_all(nodes.Call):
            if getattr(call.node, "attr", getattr(call.node, "name", None)) in ("cmd", "apply"):
                yield " ".join(map(template_text, call.args))


def source_strings() -> Iterator[tuple[str, str]]:
    """Yield the file name and text of every literal in the source and templates."""
    for path in (ROOT / "src").rglob("*.py"):
        if "redrive " in (source := path.read_text()):
            yield from ((path.name, re.sub("</?code>", "`", text)) for text in strings(ast.parse(source)))
    for path in (ROOT / "src").rglob("*.html"):
        yield from ((path.name, text) for text in template_strings(path.read_text()))


def usage_error(line: str) -> str | None:
    """Parse a command line without running it, and return the error, if any."""
    command, words = ROOT_COMMAND, shlex.split(line)
    try:
        if words[0].startswith("-"):
            context = command.make_context("redrive", list(words))
            words = words[-len(context.args) - 1 :]
        while hasattr(command, "commands") and words and not words[0].startswith("-"):
            if words[0] not in command.commands and hasattr(command, "default_command"):
                break
            command = command.commands[words.pop(0)]
        if "--help" not in words:
            command.make_context("redrive", words)
    except Exception as exc:
        return repr(exc)
    return None


@pytest.mark.slow
def test_commands_suggested_in_messages_are_valid_cli_syntax() -> None:
    builder = HintBuilder.from_options({**dict.fromkeys(CONNECTION_OPTIONS, "a b"), "ledger": "sqlite:///a.db"})
    assert usage_error("--app a:b destination test")
    assert usage_error("replay halt --all")
    errors, count = {}, 0
    for name, text in source_strings():
        if any(part in text for part in NOT_HINTS):
            continue
        starts = find_commands(text)
        for match in MENTION.finditer(text):
            if any(prose in text[max(0, match.start() - 20) : match.end() + 40] for prose in PROSE):
                continue
            count += 1
            command = COMMAND_END.split(text[match.start() :])[0]
            line = builder.apply(command).removeprefix("redrive ")
            if match.start() not in starts:
                errors[name, text] = "the hint builder does not recognize this command; put it after a colon"
            # An expression is a value, or it expands to options.
            elif (error := usage_error(line)) and all(usage_error(line.replace(PLACEHOLDER, "", n)) for n in (1, -1)):
                errors[name, text] = error
    assert not errors, "\n".join(f"{place}: {error}" for place, error in errors.items())
    assert count > 300


def copy_ledger(source: str, target: str) -> None:
    with closing(sqlite3.connect(source)) as old, closing(sqlite3.connect(target)) as new:
        old.backup(new)
    make_original(f"sqlite:///{target}")


class Operator:
    """Runs each suggested command on a copy of the ledger, and collects the failures."""

    def __init__(self) -> None:
        self.results: dict[str, str | None] = {}

    def read(self, text: str) -> None:
        for line in SUGGESTION.findall(text):
            if line not in self.results:
                self.results[line] = usage_error(line) or self._try(line)

    def _try(self, line: str) -> str | None:
        words = shlex.split(line)
        if words[0] in LONG_RUNNING or "NAME" in line or "ID" in words or "--help" in words:
            return None
        words += [option for option in ("--yes", "--wait=1ms") if not usage_error(f"{line} {option}")]
        copy = f"copy-{len(self.results)}.db"
        copy_ledger("ledger.db", copy)
        result = run(*words, env={"REDRIVE_LEDGER": f"sqlite:///{copy}", "REDRIVE_ACTOR": "grace"})
        return result.err if "error:" in result.err else None

    def run(self, *words: str) -> None:
        result = run(*words)
        assert "error:" not in result.err, result
        self.read(result.out + result.err)

    def inspect_everything(self, app: Redrive, browser: TestClient) -> None:
        """Read the status of the ledger and of every delivery, destination and replay."""
        for words in (["status"], ["why"], ["doctor"], ["dead", "count"], ["replay", "--tenant", TENANT]):
            self.run(*words)
        paths = ["/", "/pauses", "/redrives/new?destination=-"]
        for delivery in app.operations.search().items:
            self.run("why", delivery.id)
            self.run("show", delivery.id)
            paths.append(f"/deliveries/{delivery.id}")
        for destination in app.operations.destination_names():
            self.run("why", destination)
            paths += [f"/destinations/{destination}{page}" for page in ("", "/settings", "/remove")]
            paths.append(f"/redrives/new?destination={destination}")
        for plan in app.plans.list():
            self.run("replay", "report", plan.id)
            paths.append(f"/redrives/{plan.id}")
        for path in paths:
            page = browser.get(path)
            assert page.status_code == 200, path
            for markup in re.findall(r'<code class="cmd">(.*?)</code>', page.text):
                self.read(html.unescape(re.sub(r"<[^>]+>", "", markup)))


@pytest.mark.full
def test_commands_suggested_during_an_incident_run_successfully(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    operator, tenant, reason = Operator(), ("--tenant", TENANT), ("--reason", "incident")
    with receiver() as server, Redrive("sqlite:///ledger.db", environment="test") as app:
        settings = 'ledger = "sqlite:///ledger.db"\nenvironment = "test"\n'
        Path("redrive.toml").write_text(settings + LOCAL.format(port=server.port))
        ok("init")

        @app.handler("report")
        def report(ctx: object, payload: object) -> None:
            raise Permanent("policy")

        app.enqueue("report", key="1", tenant=TENANT)
        app.run(until_idle=True)
        browser = TestClient(Console(app), headers=SAME_ORIGIN)
        browser.post("/sign-in", data={"token": app.tokens.create("ada", Role.ADMIN)[0]})
        for owner in (TENANT, "zoe"):
            operator.run("destination", "add", "crm", server.url("/crm"), "--allow-http", "--tenant", owner)
        server.answers["/crm"] = 422
        operator.run("publish", "order.paid", "{}", "--event-id", "1", *tenant)
        ok("worker", "--until-idle")
        for step in (
            ("publish", "order.paid", "{}", "--event-id", "2", *tenant),
            ("replay", "plan", "--destination", "-", "--allow-in-doubt", *reason),
            ("pause", "--destination", "crm", *tenant, *reason),
            ("destination", "disable", "crm", *tenant, *reason, "--yes"),
            ("destination", "remove", "crm", *tenant, *reason, "--yes"),
        ):
            operator.run(*step)
            operator.inspect_everything(app, browser)
    assert {line: error for line, error in operator.results.items() if error} == {}
    assert len(operator.results) > 25
