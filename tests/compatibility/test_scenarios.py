"""The client, Django projects and the broker and ledger commands of a baseline work with the current code."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest
from tests.compatibility import record, scenarios, transcript
from tests.compatibility.expectations import ON_PURPOSE, SOURCE

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

CASES = [
    pytest.param(path.parent, dialect, id=f"{path.parents[1].name}-{path.parent.name}-{dialect}")
    for path in sorted(record.HERE.glob("*/*/session.txt"))
    for dialect in scenarios.NEEDS[path.parent.name].dialects
]
RELEASED_CASES = [case for case in CASES if case.values[0].parent.name in record.commits()]
"""Leaves out the scenarios of a release in preparation, which has no commit to run yet."""
IMPORTED_FAILURE = re.compile(
    r"`redrive dead list --destination (orders|invoices|mails) -o json`: items\[0\]\.last_(at|error|location) was None"
    r"|`redrive dead show \$ID -o json`: entries was .* and is .*'category': 'consumer_rejected'"
)
"""The differences, with varying times, that result from storing an imported message's failure."""


def check(scenario: Path, dialect: str, folder: Path, request: pytest.FixtureRequest, **variables: str) -> None:
    folder.mkdir()
    steps = scenarios.play(scenario, dialect, folder, SOURCE, request.getfixturevalue, variables)
    differences = transcript.differences(transcript.read(scenario / "session.txt"), steps)
    unexpected = [
        text for text in differences if not (text.endswith(tuple(ON_PURPOSE)) or IMPORTED_FAILURE.match(text))
    ]
    assert not unexpected, f"users of {scenario.parent.name} would miss:\n" + "\n".join(unexpected)


@pytest.mark.slow
@pytest.mark.promise("earlier-programs")
@pytest.mark.parametrize(("scenario", "dialect"), CASES)
@pytest.mark.full_except("client-sqlite")
def test_client_django_and_cli_commands_recorded_on_an_earlier_version_give_the_same_output(
    scenario: Path, dialect: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    check(scenario, dialect, tmp_path / "project", request)


@pytest.mark.full
@pytest.mark.promise("deploy-earlier-ledger")
@pytest.mark.parametrize(("scenario", "dialect"), RELEASED_CASES)
def test_current_code_interoperates_with_processes_running_an_earlier_version(
    scenario: Path, dialect: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    """The baseline runs the commands marked ``[released]``: it writes the ledger, relays, or calls the API."""
    record.extract(record.commits()[scenario.parent.name], tmp_path / "released")
    check(scenario, dialect, tmp_path / "project", request, RELEASED_SOURCE=str(tmp_path / "released" / "src"))


@pytest.mark.slow
def test_compatibility_script_runner_uses_the_old_version_only_for_commands_prefixed_with_released(
    tmp_path: Path,
) -> None:
    record.extract(record.commits()["0.5.0"], tmp_path / "released")
    (tmp_path / "version.py").write_text("import redrive; print(redrive.__version__)")
    commands = ["[released] python version.py", "[released] redrive version -o json", "python version.py"]
    program, command, current = transcript.play(
        commands, tmp_path, SOURCE, {"RELEASED_SOURCE": str(tmp_path / "released" / "src")}
    )
    assert program.answer == [command.answer["redrive"]] == ["0.5.0"] != current.answer


def test_recorded_client_transcript_calls_every_client_method_of_version_0_5_0() -> None:
    library = ast.parse((record.HERE / "0.5.0" / "library.pyi").read_text(encoding="utf-8"))
    classes = {node.name: node.body for node in library.body if isinstance(node, ast.ClassDef)}

    def methods(owner: str) -> set[str]:
        paths = {member.name for member in classes[owner] if isinstance(member, ast.FunctionDef)}
        for member in classes[owner]:
            if isinstance(member, ast.AnnAssign) and (name := ast.unparse(member.annotation)).startswith("Remote"):
                paths |= {f"{ast.unparse(member.target)}.{path}" for path in methods(name)}
        return paths

    steps = transcript.read(record.HERE / "0.6.0.dev0+1167db8" / "client" / "session.txt")
    called_methods = {path for step in steps if step.is_json for path in step.answer}
    assert methods("Client") - called_methods == {"__init__", "__enter__", "__exit__", "close"}
