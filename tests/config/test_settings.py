"""Settings: the layers in their order, every setting in every layer, and errors that name the place."""

import itertools
import re
from collections.abc import Callable
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest
from tests.support.wording import mentions

from redrive.config.limits import format_table
from redrive.config.settings import DEFAULT, NAMES, Settings, default_actor, env_var_name, flag_name, load
from redrive.config.starter import STARTER
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import ConfigError
from redrive.ledger.tables.retention import RetentionRules
from redrive.sweeps.policies.options import OPTIONS as CLEANUP_OPTIONS
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.sender.request import Proxy
from redrive.worker.settings import WorkerSettings

# One value for each layer, as text and as the setting it becomes. All differ from each other and the default.
VALUES: dict[str, list[tuple[str, Any]]] = {
    "ledger": [(f"sqlite:///{c}.db", f"sqlite:///{c}.db") for c in "abcde"],
    "environment": [(c, c) for c in ("prod", "staging", "qa", "dev2", "e")],
    "name": [(c, c) for c in ("billing", "shop", "crm", "app2", "n")],
    "app": [(f"m{c}:app", f"m{c}:app") for c in "abcde"],
    "mechanism": [(f"redis://127.0.0.1/{n}",) * 2 for n in range(5)],
    "slots": [(str(n), n) for n in (1, 2, 3, 4, 5)],
    "webhook_slots": [(str(n), n) for n in (1, 2, 3, 4, 5)],
    "lease": [(f"{n}s", float(n)) for n in (1, 2, 3, 4, 5)],
    "reap": [(f"{n}ms", n / 1000) for n in (100, 200, 300, 400, 500)],
    "poll": [(f"{n}s", float(n)) for n in (1, 2, 3, 4, 6)],
    "drain": [(f"{n}m", n * 60.0) for n in (1, 2, 3, 4, 6)],
    "threads": [(str(n), n) for n in (1, 2, 3, 4, 5)],
    "solo_children": [(str(n), n) for n in (0, 1, 2, 3, 4)],
    "processes": [(str(n), n) for n in (2, 3, 4, 5, 6)],
    "max_payload": [(f"{n}KiB", n * 1024) for n in (1, 2, 3, 4, 5)],
    "allowed_private": [(f"10.{n}.0.0/16,::1/128", (f"10.{n}.0.0/16", "::1/128")) for n in range(5)],
    "allowed_ports": [(f"{n},443", (443, n)) for n in (8001, 8002, 8003, 8004, 8005)],
    "allow_http": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "default_retention": [(f"no_op={n}d", RetentionRules.parse({"no_op": f"{n}d"})) for n in (1, 2, 3, 4, 5)],
    "default_retention_since": [(f"2026-01-0{n}T00:00:00+00:00",) * 2 for n in (1, 2, 3, 4, 5)],
    "retention": [(f"delivered={n}d", RetentionRules.parse({"delivered": f"{n}d"})) for n in (1, 2, 3, 4, 5)],
    "retry_share": [(str(n / 10), n / 10) for n in (1, 2, 3, 4, 5)],
    "app_version": [(f"2026.{n}", f"2026.{n}") for n in (1, 2, 3, 4, 5)],
    "tenant": [(c, c) for c in ("acme", "b", "c", "d", "e")],
    "prefetch": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "check_schemas": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "store_error_message": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "console": [(f"127.0.0.1:{n}", ("127.0.0.1", n)) for n in (1, 2, 3, 4, 5)],
    "probe": [(f"127.0.0.1:{n}", ("127.0.0.1", n)) for n in (1, 2, 3, 4, 5)],
    "portal": [(f"127.0.0.1:{n}", ("127.0.0.1", n)) for n in (1, 2, 3, 4, 5)],
    "portal_url": [(f"/{c}/", f"/{c}") for c in "abcde"],
    "alerts": [(c, c) for c in ("page", "b", "c", "d", "e")],
    "alert_error_message": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "proxy": [(f"http://{c}:3128", Proxy(c, 3128)) for c in "abcde"],
    "proxy_by_name": [("true", True), ("false", False), ("true", True), ("false", False), ("true", True)],
    "log_url": [(f"https://{c}/?q={{delivery_id}}",) * 2 for c in "abcde"],
    "public_url": [(f"HTTPS://Ops.example.com:443/{c}/", f"https://ops.example.com/{c}") for c in "ABcde"],
    "trusted_proxies": [(f"10.{n}.0.0/16,::1", (f"10.{n}.0.0/16", "::1/128")) for n in range(5)],
    "handler": [(f"{c},x.*", (c, "x.*")) for c in "abcde"],
    "exclude_handler": [(f"{c},x.*", (c, "x.*")) for c in "abcde"],
    "max_jobs": [(str(n), n) for n in (1, 2, 3, 4, 5)],
    "max_memory": [(str(n * 2**28), n * 2**28) for n in (1, 2, 3, 4, 5)],
    "pool": [(f"{c},default", (c, "default")) for c in "abcde"],
    "log_format": [(form, form) for form in ("json", "text", "json", "text", "json")],
    "actor": [(f"{c}@host", f"{c}@host") for c in "abcde"],
    "secret_keys": [(f"env:{c},file:/key", (f"env:{c}", "file:/key")) for c in "ABCDE"],
}

VALUES |= {f"endpoint_{name}": VALUES[name] for name in ("allowed_private", "allowed_ports", "allow_http")}
TABLES = {
    "limits",
    "breaker",
    "schedules",
    "services",
    "recovery",
    "cleanup",
    "queues",
    "signature_formats",
    "endpoint_template",
    "portal_options",
}
"""Settings that only a file can say."""


def toml(name: str, text: str, value: Any) -> str:
    if isinstance(value, bool):
        return f"{name} = {str(value).lower()}\n"
    if isinstance(value, tuple) and name not in ("console", "probe", "portal"):
        return f"{name} = {list(value)}\n".replace("'", '"')
    if isinstance(value, int | float) and not text.endswith("s") and not text.endswith("m"):
        return f"{name} = {value}\n"
    return f'{name} = "{text}"\n'


def test_retention_is_read_from_a_file_table_or_a_variable(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text('[retention]\ndelivered = "90d"\nidentity = "forever"\n')
    settings = load(environ={}, cwd=tmp_path)
    assert settings.retention == RetentionRules(delivered="90d", identity=None)
    displayed = {name: value for name, value, _ in settings.items()}["retention"]
    assert RetentionRules.parse(displayed) == settings.retention
    assert load(environ={"REDRIVE_RETENTION": "no_op=7d"}, cwd=tmp_path).retention == RetentionRules(no_op="7d")
    (tmp_path / "redrive.toml").write_text('[retention]\ndelivered = "90d"\nidentity = "1d"\n')
    with pytest.raises(ConfigError, match=r"redrive\.toml: retention: identity .*least 90d"):
        load(environ={}, cwd=tmp_path)


def test_replay_rules_load_from_toml_and_display_as_a_sentence(tmp_path: Path) -> None:
    table = '[recovery]\napprove_over = 10\ngood_for = "1h"\noperator = { deliveries = 50, rate = "2/s" }\n'
    (tmp_path / "redrive.toml").write_text(table)
    settings = load(environ={}, cwd=tmp_path)
    assert mentions(
        {name: value for name, value, _ in settings.items()}["recovery"],
        "10 without",
        "operator 50 at 2/s",
        "approver 100,000 at 100/s",
        "60 min",
    )
    for invalid_line, pattern in (("approve_ower = 1", "did you mean approve_over"), ("proof_for = 3", "causes")):
        (tmp_path / "redrive.toml").write_text(f"[recovery]\n{invalid_line}\n")
        with pytest.raises(ConfigError, match=pattern):
            load(environ={}, cwd=tmp_path)


def test_every_setting_has_a_precedence_test_case() -> None:
    assert {*VALUES, *TABLES} == set(NAMES) == {f.name for f in fields(Settings)} - {"origins"}


@pytest.mark.promise("cli-precedence")
@pytest.mark.parametrize("name", VALUES)
def test_flags_override_env_then_profile_then_config_file_then_pyproject(name: str, tmp_path: Path) -> None:
    """All five layers say something; take the first away, and the next one counts, down to the default."""
    flag, env, profile, toml_value, project = VALUES[name]
    flags: dict[str, Any] = {name: flag[0]}
    environ = {env_var_name(name): env[0]}
    top = toml(name, *toml_value)
    table = f"[profile.prod]\n{toml(name, *profile)}"
    (tmp_path / "pyproject.toml").write_text(f"[tool.redrive]\n{toml(name, *project)}")

    def settings(profile_name: str | None = None) -> Settings:
        return load(flags, environ=environ, cwd=tmp_path, profile=profile_name)

    def check(loaded: Settings, value: Any, origin: str) -> None:
        assert getattr(loaded, name) == value
        assert loaded.origin(name) == origin
        assert loaded.is_set(name) is (origin != DEFAULT)

    (tmp_path / "redrive.toml").write_text(top + table)
    check(settings("prod"), flag[1], f"flag {flag_name(name)}")
    flags.clear()
    check(settings("prod"), env[1], f"env {env_var_name(name)}")
    environ.clear()
    check(settings("prod"), profile[1], "redrive.toml [profile.prod]")
    check(settings(), toml_value[1], "redrive.toml")
    (tmp_path / "redrive.toml").unlink()
    check(settings(), project[1], "pyproject.toml [tool.redrive]")
    (tmp_path / "pyproject.toml").unlink()
    check(settings(), getattr(Settings(), name), DEFAULT)


def test_redrive_toml_overrides_a_pyproject_profile(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text("slots = 1\n")
    (tmp_path / "pyproject.toml").write_text(
        "[tool.redrive]\nslots = 3\n[tool.redrive.profile.p]\nslots = 2\npoll = 1\n"
    )
    settings = load(environ={"REDRIVE_PROFILE": "p"}, cwd=tmp_path)
    assert (settings.slots, settings.poll) == (1, 1.0)
    assert settings.origin("poll") == "pyproject.toml [tool.redrive.profile.p]"


@pytest.mark.promise("cli-precedence")
def test_overriding_one_setting_keeps_the_others_from_lower_priority_sources(tmp_path: Path) -> None:
    """What a layer does not mention is unset there: a flag for one setting resets no other."""
    (tmp_path / "redrive.toml").write_text('slots = 7\nlease = 9.5\n[profile.p]\ntenant = "acme"\n')
    settings = load({"poll": 2.0, "reap": None}, environ={"REDRIVE_THREADS": "4"}, cwd=tmp_path, profile="p")
    assert (settings.slots, settings.lease, settings.tenant, settings.poll, settings.threads, settings.reap) == (
        7,
        9.5,
        "acme",
        2,
        4,
        1,
    )


@pytest.mark.promise("cli-precedence")
@pytest.mark.parametrize("value", [False, 0])
def test_falsy_flag_overrides_the_file(tmp_path: Path, value: object) -> None:
    (tmp_path / "redrive.toml").write_text("allow_http = true\ndrain = 5\n")
    name = "allow_http" if value is False else "drain"
    assert getattr(load({name: value}, environ={}, cwd=tmp_path), name) == value


def test_an_empty_variable_is_unset(tmp_path: Path) -> None:
    settings = load(environ={"REDRIVE_SLOTS": "", "REDRIVE_APP": ""}, cwd=tmp_path)
    assert (settings.slots, settings.app) == (100, None)


def test_config_option_selects_another_file(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text("slots = 1\n")
    (tmp_path / "other.toml").write_text("slots = 2\n")
    assert load(environ={}, cwd=tmp_path, config="other.toml").slots == 2
    assert load(environ={"REDRIVE_CONFIG": "other.toml"}, cwd=tmp_path).origin("slots") == "other.toml"


def test_config_file_in_a_parent_directory_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text("slots = 1\n")
    below = tmp_path / "below"
    below.mkdir()
    assert load(environ={}, cwd=below).slots == 100


# Unknown, renamed, malformed: what, where, and the nearest known name (no setting is silently ignored).


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [
        ("slot", "slots"),
        ("max-payload", "max_payload"),
        ("LEASE", "lease"),
        ("concurrency", "slots"),
        ("visibility_timeout", "lease"),
        ("database_url", "ledger"),
        ("lease_s", "lease"),
        ("max_payload_bytes", "max_payload"),
        ("workers", "processes"),
        ("allowed_port", "allowed_ports"),
    ],
)
def test_unknown_setting_error_names_its_location_and_the_closest_match(
    tmp_path: Path, name: str, suggestion: str
) -> None:
    for file, head, location in (
        ("redrive.toml", "", "redrive.toml: "),
        ("redrive.toml", "[profile.idle]\n", "redrive.toml [profile.idle]: "),
        ("pyproject.toml", "[tool.redrive]\n", "pyproject.toml [tool.redrive]: "),
    ):
        path = tmp_path / file
        path.write_text(f"{head}{name} = 1\n")
        with pytest.raises(ConfigError) as caught:
            load(environ={}, cwd=tmp_path)
        path.unlink()
        assert caught.value.message == f"{location}{name!r} is not a setting"
        assert caught.value.hint == f"did you mean {suggestion}?"
        assert caught.value.exit_status == 2


def test_an_unknown_variable_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        load(environ={"REDRIVE_LEASE_TIMEOUT": "1"}, cwd=tmp_path)
    assert mentions(caught.value.message, "REDRIVE_LEASE_TIMEOUT", "not a setting")
    assert caught.value.hint == "did you mean REDRIVE_LEASE?"
    with pytest.raises(ConfigError, match="REDRIVE_ZZZZ") as caught:
        load(environ={"REDRIVE_ZZZZ": "1"}, cwd=tmp_path)
    assert "ledger, environment, name, app" in (caught.value.hint or "")


def test_variables_that_hold_secrets_are_not_settings(tmp_path: Path) -> None:
    assert load(environ={"REDRIVE_ORDERS_SECRET": "whsec_x", "OTHER": "1"}, cwd=tmp_path) == load(
        environ={}, cwd=tmp_path
    )


@pytest.mark.promise("bad-policy")
@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("slots", "many", "must be a whole number"),
        ("slots", "1.5", "must be a whole number"),
        ("slots", "٣", "must be a whole number"),
        ("slots", "-1", "must be a whole number"),
        ("slots", "0", "1 to 10000"),
        ("slots", "99999", "1 to 10000"),
        ("lease", "0", "0.2 s to 1 h"),
        ("lease", "soon", "not a duration"),
        ("lease", "-1s", "must not be negative"),
        ("lease", "nan", "not a duration"),
        ("processes", "0", "1 to 256"),
        ("processes", "1000", "1 to 256"),
        ("max_payload", "0", "1 byte to 256 MiB"),
        ("max_payload", "1GiB", "256 MiB"),
        ("max_payload", "lots", "must be a size"),
        ("allowed_private", "10.0.0.1/8", "not a CIDR"),
        ("allowed_private", "nonsense", "not a CIDR"),
        ("allowed_ports", "0", "1 to 65535"),
        ("allowed_ports", "https", "must be a whole number"),
        ("allow_http", "maybe", "must be true or false"),
        ("app", "shop", "must be module:attribute"),
        ("app", "../shop:app", "must be module:attribute"),
        ("environment", "a b", "ASCII letters"),
        ("tenant", "a\x1b[31m", "control character"),
        ("ledger", "mysql://u:hunter2@h/d", "unsupported"),
        ("ledger", "postgresql://u:hunter2@h", "database name"),
        ("ledger", "postgresql://u:hunt/hunter2@h/d", "unescaped"),
        ("ledger", "postgresql://u:hunter2/d", "host or port"),
        ("ledger", "postgresql://u:1@hunter2@h/d", "unescaped"),
        ("ledger", "postgresql://u:1/hunter2@h/d", "unescaped"),
        ("ledger", "postgresql://u:%zzhunter2@h/d", "libpq"),
        ("ledger", "postgresql://u:hunter2@h/d?pasword=hunter2", "libpq"),
        ("ledger", "postgresql://u:hunter2@h/d?schema=Redrive", "schema name"),
        ("ledger", "sqlite:///:memory:", ":memory:"),
    ],
)
def test_malformed_value_error_names_its_source_but_not_the_value(
    tmp_path: Path, name: str, value: str, expected: str
) -> None:
    with pytest.raises(ConfigError) as caught:
        load(environ={env_var_name(name): value}, cwd=tmp_path)
    message = str(caught.value)
    assert message.startswith(f"env {env_var_name(name)}: ")
    assert expected in message
    assert "hunter2" not in message + str(caught.value.hint)
    assert caught.value.param == name


def test_invalid_value_is_an_error_even_if_overridden(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text("slots = true\n")
    with pytest.raises(ConfigError, match=r"^redrive\.toml: slots .*whole number$"):
        load({"slots": "5"}, environ={}, cwd=tmp_path)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("slots = ", "redrive.toml is not valid TOML"),
        ("slots = '5'\n", "slots must be a whole number"),
        ("allow_http = 1\n", "allow_http must be true or false"),
        ("allowed_ports = '443'\n", "allowed_ports must be a list"),
        ("allowed_ports = ['443']\n", "allowed_ports must be a whole number"),
        ("[slots]\nx = 1\n", "slots must be a value, not a table"),
        ("profile = 1\n", "profile.prod"),
        ("ledger = 5\n", "ledger must be text"),
    ],
)
def test_invalid_config_file_content_is_an_error(tmp_path: Path, text: str, expected: str) -> None:
    (tmp_path / "redrive.toml").write_text(text)
    with pytest.raises(ConfigError) as caught:
        load(environ={}, cwd=tmp_path)
    assert expected in str(caught.value)


def test_missing_non_utf8_or_malformed_config_file_raises_config_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"no .*file gone\.toml"):
        load(environ={}, cwd=tmp_path, config="gone.toml")
    (tmp_path / "redrive.toml").write_bytes(b"tenant = '\xff'\n")
    with pytest.raises(ConfigError, match="is not UTF-8"):
        load(environ={}, cwd=tmp_path)
    (tmp_path / "redrive.toml").unlink()
    (tmp_path / "pyproject.toml").write_text("[tool]\nredrive = 5\n")
    with pytest.raises(ConfigError, match=r"tool\.redrive must be a table"):
        load(environ={}, cwd=tmp_path)


def test_dangling_symlink_is_an_error_only_for_redrive_toml(tmp_path: Path) -> None:
    (tmp_path / "pyproject.toml").symlink_to("elsewhere/pyproject.toml")
    assert load(environ={}, cwd=tmp_path) == Settings(), "that file is for other programs, too"
    (tmp_path / "redrive.toml").symlink_to("unmounted/settings.toml")
    with pytest.raises(ConfigError, match=r"redrive\.toml is a link"):
        load(environ={}, cwd=tmp_path)


@pytest.mark.promise("files-as-people-save-them")
def test_trailing_carriage_return_in_variables_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "other.toml").write_text("[profile.prod]\nslots = 7\n")
    variables = {
        "ledger": "sqlite:///a.db",
        "tenant": "acme",
        "allow_http": "true",
        "drain": "",
        "config": "other.toml",
    }
    settings = load(
        environ={env_var_name(name): f"{value}\r" for name, value in variables.items()}, cwd=tmp_path, profile="prod"
    )
    assert (settings.ledger, settings.tenant, settings.allow_http) == ("sqlite:///a.db", "acme", True)
    assert (settings.drain, settings.slots) == (Settings().drain, 7)


def test_sqlite_path_with_a_control_character_is_refused(tmp_path: Path) -> None:
    for url in ("sqlite:///redrive.db\r", "sqlite:///redrive.db%0D", "sqlite:///a\tb.db"):
        with pytest.raises(ConfigError, match="control character"):
            load({"ledger": url}, environ={}, cwd=tmp_path)


TABLES_WITH = {
    "limits.all": ["rate", "burst", "concurrency", "weight", "max_waiting", "when_full"],
    "breaker": ["enabled", "share", "volume", "window", "disable_after"],
    "retention": ["delivered"],
    "recovery": [field.name for field in fields(RecoveryRules)],
    "schedules.nightly": ["cron", "timezone", "handler", "payload", "tenant", "catch_up", "overlap", "jitter"],
    "cleanup.notes": list(CLEANUP_OPTIONS),
    "queues.orders": ["kind", "url", "queue", "policy", "timeout", "import", "max_message"],
}
POLICY = {"table": '"note"', "tenant": '"owner"', "age": '"made"', "keep": '"1y"', "holds": "false"}
REQUIRED = {"schedules.nightly": {"cron": '"0 2 * * *"'}, "cleanup.notes": POLICY, "queues.orders": {"kind": '"sqs"'}}


@pytest.mark.parametrize("table", TABLES_WITH)
def test_wrong_value_type_in_a_toml_table_is_reported_with_the_file_name(tmp_path: Path, table: str) -> None:
    for option in TABLES_WITH[table]:
        for value in ("[]", '["x"]', '[["name", "mail"]]', "{ a = [] }", "[{ a = 1 }]", "nan", "2026-12-01", "-1"):
            lines = {**REQUIRED.get(table, {}), option: value}
            text = f"[{table}]\n" + "".join(f"{name} = {option_value}\n" for name, option_value in lines.items())
            (tmp_path / "redrive.toml").write_text(text)
            message = None
            try:
                load(environ={}, cwd=tmp_path)
            except ConfigError as exc:
                message = exc.message
            assert message is None or message.startswith("redrive.toml: "), text


def test_unknown_profile_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="no profiles"):
        load(environ={}, cwd=tmp_path, profile="prod")
    (tmp_path / "redrive.toml").write_text("[profile.production]\nslots = 1\n")
    with pytest.raises(ConfigError, match=": production") as caught:
        load(environ={}, cwd=tmp_path, profile="productoin")
    assert caught.value.hint == "did you mean production?"


# What the settings become.


def test_defaults_match_worker_settings_and_address_policy() -> None:
    settings = load(environ={}, cwd=Path("/"))
    assert settings.worker() == WorkerSettings()
    assert settings.addresses() == AddressPolicy()
    assert settings.actor == default_actor()
    assert "@" in settings.actor


@pytest.mark.promise("worker-claims-free-slots")
def test_threads_default_to_the_number_of_slots(tmp_path: Path) -> None:
    displayed = {name: (value, origin) for name, value, origin in load(environ={}, cwd=tmp_path).items()}
    assert displayed["threads"] == ("slots", DEFAULT)
    assert load({"slots": "9"}, environ={}, cwd=tmp_path).worker()._thread_limit == 9
    (tmp_path / "redrive.toml").write_text("threads = 4\n")
    assert load({"slots": "9"}, environ={}, cwd=tmp_path).worker()._thread_limit == 4
    reset_settings = load({"threads": "slots"}, environ={}, cwd=tmp_path)
    assert (reset_settings.threads, reset_settings.worker()._thread_limit) == (None, 100)
    with pytest.raises(ConfigError, match=r"a whole number.*slots"):
        load({"threads": "many"}, environ={}, cwd=tmp_path)


def test_repeated_flags_and_comma_separated_values_merge_into_one_list() -> None:
    flags: dict[str, Callable[[], Any] | Any] = {"allowed_ports": ["443", "8080,8081"]}
    assert load(flags, environ={}, cwd=Path("/")).allowed_ports == (443, 8080, 8081)


def test_settings_are_immutable(tmp_path: Path) -> None:
    settings = load(environ={}, cwd=tmp_path)
    changed = settings.with_value("ledger", "sqlite:///x.db", "app shop:app")
    assert (changed.ledger, changed.origin("ledger")) == ("sqlite:///x.db", "app shop:app")
    assert (settings.ledger, settings.origin("ledger")) == ("sqlite:///redrive.db", DEFAULT)
    with pytest.raises(TypeError):
        changed.origins["slots"] = "x"  # type: ignore[index]


def test_flag_and_variable_names_are_derived_and_unique() -> None:
    assert [flag_name(n) for n in ("ledger", "max_payload")] == ["--ledger", "--max-payload"]
    assert len({*map(env_var_name, NAMES), *map(flag_name, NAMES)}) == 2 * len(NAMES)
    assert list(itertools.islice((name for name, _, _ in Settings().items()), 2)) == ["ledger", "environment"]


def test_limits_and_breaker_can_only_be_set_in_a_file(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text(
        '[limits.all]\nrate = "500/s"\n[limits.tenant.acme]\nweight = 3\nmax_waiting = 10\nwhen_full = "flag"\n'
        '[limits.handler.mail]\nconcurrency = 5\n[breaker]\nshare = 0.5\nopen_for = "1m"\ndisable_after = "never"\n'
        '[profile.p.limits.all]\nrate = "1/s"\nburst = 1\n'
    )
    settings = load(environ={}, cwd=tmp_path)
    assert settings.limits == {
        Gate(GateKind.ALL): Limit(Rate(500, per_us=1_000_000)),
        Gate(GateKind.TENANT, "acme"): Limit(weight=3, max_waiting=10, when_full=WhenFull.FLAG),
        Gate(GateKind.HANDLER, "mail"): Limit(concurrency=5),
    }
    assert settings.breaker == BreakerRules(share=0.5, open_us=60_000_000, disable_us=None)
    assert settings.worker().breaker == settings.breaker
    assert mentions(format_table(settings.breaker), "50%", "50 attempts", "30 s", "1 min to 10 min", "never", "1 h")
    displayed = {name: value for name, value, _ in settings.items()}
    assert displayed["limits"] == (
        "everything: 500/s, burst 50; tenant acme: weight 3, at most 10 waiting, then flag; "
        "handler mail: at most 5 at once"
    )
    assert load(environ={}, cwd=tmp_path, profile="p").limits == {
        Gate(GateKind.ALL): Limit(Rate(1, per_us=1_000_000), 1)
    }
    with pytest.raises(ConfigError, match=r"REDRIVE_LIMITS: limits .*table.* file"):
        load(environ={"REDRIVE_LIMITS": "all=1/s"}, cwd=tmp_path)


@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ('[limits.tenants.acme]\nrate = "1/s"', "limits.tenants", "did you mean tenant?"),
        ('[limits.tenant.acme]\nrates = "1/s"', "limits.tenant.acme: rates", "did you mean rate?"),
        ('[limits.tenant.acme]\nrate = "fast"', "limits.tenant.acme: not a rate", "5/s"),
        ("[limits.tenant.acme]\nconcurrency = 0", "concurrency must be 1 to", "pause"),
        ("[limits.handler.mail]\nweight = 2", "weight can", "--tenant"),
        ("[limits.all]\nmax_waiting = 2", "queue depth", "--tenant"),
        ("[limits.all]\nburst = 2", "burst requires", "rate"),
        ("[limits]\nall = 2", "limits.all must be a table", "limits.all"),
        ('[limits]\ntenant = {acme = "1/s"}', "table for each name", "limits.tenant.acme"),
        ("[breaker]\nshares = 1", "breaker.shares is not a setting", "did you mean share?"),
        ("[breaker]\nshare = 0", "above 0", None),
        ('[breaker]\nenabled = "no"', "breaker.enabled", None),
    ],
)
def test_invalid_limit_error_names_the_file_and_the_fix(
    tmp_path: Path, text: str, message: str, hint: str | None
) -> None:
    (tmp_path / "redrive.toml").write_text(text)
    with pytest.raises(ConfigError, match=re.escape(message)) as caught:
        load(environ={}, cwd=tmp_path)
    assert "redrive.toml" in caught.value.message
    assert hint is None or hint in (caught.value.hint or "")


@pytest.mark.promise("schedule-settings")
def test_schedules_are_loaded_from_the_config_file(tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text(
        """
        [schedules.report]
        cron = "0 2 * * *"
        timezone = "Europe/Berlin"
        payload = { format = "pdf" }

        [schedules.pulse]
        every = "15m"
        handler = "beat"
        catch_up = "skip"
        """
    )
    settings = load(environ={}, cwd=tmp_path)
    assert settings.schedules is not None
    report, pulse = settings.schedules.values()
    assert (report.handler, str(report.timing), report.payload) == (
        "report",
        "0 2 * * * Europe/Berlin",
        {"format": "pdf"},
    )
    assert (pulse.name, pulse.handler, pulse.catch_up) == ("pulse", "beat", "skip")
    displayed = {name: value for name, value, _ in settings.items()}["schedules"]
    assert displayed == "report: 0 2 * * * Europe/Berlin; pulse: every 15m"


@pytest.mark.promise("schedule-settings")
@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        ('cron = "0 0 30 2 *"', r"schedules\.s: 0 0 30 2 \* is never due"),
        ('cron = "0 25 * * *"', r"schedules\.s: .*hour.*'25'.* 0 .* 23"),
        ('chron = "0 2 * * *"', r"schedules\.s: chron"),
        ('cron = "0 2 * * *"\ntimezone = "Europe/Brelin"', "time zone 'Europe/Brelin'"),
        ('cron = "0 2 * * *"\ntimezone = "../passwd"', "unknown time zone"),
        ('cron = "0 2 * * *"\nevery = "1h"', "either cron or every"),
        ("", "either cron or every"),
        ('every = "1h"\noverlap = "buffer"', "overlap.*buffer_one, skip, allow"),
        ('every = "1h"\npayload = 3', "payload.*object"),
        ('every = "1h"\ntimezone = "Asia/Tokyo"', "timezone.*every"),
        ("cron = 5", "cron must be text"),
    ],
)
def test_invalid_schedule_is_refused_with_its_location(tmp_path: Path, line: str, pattern: str) -> None:
    (tmp_path / "redrive.toml").write_text(f"[schedules.s]\n{line}\n")
    with pytest.raises(ConfigError, match=pattern):
        load(environ={}, cwd=tmp_path)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("public_url", url) for url in ("redrive", "//example.com", "/a/../b", "/a;b", "https://u:p@example.com")),
        *(("trusted_proxies", proxy) for proxy in ("proxy.example.com", "10.0.0.5/8")),
    ],
)
def test_malformed_proxy_settings_are_rejected(name: str, value: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        load({name: value}, environ={}, cwd=tmp_path)
    assert caught.value.param == name


@pytest.mark.parametrize("line", ["slots = 5\n", "[retention]\n"])
def test_repeated_key_or_table_is_named_as_the_fault(tmp_path: Path, line: str) -> None:
    (tmp_path / "redrive.toml").write_text(line * 2)
    with pytest.raises(ConfigError, match="line 2") as caught:
        load(environ={}, cwd=tmp_path)
    assert "already set" in str(caught.value.hint)


def test_production_checklist_can_be_appended_to_the_starter_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DATABASE_URL", "postgresql://localhost/shop")
    checklist = (Path(__file__).parents[2] / "docs/operate/production.md").read_text()
    block = checklist.split("```toml\n")[1].split("```")[0]
    (tmp_path / "redrive.toml").write_text(STARTER.format(since="2027-01-01T00:00:00+00:00") + block)
    settings = load(environ={}, cwd=tmp_path)
    assert (settings.environment, settings.store_error_message) == ("production", True)
