"""The references cover the public interface, and the documentation build rejects broken links."""

import importlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.commands import COMMANDS
from tests.support.pages import ROOT, keys, section

from redrive.config import limits, settings
from redrive.domain.outcome import Category, OutcomeKind
from redrive.errors import RedriveError


def python_reference() -> str:
    return "".join(page.read_text(encoding="utf-8") for page in (ROOT / "docs/reference/python").glob("*.md"))


@pytest.mark.parametrize("package", ["redrive", "redrive.receiver", "redrive.testing"])
def test_every_exported_name_is_in_the_python_api_reference(package: str) -> None:
    pages = python_reference()
    for name in importlib.import_module(package).__all__:
        assert f"# `{package}.{name}`\n" in pages


def test_the_python_reference_shows_default_values_and_omits_internal_methods_and_old_names() -> None:
    pages = python_reference()
    assert set(re.findall(r" = (?:\d+ \* )?([A-Z_]{3,})\b", pages)) == {"ANYTHING", "UNIQUE"}  # exported sentinels
    assert 'window: timedelta | str = "1d"' in pages
    assert not re.findall(r"`Redrive\.(accept|tell|hurry|examine)`|\bCeiling\(", pages)
    assert "`DESTINATION = 2`" in section("reference/python/operations.md", "`GateKind`")


def test_the_python_reference_links_to_shared_options_and_names_no_internal_module() -> None:
    recover = section("reference/python/verbs.md", "`Redrive.recover`")
    assert "**options: Unpack[RecoveryOptions]" in recover
    assert "(verbs.md#recoveryoptions)" in recover
    assert "`allow_in_doubt: bool`" in section("reference/python/verbs.md", "`RecoveryOptions`")
    assert not re.findall(r"redrive\.(?:domain|ledger|operations|jobs|worker|runtime)\.\w+", python_reference())


def test_the_python_reference_describes_every_method_that_the_manual_names() -> None:
    pages = python_reference()
    services = set(re.findall(r"^## `(app\.[\w.]+)`", pages, re.MULTILINE))
    assert {"app.operations.hangs", "app.batches", "app.results"} <= services
    manual = "".join(page.read_text(encoding="utf-8") for page in (ROOT / "docs").rglob("*.md"))
    for name in set(re.findall(r"\bapp(?:\.[a-z_]+){2,}", manual)):
        if name.rpartition(".")[0] in services:
            assert f"# `{name}`\n" in pages


def test_cli_reference_lists_every_command_and_option() -> None:
    shared = keys("reference/cli.md", "Global options")
    for path, command in COMMANDS.items():
        if not command.hidden:
            flags = {
                flag
                for parameter in command.params
                if not parameter.hidden
                for flag in parameter.opts
                if flag.startswith("-")
            }
            assert flags <= shared | (set() if path == "redrive" else keys("reference/cli.md", path)), path


def test_configuration_reference_lists_every_environment_variable_that_is_not_a_setting() -> None:
    assert keys("reference/configuration.md", "Environment variables") == settings._NON_SETTING_VARIABLES


def test_the_configuration_example_follows_the_documented_precedence(tmp_path: Path) -> None:
    example = section("reference/configuration.md", "Configuration").split("```")[1].removeprefix("toml")
    (tmp_path / "redrive.toml").write_text(example + '[profile.prod.limits.all]\nrate = "600/m"')
    loaded = settings.load(environ={"REDRIVE_PROCESSES": "2"}, cwd=tmp_path, profile="prod")
    assert (loaded.app, loaded.environment, loaded.processes) == ("shop.tasks:app", "production", 2)
    assert loaded.limits == limits.parse_limits({"all": {"rate": "600/m"}})


def test_reference_docs_list_every_error_code_exit_code_and_outcome_category() -> None:
    errors = [RedriveError]
    for error in errors:
        errors += [subclass for subclass in error.__subclasses__() if subclass.__module__.startswith("redrive.")]
    assert {error.code for error in errors} <= keys("reference/errors.md", "Error codes")
    assert {str(error.exit_status) for error in errors} <= keys("reference/cli.md", "Exit codes")
    assert keys("reference/errors.md", "Outcomes") == set(OutcomeKind)
    assert keys("reference/errors.md", "Categories") == set(Category)


@pytest.mark.slow
@pytest.mark.parametrize(("link", "status"), [("../example.py", 0), ("../missing.py", 1), ("index.md#missing", 1)])
@pytest.mark.full_except("../missing.py-1")
def test_docs_site_build_fails_on_a_broken_link(tmp_path: Path, link: str, status: int) -> None:
    shutil.copy(ROOT / "mkdocs.yml", tmp_path)
    (tmp_path / "example.py").write_text("print(1)\n")
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/index.md").write_text(f"# Manual\n\n[A link]({link}) and `code[0](argument)`.\n")
    command = [sys.executable, ROOT / "tools/build_docs.py", tmp_path]
    process = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert process.returncode == status, process.stdout + process.stderr
    assert (tmp_path / "build/docs/site/repository/example.py.html").exists() == (status == 0)
