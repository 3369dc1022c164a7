"""Each setting is declared once, and its parser, option and reference entry agree with the declaration."""

import inspect
import re
import tomllib
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.commands import COMMANDS
from tests.support.pages import ROOT, keys, section

from redrive.brokers import settings as queues
from redrive.config.limits import BREAKER_OPTIONS, LIMIT_OPTIONS
from redrive.config.portal import OPTIONS as PORTAL_OPTIONS
from redrive.config.settings import DECLARATIONS, READERS, Settings, flag_name, load
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Limit
from redrive.domain.options import options_of
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import ConfigError
from redrive.jobs.schedules import definition as schedules
from redrive.ledger.tables.retention import RetentionRules
from redrive.sweeps.policies import options as cleanup
from redrive.webhooks import service_options
from redrive.webhooks.endpoint_template import EndpointTemplate
from redrive.webhooks.signature_formats import SignatureFormat
from redrive.worker.settings import WorkerSettings

SOURCES = {path.relative_to(ROOT / "src/redrive").as_posix(): path for path in (ROOT / "src/redrive").rglob("*.py")}
SECTIONS = {
    "Settings": {name: setting.option for name, setting in DECLARATIONS.items()},
    "retention": options_of(RetentionRules),
    "limits": LIMIT_OPTIONS,
    "breaker": BREAKER_OPTIONS,
    "endpoint_template": options_of(EndpointTemplate),
    "signature_formats": options_of(SignatureFormat),
    "portal_options": PORTAL_OPTIONS,
    "schedules": schedules.OPTIONS,
    "services": service_options.OPTIONS,
    "recovery": options_of(RecoveryRules),
    "queues": queues.OPTIONS,
    "cleanup": cleanup.OPTIONS,
}
SMALLEST_TABLES = {
    "retention": "[retention]",
    "limits": "[limits.tenant.a]",
    "breaker": "[breaker]",
    "endpoint_template": "[endpoint_template]",
    "signature_formats": '[signature_formats.a]\nheader = "X-Signature"',
    "schedules": "[schedules.a]\nevery = 60",
    "portal_options": "[portal_options]",
    "services": '[services.a]\nurl = "https://a.example"\nsecret = "env:SECRET"\njob_types = ["jobs.**"]',
    "recovery": "[recovery]",
    "queues": '[queues.a]\nkind = "redis-stream"\nurl = "redis://localhost"',
    "cleanup": '[cleanup.a]\ntable = "t"\ntenant = false\nage = "at"\nkeep = "9d"\nholds = false',
}


def documented_defaults(heading: str) -> dict[str, str]:
    return dict(
        re.findall(r"^\| `(\w+)` \| `([^`]+)` \|", section("reference/configuration.md", heading), re.MULTILINE)
    )


def load_file(directory: Path, content: bytes) -> Settings:
    (directory / "redrive.toml").write_bytes(content)
    return load(environ={}, cwd=directory)


def test_every_settings_field_has_an_entry_in_the_option_declarations() -> None:
    assert {field.name for field in fields(Settings)} == {*DECLARATIONS, "origins"}


def test_every_toml_section_and_queue_option_has_an_entry_in_the_option_declarations() -> None:
    tables = {name for name, setting in DECLARATIONS.items() if setting.type.is_table}
    assert DECLARATIONS["default_retention"].type is DECLARATIONS["retention"].type
    assert tables - {"default_retention"} == SECTIONS.keys() - {"Settings"}
    assert queues._COMMON_OPTIONS.union(*(kind.options for kind in queues.KINDS.values())) == queues.OPTIONS.keys()


@pytest.mark.parametrize("heading", SECTIONS)
def test_every_option_has_a_reference_entry_with_its_description(heading: str) -> None:
    assert keys("reference/configuration.md", heading) == SECTIONS[heading].keys()
    reference = section("reference/configuration.md", heading)
    for key, option in SECTIONS[heading].items():
        assert option.description, key
        assert option.description.replace("``", "`") in reference, key


@pytest.mark.parametrize(
    ("heading", "model"),
    [
        ("Settings", Settings),
        ("retention", RetentionRules),
        ("limits", Limit),
        ("breaker", BreakerRules),
        ("recovery", RecoveryRules),
        ("queues", queues.QueueSettings),
    ],
)
def test_config_class_docstrings_do_not_duplicate_option_descriptions(heading: str, model: Any) -> None:
    described = set(re.findall(r"^ +(\w+): ", inspect.getdoc(model) or "", re.MULTILINE))
    assert not described & {option.attribute or key for key, option in SECTIONS[heading].items()}


def test_command_line_help_comes_from_the_declarations() -> None:
    options = {parameter.opts[0]: parameter.help for parameter in COMMANDS["redrive config"].params}
    for name, setting in DECLARATIONS.items():
        if setting.type.metavar is not None:
            assert options[flag_name(name)].replace("; repeatable", "") == setting.option.help()
    assert options["--lease"].endswith("(default: 30s)")
    limit_options = {parameter.name: parameter.help for parameter in COMMANDS["redrive limit set"].params}
    for name, option in LIMIT_OPTIONS.items():
        assert limit_options[name].startswith(option.help().partition(" (default")[0].replace('"*"', "*")), name


def test_defaults_match_those_of_a_worker_built_in_python() -> None:
    assert Settings().with_worker(WorkerSettings(), "application").origins == {}


def test_documented_defaults_match_the_settings() -> None:
    defaults = documented_defaults("Settings")
    assert {"lease", "console", "max_payload"} <= defaults.keys()
    for name, text in defaults.items():
        assert READERS[name](tomllib.loads(f"value = {text}")["value"], False) == getattr(Settings(), name), name


@pytest.mark.parametrize(("name", "smallest"), SMALLEST_TABLES.items())
def test_documented_defaults_of_each_toml_section_match_the_parsed_defaults(
    tmp_path: Path, name: str, smallest: str
) -> None:
    other_kinds = queues.OPTIONS.keys() - queues._COMMON_OPTIONS - queues.KINDS["redis-stream"].options
    skipped = other_kinds if name == "queues" else set()
    lines = [f"{key} = {value}" for key, value in documented_defaults(name).items() if key not in skipped]
    assert lines
    documented = getattr(load_file(tmp_path, "\n".join([smallest, *lines]).encode()), name)
    actual = getattr(load_file(tmp_path, smallest.encode()), name)
    if name == "schedules":  # Timings compare by identity.
        documented["a"] = replace(documented["a"], timing=actual["a"].timing)
    assert documented == actual


@pytest.mark.parametrize(("name", "smallest"), SMALLEST_TABLES.items())
def test_misspelled_key_in_any_toml_section_gets_a_suggestion(tmp_path: Path, name: str, smallest: str) -> None:
    key = {"queues": "reclaim", "signature_formats": "algorithm"}.get(name) or list(SECTIONS[name])[-1]
    with pytest.raises(ConfigError) as caught:
        load_file(tmp_path, f"{smallest}\n{key[:-1]} = 1".encode())
    assert (caught.value.param, caught.value.hint) == (name, f"did you mean {key}?")


@pytest.mark.parametrize(
    ("content", "detail"),
    [
        (b"slots = 5\nlease = 30s", "line 2"),
        (b"slots = 5\n# caf\xe9", "line 2"),
        (b"slots = " + b"[" * 5000, "line 1"),
        (b"slots = " + b"9" * 5000, "not valid TOML"),
    ],
    ids=["syntax", "latin-1", "deep nesting", "huge integer"],
)
def test_a_malformed_file_is_a_configuration_error(tmp_path: Path, content: bytes, detail: str) -> None:
    with pytest.raises(ConfigError, match=detail) as caught:
        load_file(tmp_path, content)
    assert caught.value.param == "config"
    assert caught.value.hint


@pytest.mark.parametrize("line", [b'slots = "20"', b'allow_http = "true"', b'breaker.share = "0.5"'])
def test_error_for_a_quoted_number_or_boolean_says_to_remove_the_quotes(tmp_path: Path, line: bytes) -> None:
    with pytest.raises(ConfigError, match="without quotes"):
        load_file(tmp_path, line)


@pytest.mark.parametrize(("library", "module"), [("tomllib", "domain/toml.py"), ("difflib", "domain/spelling.py")])
def test_toml_parsing_and_name_suggestions_each_live_in_one_module(library: str, module: str) -> None:
    users = {name for name, path in SOURCES.items() if library in path.read_text(encoding="utf-8")}
    assert users == {module}


@pytest.mark.parametrize("folder", ["sweeps", "brokers"])
def test_sweep_and_queue_docs_do_not_duplicate_the_configuration_reference_tables(folder: str) -> None:
    for page in (ROOT / "docs" / folder).glob("*.md"):
        assert "| Option |" not in page.read_text(encoding="utf-8"), page
