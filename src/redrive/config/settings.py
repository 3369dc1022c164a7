"""Loading and validation of settings, with the origin of each value.

In order of precedence:

1. a command-line option
2. an environment variable: ``REDRIVE_`` plus the upper-case setting name (empty means unset)
3. ``redrive.toml`` in the working directory, or the file given by ``--config`` or ``REDRIVE_CONFIG``
4. ``[tool.redrive]`` in the working directory's ``pyproject.toml``
5. the default

``--profile NAME`` or ``REDRIVE_PROFILE`` selects the table ``[profile.NAME]`` (``[tool.redrive.profile.NAME]`` in
``pyproject.toml``), which overrides the rest of its file. A setting omitted from one source falls through to the next.

Unknown settings are errors. The exceptions are ``REDRIVE_`` variables with ``SECRET`` in the name, which destinations
can reference, and those that Kubernetes sets for a Service whose name starts with ``redrive``. Secrets and the password
in the ledger URL are never displayed.
"""

from __future__ import annotations

import difflib
import getpass
import os
import re
import socket
import tomllib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, NamedTuple, NoReturn

from redrive.bridge.settings import QueueSettings
from redrive.cleanup.policy import RetentionPolicy
from redrive.config.limits import told
from redrive.config.parsers import AS_SLOTS, MIB, OFF, READERS, Expected
from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Gate, Limit
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.schedule import Schedule
from redrive.domain.text import as_utf8
from redrive.domain.values import check_label
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.tables.retention import RetentionRules
from redrive.queues.url import DATABASE, redacted
from redrive.webhooks.guard import AddressPolicy
from redrive.worker.settings import WorkerSettings

FILE: Final = "redrive.toml"
DEFAULT: Final = "default"

_PREFIX: Final = "REDRIVE_"
_ABOUT_CONFIG: Final = frozenset({"REDRIVE_CONFIG", "REDRIVE_PROFILE", "REDRIVE_FAILPOINT", "REDRIVE_TOKEN"})
_OF_KUBERNETES: Final = re.compile(
    r"_(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?)?)$"
)
"""Suffixes of the variables that Kubernetes sets per Service. For ``redrive-...`` they also start with ``REDRIVE_``."""
_TABLES: Final = frozenset({"retention", "limits", "breaker", "schedules", "recovery", "cleanup", "queues"})
_OTHER_NAMES: Final = {
    "allow_private": "allowed_private",
    "application": "app",
    "broker": "mechanism",
    "broker_url": "mechanism",
    "concurrency": "slots",
    "database": "ledger",
    "database_url": "ledger",
    "db": "ledger",
    "drain_timeout": "drain",
    "dsn": "ledger",
    "env": "environment",
    "grace": "drain",
    "lease_timeout": "lease",
    "max_payload_bytes": "max_payload",
    "path_prefix": "public_url",
    "poll_interval": "poll",
    "reap_interval": "reap",
    "root_path": "public_url",
    "url": "ledger",
    "user": "actor",
    "visibility_timeout": "lease",
    "workers": "processes",
    **{f"{name}_s": name for name in ("lease", "reap", "poll", "drain")},
}


def default_actor() -> str:
    """Return this process's ``user@host``, for the audit log."""
    try:
        return check_label(f"{getpass.getuser()}@{socket.gethostname()}", "actor")
    except (InvalidInput, ImportError, KeyError, OSError):  # no such account, or an unprintable name
        return f"uid-{os.getuid()}@localhost"


@dataclass(frozen=True, slots=True)
class Settings:
    """Validated configuration.

    Attributes:
        ledger: URL of the SQLite or PostgreSQL database, or of a redrive API server.
        environment: Environment name, which must match the one stored in the ledger.
        app: Import path of the :class:`~redrive.app.Redrive` application, as ``module:attribute``.
        app_version: Version label of the application.
        slots: Concurrent attempts per worker process. If unset, 100, or 16 when a handler is synchronous.
        lease: Seconds until a lease expires unless its worker extends it.
        reap: Seconds between checks for expired leases and deliveries.
        poll: Maximum seconds between checks for due deliveries.
        drain: Seconds to wait for running attempts on shutdown.
        threads: Threads for synchronous handlers. The value ``slots`` means one per slot.
        solo_children: Maximum number of isolated processes. If unset, 8, or ``slots`` if that is lower.
        processes: Number of worker processes.
        max_payload: Maximum payload size, in bytes.
        allowed_private: Private networks (CIDRs) that SSRF protection allows.
        allowed_ports: Ports that webhook URLs may use.
        allow_http: Allow plain HTTP for destinations that opt in.
        retention: How long to keep finished deliveries: a table, or text such as ``delivered=90d, no_op=7d``.
        retry_share: Share of worker capacity for retries when they compete with first attempts, from 0 to 1.
        limits: Table of rate, concurrency and queue depth limits.
        breaker: Table of circuit breaker settings.
        schedules: Table of recurring jobs.
        recovery: Table of replay limits and approval rules.
        cleanup: Table of cleanup policies for your own database tables.
        queues: Table of queues on RabbitMQ, SQS, Redis streams or BullMQ.
        tenant: Tenant of new work and destinations. If set, it also confines commands' IDs, names and filters.
        actor: Default name that commands record in the audit log.
        check_schemas: Reject events that fail their JSON Schema when they are published.
        console: Host and port on which ``redrive up`` serves the console. The value ``off`` disables it.
        public_url: URL at which a reverse proxy serves ``redrive up``, such as ``https://ops.example.com/redrive``,
            or only its path prefix.
        trusted_proxies: Addresses or networks (CIDRs) of the proxies whose ``X-Forwarded-For`` and
            ``X-Forwarded-Proto`` headers ``redrive up`` accepts. If unset, ``FORWARDED_ALLOW_IPS`` or else 127.0.0.1.
        sign_in_link: Print an admin sign-in link when ``redrive up`` starts. Turn this off if the output is logged.
        log_format: Format of worker logs: ``text`` or ``json``.
        mechanism: How idle workers learn of due deliveries: ``database``, or the URL of a Redis, RabbitMQ or SQS queue.
        handler: Names or patterns, such as ``reports.*``, of the only handlers that a worker runs. If empty, all run.
        exclude_handler: Names or patterns of handlers that a worker does not run.
        origins: The source of each explicitly set value.
    """

    ledger: str = field(default="sqlite:///redrive.db", repr=False)  # a URL may hold a password
    environment: str = "development"
    app: str | None = None
    app_version: str | None = None
    slots: int = 100
    lease: float = 30.0
    reap: float = 1.0
    poll: float = 5.0
    drain: float = 20.0
    threads: int | None = None
    solo_children: int | None = None
    processes: int = 1
    max_payload: int = MIB
    allowed_private: tuple[str, ...] = ()
    allowed_ports: tuple[int, ...] = (443,)
    allow_http: bool = False
    retention: RetentionRules | None = None
    retry_share: float = 0.25
    limits: Mapping[Gate, Limit] | None = field(default=None, hash=False)
    breaker: BreakerRules = field(default_factory=BreakerRules)
    schedules: Mapping[str, Schedule] | None = field(default=None, hash=False)
    recovery: RecoveryRules = field(default_factory=RecoveryRules)
    cleanup: Mapping[str, RetentionPolicy] | None = field(default=None, hash=False)
    queues: Mapping[str, QueueSettings] | None = field(default=None, hash=False)
    tenant: str = "default"
    actor: str = field(default_factory=default_actor)
    check_schemas: bool = False
    console: tuple[str, int] | None = ("127.0.0.1", 8787)
    log_format: str = "text"
    mechanism: str = field(default=DATABASE, repr=False, kw_only=True)
    public_url: str | None = field(default=None, kw_only=True)
    trusted_proxies: tuple[str, ...] | None = field(default=None, kw_only=True)
    sign_in_link: bool = field(default=True, kw_only=True)
    handler: tuple[str, ...] = field(default=(), kw_only=True)
    exclude_handler: tuple[str, ...] = field(default=(), kw_only=True)
    origins: Mapping[str, str] = field(default_factory=dict, compare=False)

    def origin(self, name: str) -> str:
        """Return the source of a setting's value: an option, a variable, a file and table, or ``default``."""
        return self.origins.get(name, DEFAULT)

    def is_set(self, name: str) -> bool:
        """Return whether the setting was set explicitly."""
        return name in self.origins

    def items(self) -> Iterator[tuple[str, Any, str]]:
        """Yield (name, display value, origin) for each setting, in documentation order."""
        for name in NAMES:
            value = getattr(self, name)
            if name == "schedules" and value is not None:
                value = "; ".join(f"{one.name}: {one.timing}" for one in value.values())
            elif name == "cleanup" and value is not None:
                value = "; ".join(f"{one.name}: {one.table}" for one in value.values())
            elif name == "queues" and value is not None:
                value = "; ".join(f"{one.name}: {one.kind}" for one in value.values())
            elif name in _TABLES and value is not None:
                value = told(value)
            if name == "mechanism":
                value = redacted(value)
            if name == "console":
                value = OFF if value is None else ":".join(map(str, value))
            yield name, AS_SLOTS if name == "threads" and value is None else value, self.origin(name)

    def with_value(self, name: str, value: Any, origin: str) -> Settings:
        """Return a copy with one setting changed."""
        changed: dict[str, Any] = {name: value}
        return replace(self, **changed, origins=MappingProxyType({**self.origins, name: origin}))

    def worker(self, base: WorkerSettings | None = None) -> WorkerSettings:
        """Return the application's worker settings (``base``), overridden by explicitly set values."""
        return replace(
            base or WorkerSettings(),
            **{attribute: getattr(self, name) for name, attribute in _WORKER.items() if self.is_set(name)},
        )

    def with_worker(self, own: WorkerSettings, origin: str) -> Settings:
        """Return a copy in which the application's worker settings fill in the values not set explicitly."""
        settings = self
        for name, attribute in _WORKER.items():
            value = getattr(own, attribute)
            if not self.is_set(name) and value != getattr(self, name):
                settings = settings.with_value(name, value, origin)
        return settings

    def addresses(self, base: AddressPolicy | None = None) -> AddressPolicy:
        """Return the application's SSRF policy (``base``), overridden by explicitly set values."""
        mine = AddressPolicy.build(self.allowed_private, self.allowed_ports, self.allow_http)
        if base is None:
            return mine
        return AddressPolicy(
            mine.allowed_private if self.is_set("allowed_private") else base.allowed_private,
            mine.allowed_ports if self.is_set("allowed_ports") else base.allowed_ports,
            mine.allow_http if self.is_set("allow_http") else base.allow_http,
        )


NAMES: Final = tuple(f.name for f in fields(Settings) if f.name != "origins")
"""The names of all settings."""

_WORKER: Final = {
    "slots": "slots",
    "lease": "lease_s",
    "reap": "reap_s",
    "poll": "poll_s",
    "drain": "drain_s",
    "threads": "threads",
    "solo_children": "solo_children",
    "handler": "handlers",
    "exclude_handler": "exclude_handlers",
    "retry_share": "retry_share",
    "breaker": "breaker",
    "app_version": "app_version",
}


class _Layer(NamedTuple):
    """One source of settings. ``where`` describes a setting's origin; ``text`` means that values need parsing."""

    values: Mapping[str, Any]
    where: Callable[[str], str]
    text: bool


def load(
    flags: Mapping[str, Any] | None = None,
    *,
    environ: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    config: str | None = None,
    profile: str | None = None,
) -> Settings:
    """Load settings from all sources. Entries of ``flags`` that are None are ignored.

    Raises :class:`ConfigError` for an unknown, renamed or malformed setting, an unreadable file or a missing profile.
    The message gives the location but never the value.
    """
    env = os.environ if environ is None else environ
    here = cwd or Path.cwd()
    chosen = config or _variable(env, "REDRIVE_CONFIG") or None
    name = profile or _variable(env, "REDRIVE_PROFILE") or None
    layers = [
        _Layer({k: v for k, v in (flags or {}).items() if v is not None}, lambda n: f"flag {flag_of(n)}", True),
        _environment(env),
        *_files(here, chosen, name),
    ]
    values: dict[str, Any] = {}
    origins: dict[str, str] = {}
    for layer in layers:
        for key, raw in layer.values.items():
            # Validate every layer, so that an override cannot hide a mistake.
            value = _read(key, raw, layer)
            if key not in values:
                values[key] = value
                origins[key] = layer.where(key)
    return Settings(**values, origins=MappingProxyType(origins))


def flag_of(name: str) -> str:
    """Return a setting's command-line option."""
    return "--" + name.replace("_", "-")


def env_of(name: str) -> str:
    """Return a setting's environment variable name."""
    return _PREFIX + name.upper()


# --- layers -----------------------------------------------------------------------------------------


def _environment(env: Mapping[str, str]) -> _Layer:
    values = {}
    for variable in sorted(env):
        if not variable.startswith(_PREFIX) or variable in _ABOUT_CONFIG or "SECRET" in variable:
            continue
        name = variable[len(_PREFIX) :].lower()
        if name not in NAMES:
            if _OF_KUBERNETES.search(variable):
                continue
            _unknown(f"environment variable {variable}", name, env_of)
        if value := _variable(env, variable):
            values[name] = value
    return _Layer(values, lambda name: f"env {env_of(name)}", True)


def _variable(env: Mapping[str, str], name: str) -> str:
    """Read a variable, stripping the trailing carriage return that a Windows env file leaves."""
    return env.get(name, "").rstrip()


def _files(here: Path, chosen: str | None, profile: str | None) -> list[_Layer]:
    own = here / FILE if chosen is None else here / chosen
    sources: list[tuple[str, str, Mapping[str, Any]]] = []
    if chosen is not None or os.path.lexists(own):  # report a broken symlink instead of ignoring it
        sources.append((chosen or FILE, "", _toml(own, chosen or FILE)))
    project = here / "pyproject.toml"
    if project.exists():
        tool = _toml(project, "pyproject.toml").get("tool", {})
        mine = tool.get("redrive", {}) if isinstance(tool, dict) else {}
        if not isinstance(mine, dict):
            raise ConfigError("pyproject.toml: tool.redrive must be a table", param="tool.redrive")
        sources.append(("pyproject.toml", "tool.redrive", mine))
    layers: list[_Layer] = []
    known: set[str] = set()
    found = False
    for shown, table, data in sources:
        profiles = data.get("profile", {})
        if not isinstance(profiles, dict) or not all(isinstance(value, dict) for value in profiles.values()):
            raise ConfigError(f"{shown}: profile must contain tables, for example [profile.prod]", param="profile")
        known.update(profiles)
        for each, values in profiles.items():
            layer = _file_layer(shown, ".".join(filter(None, (table, "profile", each))), values)
            if each == profile:
                layers.append(layer)
                found = True
        layers.append(_file_layer(shown, table, {k: v for k, v in data.items() if k != "profile"}))
    if profile is not None and not found:
        have = f"available profiles: {', '.join(sorted(known))}" if known else "no profiles are defined"
        near = difflib.get_close_matches(profile, sorted(known), 1)
        raise ConfigError(
            f"no profile {profile!r}; {have}",
            param="profile",
            hint=f"did you mean {near[0]}?" if near else f"add a table [profile.{profile}] to {FILE}",
        )
    return layers


def _file_layer(shown: str, table: str, values: Mapping[str, Any]) -> _Layer:
    where = f"{shown} [{table}]" if table else shown
    for name, value in values.items():
        if name not in NAMES:
            _unknown(f"{where}: {name!r}", name, str)
        if isinstance(value, dict) and name not in _TABLES:
            raise ConfigError(f"{where}: {name} must be a value, not a table", param=name)
    return _Layer(values, lambda name: where, False)


def _toml(path: Path, shown: str) -> dict[str, Any]:
    try:
        return tomllib.loads(as_utf8(path.read_bytes()).decode())
    except tomllib.TOMLDecodeError as exc:
        raise ConfigError(f"{shown} is not valid TOML: {exc}", param="config") from None
    except UnicodeDecodeError:
        raise ConfigError(f"{shown} is not UTF-8", param="config", hint="save it again as UTF-8") from None
    except FileNotFoundError:
        if path.is_symlink():
            raise ConfigError(f"{shown} is a link to a file that does not exist", param="config") from None
        raise ConfigError(f"there is no configuration file {shown}", param="config") from None
    except OSError as exc:
        raise ConfigError(f"{shown} cannot be read: {exc.strerror}", param="config") from None


def _unknown(what: str, name: str, spell: Callable[[str], str]) -> NoReturn:
    plain = name.lower().replace("-", "_")
    near = [plain] if plain in NAMES else difflib.get_close_matches(plain, [*NAMES, *_OTHER_NAMES], 1, 0.6)
    if near:
        meant = _OTHER_NAMES.get(near[0], near[0])
        raise ConfigError(f"{what} is not a setting", param=plain, hint=f"did you mean {spell(meant)}?")
    known = ", ".join(NAMES)
    hint = f"the settings are: {known}"
    if spell is env_of:
        hint += ". A variable that holds a secret may have any name with SECRET in it"
    raise ConfigError(f"{what} is not a setting", param=plain, hint=hint)


# --- values -----------------------------------------------------------------------------------------


def _read(name: str, raw: Any, layer: _Layer) -> Any:
    where = layer.where(name)
    try:
        return READERS[name](raw, layer.text)
    except Expected as exc:
        raise ConfigError(f"{where}: {name} must be {exc}", param=name) from None
    except InvalidInput as exc:
        raise ConfigError(f"{where}: {exc.message}", param=name, hint=exc.hint) from None
