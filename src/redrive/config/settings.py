"""Loading and validation of settings, with the origin of each value.

The command and every ``Redrive`` object load them here. In order of precedence:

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

# ruff: noqa: RUF009 - setting() declares a field, as dataclasses.field() does

import contextlib
import os
import re
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass, field, fields, replace
from functools import reduce
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn
lazy import getpass

import redrive.config.parsers as types
from redrive.config.parsers import MIB, InvalidSetting, Setting, setting
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, Limit
from redrive.domain.options import errors_at
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.spelling import closest_name, did_you_mean
from redrive.domain.text import decode_text
from redrive.domain.values import DEFAULT_APPLICATION, check_label
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.tables.retention import RetentionRules
from redrive.process.unix import IS_UNIX
from redrive.worker.queues.url import DATABASE
from redrive.worker.settings import MAX_DRAIN_S, DefaultDrain, WorkerSettings
lazy from redrive.brokers.settings import parse_queues
lazy from redrive.config import limits as limit_tables
lazy from redrive.domain import toml
lazy from redrive.domain.services import DEFAULT_TIMEOUT_S
lazy from redrive.jobs.schedules.definition import parse_schedules
lazy from redrive.sweeps.policies.options import parse_policies
lazy from redrive.webhooks import guard, secrets
lazy from redrive.webhooks.service_options import parse_services
lazy from redrive.webhooks.signature_formats import parse_formats

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.brokers.settings import QueueSettings
    from redrive.config.alert_target import AlertTarget
    from redrive.domain.schedule import Schedule
    from redrive.sweeps.policies.policy import RetentionPolicy
    from redrive.webhooks.endpoint_template import EndpointTemplate
    from redrive.webhooks.proxy_setting import ProxySetting
    from redrive.webhooks.service_options import ServiceDeclaration
    from redrive.webhooks.signature_formats import SignatureFormat

FILE: Final = "redrive.toml"
DEFAULT: Final = "default"
MAX_FILE_BYTES: Final = 4 * MIB
"""Enough for a table of limits for each of 50,000 tenants."""
ADDRESS_SETTINGS: Final = ("allowed_private", "allowed_ports", "allow_http")
ENDPOINT_ADDRESS_SETTINGS: Final = ("endpoint_allowed_private", "endpoint_allowed_ports", "endpoint_allow_http")

_PREFIX: Final = "REDRIVE_"
_NON_SETTING_VARIABLES: Final = frozenset({"REDRIVE_CONFIG", "REDRIVE_PROFILE", "REDRIVE_FAILPOINT", "REDRIVE_TOKEN"})
_KUBERNETES_VARIABLE: Final = re.compile(
    r"_(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?)?)$"
)
"""Suffixes of the variables that Kubernetes sets per Service. For ``redrive-...`` they also start with ``REDRIVE_``."""
_SYNONYMS: Final = {
    "allow_private": "allowed_private",
    "app_name": "name",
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
    except InvalidInput, ImportError, KeyError, OSError:  # no such account, or an unprintable name
        return f"uid-{os.getuid()}@localhost" if IS_UNIX else "unknown@localhost"


def _parse_template(table: Mapping[str, Any]) -> EndpointTemplate:
    from redrive.webhooks.endpoint_template import EndpointTemplate

    return EndpointTemplate.parse(table)


@dataclass(frozen=True, slots=True)
class Settings:
    """Validated configuration. Each field declares one setting, and ``origins`` has the source of each that was set.

    The parser, environment variable, command-line option and reference entry of a setting all come from its field.
    """

    ledger: str = setting(
        "sqlite:///redrive.db",
        types.LEDGER_URL,
        "Ledger database or API server: ``sqlite:///PATH``, ``postgresql://user@host/db`` or ``https://host``.",
        secret=True,
    )
    environment: str = setting("development", types.SLUG, "Environment that the ledger must belong to.")
    name: str = setting(
        DEFAULT_APPLICATION,
        types.SLUG,
        "Application's name. Applications that share a ledger each need their own.",
    )
    app: str | None = setting(
        None, types.IMPORT_PATH, "Import path of your ``Redrive`` object, such as ``shop.tasks:app``."
    )
    app_version: str | None = setting(
        None, types.VERSION, "Version of your application, shown in the worker list.", worker="app_version"
    )
    slots: int = setting(
        100,
        types.COUNT,
        "Maximum concurrent attempts per worker process.",
        default_text="100, or 16 with synchronous handlers; fewer with a small connection pool",
        worker="slots",
    )
    lease: float = setting(
        30.0, types.DURATION, "Time without a heartbeat before an attempt is considered lost.", worker="lease_s"
    )
    reap: float = setting(
        1.0, types.DURATION, "Interval between checks for expired leases and deliveries.", worker="reap_s"
    )
    poll: float = setting(5.0, types.DURATION, "Maximum interval between checks for due deliveries.", worker="poll_s")
    drain: float = setting(
        20.0, types.DURATION, "Time that running attempts get to finish at shutdown.", worker="drain_s"
    )
    threads: int | None = setting(
        None, types.THREADS, "Threads for synchronous handlers, or ``slots`` for one per slot.", worker="threads"
    )
    solo_children: int | None = setting(
        None,
        types.COUNT,
        "Maximum isolated processes for jobs suspected of crashing a worker. 0 disables isolation.",
        default_text="8, or one per slot if fewer",
        worker="solo_children",
    )
    processes: int = setting(1, types.PROCESSES, "Number of worker processes.")
    max_payload: int = setting(MIB, types.SIZE, "Maximum payload size.", default_text='``"1MiB"``')
    allowed_private: tuple[str, ...] = setting((), types.NETWORKS, "Private networks to exempt from SSRF protection.")
    allowed_ports: tuple[int, ...] = setting((443,), types.PORTS, "Ports that webhooks may connect to.")
    allow_http: bool = setting(False, types.BOOLEAN, "Let destinations opt in to plain HTTP.")
    retention: RetentionRules | None = setting(
        None,
        types.RETENTION,
        "How long to keep finished deliveries, such as ``delivered=90d,no_op=7d``.",
        default_text="the periods that ``redrive init`` chose, or else forever",
    )
    retry_share: float = setting(
        0.25,
        types.SHARE,
        "Maximum fraction of started attempts that may be retries while first attempts are waiting.",
        worker="retry_share",
    )
    limits: Mapping[Gate, Limit] | None = setting(
        None, types.table(lambda table: limit_tables.parse_limits(table)), "Rate, concurrency and queue depth limits."
    )
    breaker: BreakerRules = setting(
        BreakerRules,
        types.table(lambda table: limit_tables.parse_breaker(table)),
        "Circuit breaker settings.",
        worker="breaker",
    )
    schedules: Mapping[str, Schedule] | None = setting(
        None, types.table(lambda table: parse_schedules(table), "timing"), "Recurring jobs and events."
    )
    recovery: RecoveryRules = setting(
        RecoveryRules, types.table(RecoveryRules.parse), "Replay limits and approval rules."
    )
    cleanup: Mapping[str, RetentionPolicy] | None = setting(
        None,
        types.table(lambda table: parse_policies(table), "table"),
        "Cleanup policies for your own database tables.",
    )
    queues: Mapping[str, QueueSettings] | None = setting(
        None,
        types.table(lambda table: parse_queues(table), "kind"),
        "Queues on RabbitMQ, SQS, Redis streams or BullMQ.",
    )
    tenant: str = setting(
        "default",
        types.LABEL,
        "Tenant to act for. It owns new work and destinations, and commands find only its IDs and names.",
        default_text="the tenant named default, or the owner of an ID",
    )
    actor: str = setting(default_actor, types.LABEL, "Name to record in the audit log.", default_text="user@host")
    check_schemas: bool = setting(False, types.BOOLEAN, "Validate payloads against their JSON Schema when publishing.")
    console: tuple[str, int] | None = setting(
        ("127.0.0.1", 8787),
        types.ADDRESS,
        "``HOST:PORT`` at which ``redrive up`` serves the console and API, or ``off``.",
    )
    log_format: str = setting("text", types.LOG_FORMAT, "Format of worker logs: ``text`` or ``json``.")
    origins: Mapping[str, str] = field(default_factory=dict, compare=False)
    _: KW_ONLY
    mechanism: str = setting(
        DATABASE,
        types.MECHANISM,
        "URL of the Redis, RabbitMQ or SQS queue that wakes workers, or ``database``, which needs no broker.",
        secret=True,
    )
    public_url: str | None = setting(
        None,
        types.PUBLIC_URL,
        "URL or path prefix at which users reach the console and API, such as ``/redrive``. Alerts link to a full URL.",
    )
    trusted_proxies: tuple[str, ...] | None = setting(
        None,
        types.PROXIES,
        "Proxy addresses or networks whose ``X-Forwarded-For`` and ``X-Forwarded-Proto`` headers are accepted.",
        default_text="``FORWARDED_ALLOW_IPS``, or else 127.0.0.1",
    )
    handler: tuple[str, ...] = setting(
        (),
        types.HANDLERS,
        "Run only these handlers: names, or patterns such as ``reports.*``.",
        default_text="all",
        worker="handlers",
    )
    exclude_handler: tuple[str, ...] = setting(
        (), types.HANDLERS, "Do not run these handlers: names or patterns.", worker="exclude_handlers"
    )
    max_jobs: int | None = setting(
        None,
        types.COUNT,
        "Replace a worker process or isolated child after it has finished this many jobs.",
        default_text="no limit",
        worker="max_jobs",
    )
    max_memory: int | None = setting(
        None,
        types.MEMORY,
        "Replace a worker process or isolated child whose resident memory exceeds this size, such as ``512MiB``.",
        default_text="no limit",
        worker="max_memory",
    )
    webhook_slots: int | None = setting(
        None,
        types.COUNT,
        "Maximum concurrent webhooks per worker process, in addition to ``slots``. With 0, webhooks share ``slots``.",
        default_text="2000, or 0 if slots is set",
        worker="webhook_slots",
    )
    prefetch: bool = setting(
        False,
        types.BOOLEAN,
        "Lease short jobs just before a slot is free. If the worker is killed, each prefetched job loses an attempt.",
        worker="prefetch",
    )
    default_retention: RetentionRules | None = setting(
        None,
        types.RETENTION,
        "Retention periods to use if neither ``retention`` nor the application sets any. Written by ``redrive init``.",
    )
    default_retention_since: str | None = setting(
        None, types.TIME, "Apply ``default_retention`` only to ledgers whose history began at this time or later."
    )
    secret_keys: tuple[str, ...] | None = setting(
        None,
        types.SECRET_REFERENCES,
        "References to the keys of stored secrets, such as ``env:REDRIVE_SECRET_KEY``. The first key encrypts.",
    )
    signature_formats: Mapping[str, SignatureFormat] | None = setting(
        None, types.table(lambda table: parse_formats(table), "header"), "Named HMAC schemes for signing webhooks."
    )
    endpoint_template: EndpointTemplate | None = setting(
        None, types.table(_parse_template), "Settings, quotas and event catalog of customers' endpoints."
    )
    pool: tuple[str, ...] = setting(
        (),
        types.POOLS,
        "Run only these pools. ``default`` has webhooks and jobs without a pool.",
        default_text="all",
        worker="pools",
    )
    probe: tuple[str, int] | None = setting(
        None,
        types.ADDRESS,
        "``HOST:PORT`` at which a worker serves its liveness and readiness probes, ``/live`` and ``/ready``.",
        default_text="off",
    )
    alerts: AlertTarget | None = setting(
        None,
        types.ALERT_TARGET,
        "Where workers report incidents: a handler's name, a webhook or Slack URL, or ``env:NAME`` with the URL.",
        default_text="no alerts",
        secret=True,
    )
    alert_error_message: bool = setting(
        False,
        types.BOOLEAN,
        "Add an example's stored exception message to alerts about failures, and so send it to their receiver.",
    )
    store_error_message: bool = setting(
        False,
        types.BOOLEAN,
        "Store redacted exception messages, which viewers can read. A handler or ``task_defaults`` overrides this.",
    )
    portal: tuple[str, int] | None = setting(
        None,
        types.ADDRESS,
        "``HOST:PORT`` at which ``redrive up`` serves the customer portal, without the console and API.",
        default_text="off",
    )
    portal_url: str | None = setting(
        None, types.PUBLIC_URL, "URL or path prefix at which a reverse proxy serves the customer portal."
    )
    portal_options: Mapping[str, Any] | None = setting(
        None,
        types.PORTAL_OPTIONS,
        "Name, logo, colour and links of the portal that ``redrive up`` serves.",
    )
    endpoint_allowed_private: tuple[str, ...] = setting(
        (),
        types.NETWORKS,
        "Private networks that customers' endpoints may reach.",
        default_text="none",
    )
    endpoint_allowed_ports: tuple[int, ...] = setting(
        (443,),
        types.PORTS,
        "Ports that customers' endpoints may use.",
    )
    endpoint_allow_http: bool = setting(
        False,
        types.BOOLEAN,
        "Let customers' endpoints use plain HTTP.",
    )
    services: Mapping[str, ServiceDeclaration] | None = setting(
        None,
        types.table(lambda table: parse_services(table), "summary"),
        "Your own services, which run jobs as HTTP requests.",
    )
    proxy: ProxySetting | None = setting(
        None,
        types.EGRESS_PROXY,
        "HTTP CONNECT proxy for webhooks and alerts: a URL, which may have credentials, or ``env:NAME`` with the URL.",
        secret=True,
    )
    proxy_by_name: bool = setting(
        False,
        types.BOOLEAN,
        "Send proxies the host's name instead of its checked address. They must then block private addresses.",
    )
    log_url: str | None = setting(
        None,
        types.LOG_URL,
        "URL template that links attempts in the console to your logs, such as ``https://logs.example/?q={delivery_id}``.",
    )

    def origin(self, name: str) -> str:
        """Return the source of a setting's value: an option, a variable, a file and table, or ``default``."""
        return self.origins.get(name, DEFAULT)

    def is_set(self, name: str) -> bool:
        """Return whether the setting was set explicitly."""
        return name in self.origins

    def is_flag(self, name: str) -> bool:
        """Return whether the setting comes from a command-line option."""
        return self.origin(name).startswith("flag ")

    def is_reference(self, name: str) -> bool:
        """Return whether the setting is a URL whose reference, such as ``env:DATABASE_URL``, is still unresolved."""
        return name in ("ledger", "mechanism") and types.is_reference(getattr(self, name))

    def only(self, names: Iterable[str]) -> Settings:
        """Return a copy in which only the named settings are set."""
        origins = {name: self.origins[name] for name in names}
        return Settings(**{name: getattr(self, name) for name in origins}, origins=frozendict(origins))

    def items(self) -> Iterator[tuple[str, Any, str]]:
        """Yield (name, display value, origin) for each setting, in documentation order."""
        for name, declared in DECLARATIONS.items():
            yield name, declared.type.display(getattr(self, name)), self.origin(name)

    def with_value(self, name: str, value: Any, origin: str) -> Settings:
        """Return a copy with one setting changed."""
        changes: dict[str, Any] = {name: value}
        return replace(self, **changes, origins=frozendict({**self.origins, name: origin}))

    def worker(self) -> WorkerSettings:
        """Return the worker settings of a project without an application."""
        values = {attribute: getattr(self, name) for name, attribute in _WORKER_ATTRIBUTES.items() if self.is_set(name)}
        if self.services:
            longest_s = max(service.longest_timeout_s for service in self.services.values())
            if longest_s > DEFAULT_TIMEOUT_S:  # so that a deploy does not repeat long jobs
                values.setdefault("drain_s", DefaultDrain(min(longest_s, MAX_DRAIN_S)))
        return WorkerSettings(**values)

    def with_worker(self, own: WorkerSettings, origin: str) -> Settings:
        """Return a copy in which the application's worker settings fill in the values not set explicitly."""
        settings = self
        for name, attribute in _WORKER_ATTRIBUTES.items():
            value = getattr(own, attribute)
            if not self.is_set(name) and value != getattr(self, name):
                settings = settings.with_value(name, value, origin)
        return settings

    def addresses(self) -> guard.AddressPolicy:
        """Return the SSRF policy of your own destinations."""
        return guard.AddressPolicy.build(self.allowed_private, self.allowed_ports, self.allow_http)

    def endpoint_addresses(self) -> guard.AddressPolicy:
        """Return the SSRF policy of customers' endpoints."""
        return guard.AddressPolicy.build(*(getattr(self, name) for name in ENDPOINT_ADDRESS_SETTINGS))


DECLARATIONS: Final = {item.name: Setting(item.name, **item.metadata) for item in fields(Settings) if item.metadata}
"""The declaration of each setting, by name."""
NAMES: Final = tuple(DECLARATIONS)
READERS: Final = {name: declared.parse for name, declared in DECLARATIONS.items()}
_WORKER_ATTRIBUTES: Final = {name: declared.worker for name, declared in DECLARATIONS.items() if declared.worker}


class _Layer(NamedTuple):
    """One source of settings. ``where`` describes a setting's origin; ``text`` means that values need parsing."""

    values: Mapping[str, Any]
    where: Callable[[str], str]
    text: bool


_command_settings: list[Settings] = []


def current_settings() -> Settings:
    """Return the settings for a new ``Redrive`` object: those of the running command, or else the configured ones."""
    return _command_settings[-1] if _command_settings else load(resolve=())


@contextlib.contextmanager
def use_settings(settings: Settings) -> Iterator[None]:
    """Give these settings to the ``Redrive`` objects that any thread creates during the block."""
    _command_settings.append(settings)
    try:
        yield
    finally:
        _command_settings.pop()


def load(
    flags: Mapping[str, Any] | None = None,
    *,
    environ: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    config: str | None = None,
    profile: str | None = None,
    resolve: tuple[str, ...] = ("ledger", "mechanism"),
) -> Settings:
    """Load settings from all sources. Entries of ``flags`` that are None are ignored.

    In the settings that ``resolve`` names, a reference such as ``env:DATABASE_URL`` is replaced with its value.

    Raises :class:`ConfigError` for an unknown or malformed setting, an unreadable file or a missing profile.
    The message gives the location but never the value.
    """
    env = os.environ if environ is None else environ
    directory = cwd or Path()
    config_file = config or _read_variable(env, "REDRIVE_CONFIG") or None
    profile_name = profile or _read_variable(env, "REDRIVE_PROFILE") or None
    layers = [
        _Layer({k: v for k, v in (flags or {}).items() if v is not None}, lambda n: f"flag {flag_name(n)}", True),
        _environment_layer(env),
        *_file_layers(directory, config_file, profile_name),
    ]
    values: dict[str, Any] = {}
    origins: dict[str, str] = {}
    for layer in layers:
        for key, raw in layer.values.items():
            # Validate every layer, so that an override cannot hide a mistake.
            value = _parse_setting(key, raw, layer)
            if key not in values:
                values[key], origins[key] = value, layer.where(key)
    return reduce(resolve_reference, resolve, Settings(**values, origins=frozendict(origins)))


def resolve_reference(settings: Settings, name: str) -> Settings:
    """Replace the reference in ``ledger`` or ``mechanism``, if any, with its URL, or raise :class:`ConfigError`."""
    if not settings.is_reference(name):
        return settings
    reference, origin = getattr(settings, name), settings.origin(name)
    with errors_at(origin, param=name, kind=ConfigError):
        url = secrets.resolve_setting(reference, name)
        if types.is_reference(url):
            raise InvalidInput(f"{name}: {reference} must contain a URL, not another reference")
    url = _parse_setting(name, url, _Layer({}, lambda _: f"{origin}: {reference}", False))
    return settings.with_value(name, url, origin)


def flag_name(name: str) -> str:
    """Return a setting's command-line option."""
    return "--" + name.replace("_", "-")


def env_var_name(name: str) -> str:
    """Return a setting's environment variable name."""
    return _PREFIX + name.upper()


# --- layers -----------------------------------------------------------------------------------------


def _environment_layer(env: Mapping[str, str]) -> _Layer:
    values = {}
    for variable in sorted(env):
        if not variable.startswith(_PREFIX) or variable in _NON_SETTING_VARIABLES:
            continue
        name = variable[len(_PREFIX) :].lower()
        if name not in NAMES:
            if "SECRET" in variable or _KUBERNETES_VARIABLE.search(variable):
                continue
            _raise_unknown_setting(f"environment variable {variable}", name, env_var_name)
        if value := _read_variable(env, variable):
            values[name] = value
    return _Layer(values, lambda name: f"env {env_var_name(name)}", True)


def _read_variable(env: Mapping[str, str], name: str) -> str:
    """Read a variable, stripping the trailing carriage return that a Windows env file leaves."""
    return env.get(name, "").rstrip()


def _file_layers(directory: Path, config_file: str | None, profile: str | None) -> list[_Layer]:
    config_path = directory / FILE if config_file is None else directory / config_file
    sources: list[tuple[str, str, Mapping[str, Any]]] = []
    if config_file is not None or os.path.lexists(config_path):  # report a broken symlink instead of ignoring it
        sources.append((config_file or FILE, "", _load_toml(config_path, config_file or FILE)))
    pyproject_path = directory / "pyproject.toml"
    if os.path.exists(pyproject_path):  # noqa: PTH110 - Path.exists raises in a directory that cannot be searched
        tool = _load_toml(pyproject_path, "pyproject.toml").get("tool", {})
        redrive_table = tool.get("redrive", {}) if isinstance(tool, dict) else {}
        if not isinstance(redrive_table, dict):
            raise ConfigError("pyproject.toml: tool.redrive must be a table", param="tool.redrive")
        sources.append(("pyproject.toml", "tool.redrive", redrive_table))
    layers: list[_Layer] = []
    profile_names: set[str] = set()
    profile_exists = False
    for file_name, table, contents in sources:
        profiles = contents.get("profile", {})
        if not isinstance(profiles, dict) or not all(isinstance(value, dict) for value in profiles.values()):
            raise ConfigError(f"{file_name}: profile must contain tables, for example [profile.prod]", param="profile")
        profile_names.update(profiles)
        for name, values in profiles.items():
            layer = _file_layer(file_name, ".".join(filter(None, (table, "profile", name))), values)
            if name == profile:
                layers.append(layer)
                profile_exists = True
        layers.append(_file_layer(file_name, table, {k: v for k, v in contents.items() if k != "profile"}))
    if profile is not None and not profile_exists:
        profiles_text = (
            f"available profiles: {', '.join(sorted(profile_names))}" if profile_names else "no profiles are defined"
        )
        hint = did_you_mean(profile, profile_names, f"add a table [profile.{profile}] to {FILE}")
        raise ConfigError(f"no profile {profile!r}; {profiles_text}", param="profile", hint=hint)
    return layers


def _file_layer(file_name: str, table: str, values: Mapping[str, Any]) -> _Layer:
    """Check the setting names in one TOML table, and return it as a source of values that need no text parsing."""
    location = f"{file_name} [{table}]" if table else file_name
    for name, value in values.items():
        if name not in NAMES:
            _raise_unknown_setting(f"{location}: {name!r}", name, str)
        if isinstance(value, dict) and not DECLARATIONS[name].type.is_table:
            raise ConfigError(f"{location}: {name} must be a value, not a table", param=name)
    return _Layer(values, lambda name: location, False)


def _load_toml(path: Path, file_name: str) -> dict[str, Any]:
    try:
        with errors_at(param="config", kind=ConfigError), path.open("rb") as file:
            content = file.read(MAX_FILE_BYTES + 1)
            if len(content) > MAX_FILE_BYTES:
                hint = "check that this is the right file, and remove unused profiles and tables"
                raise InvalidInput(f"{file_name} is larger than {MAX_FILE_BYTES // MIB} MiB", hint=hint)
            return toml.parse_toml(decode_text(content, file_name), file_name)
    except FileNotFoundError:
        if path.is_symlink():
            raise ConfigError(f"{file_name} is a link to a file that does not exist", param="config") from None
        raise ConfigError(f"there is no configuration file {file_name}", param="config") from None
    except OSError as exc:
        raise ConfigError(f"{file_name} cannot be read: {exc.strerror}", param="config") from None


def _raise_unknown_setting(subject: str, name: str, format_name: Callable[[str], str]) -> NoReturn:
    normalized_name = name.lower().replace("-", "_")
    if similar := closest_name(normalized_name, [*NAMES, *_SYNONYMS]):
        suggestion = _SYNONYMS.get(similar, similar)
        raise ConfigError(
            f"{subject} is not a setting", param=normalized_name, hint=f"did you mean {format_name(suggestion)}?"
        )
    valid_names = ", ".join(NAMES)
    hint = f"the settings are: {valid_names}"
    if format_name is env_var_name:
        hint += ". A variable that holds a secret may have any name with SECRET in it"
    raise ConfigError(f"{subject} is not a setting", param=normalized_name, hint=hint)


# --- values -----------------------------------------------------------------------------------------


def _parse_setting(name: str, raw: Any, layer: _Layer) -> Any:
    with errors_at(layer.where(name), param=name, kind=ConfigError):
        try:
            return READERS[name](raw, layer.text)
        except InvalidSetting as exc:
            raise InvalidInput(f"{name} must be {exc}") from None
