"""PostgreSQL URLs, connections and error translation."""

import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, Final
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit
from weakref import WeakSet

lazy import psycopg

from redrive.domain.ports import RowRejected
from redrive.errors import (
    ConfigError,
    InvalidInput,
    LedgerBusy,
    LedgerCorrupt,
    LedgerError,
    LedgerFull,
    LedgerReadOnly,
    LedgerUnavailable,
    LedgerVersion,
    NotALedger,
    RedriveError,
    TransactionTooLong,
)
from redrive.ledger.migrate import copy_error, environment_mismatch
from redrive.ledger.postgres.statements import get_statement
from redrive.ledger.postgres.url_parameters import read_listen_address, read_parameters, with_system_authorities
from redrive.process import fork
from redrive.process.unix import require_unix

APPLICATION_NAME: Final = "redrive"
CONNECT_TIMEOUT_S: Final = 5
WAKE_TIMEOUT_S: Final = 30
"""Seconds for which a process retries its first connection after timeouts. A paused Aurora database needs about 15."""
DEAD_PEER_MS: Final = 10_000
"""Milliseconds without a TCP acknowledgement after which the connection is considered dead."""
PREPARE_ON_REQUEST: Final = 1 << 62
"""A ``prepare_threshold`` that is never reached, so that psycopg prepares a statement only when asked to."""
_CONNECTION_ERROR_NAMES: Final = frozenset({"OperationalError", "InternalError", "ConnectionError"})
"""Names of the PEP 249 and built-in exceptions that mean a lost connection when they have no SQLSTATE.

psycopg raises InternalError when one query gets two results: a pooler's final error and the disconnect.
"""
_LOST_STATES: Final = ("08", "57P", "25P03", "25006")
"""Prefixes of the SQLSTATEs that call for a new connection at any severity."""
_SEVERITY_FIELDS: Final = ("severity_nonlocalized", "severity_en", "severity")
"""The untranslated severity in psycopg and asyncpg, and the translated one, which is all that some poolers send."""
SCHEMES: Final = ("postgresql://", "postgres://")
_DRIVER_SUFFIX: Final = re.compile(r"^(\w+)\+\w+(?=://)")
_AUTHORITY: Final = re.compile(r"postgres(?:ql)?://([^/?#]*)(.*)", re.DOTALL)
_HOST: Final = re.compile(r"(\[[^]@]*\]|[^]\[:@]*)(:\d{0,5})?")
_DEFAULT_SCHEMA: Final = "redrive"
_OWN_PARAMETERS: Final = ("schema", "notify", "pooled", "pgbouncer", "listen")
_DISPLAYED_PARAMETERS: Final = ("host", "port", "dbname", "service", *_OWN_PARAMETERS)
_PARAMETER_NAME: Final = re.compile(r"[\w.-]{1,64}")
_OPTIONS: Final = " ".join(
    f"-c {setting}"
    for setting in (
        "statement_timeout=60s",
        "lock_timeout=10s",
        "idle_in_transaction_session_timeout=60s",
        r"default_transaction_isolation=read\ committed",
        "jit=off",
        "plan_cache_mode=force_custom_plan",
    )
)
_REFUSALS: Final = ("unsupported startup parameter", "command-line options")
"""Error fragments with which pgbouncer, Neon and RDS Proxy reject startup options."""
_EXPECTED_SETTINGS: Final = ("10s", "1min")
"""The expected values of two startup options, checked because some poolers drop the options silently."""
_SCHEMA: Final = re.compile(r"[a-z_][a-z0-9_]{0,47}")
_RESERVED_TEXT: Final = (
    "all analyse analyze and any array as asc asymmetric authorization binary both case cast check "
    "collate collation column concurrently constraint create cross current_catalog current_date "
    "current_role current_schema current_time current_timestamp current_user default deferrable desc "
    "distinct do else end except false fetch for foreign freeze from full grant group having ilike in "
    "initially inner intersect into is isnull join lateral leading left like limit localtime "
    "localtimestamp natural not notnull null offset on only or order outer overlaps placing primary "
    "references returning right select session_user similar some symmetric table tablesample then to "
    "trailing true union unique user using variadic verbose when where window with"
)
_RESERVED: Final = frozenset(_RESERVED_TEXT.split())
"""Reserved words. They cannot be schema names, because redrive's statements do not quote the schema."""
_open_connections: WeakSet[psycopg.Connection[Any]] = WeakSet()
"""All connections that redrive has open in this process."""
url_sources: dict[str, Callable[[], str]] = {}
"""By :attr:`PostgresUrl.conninfo`, functions that return the same database's URL with its current credentials."""
_wake_deadlines: dict[tuple[int, str], float] = {}
"""By process ID and :attr:`PostgresUrl.conninfo`, the monotonic time until which timeouts are retried."""
_log = logging.getLogger("redrive.ledger")
_NUMBERED_KEY: Final = re.compile(
    r"\b((delivery|delivery_state|event|dead_letter|gate_event|operator_token|pause|redrive|repeat|transition|worker"
    r"|batch|batch_member|order_wakeup)_pkey|gate_gate_key)\b"
)
"""The unique constraints on columns that a sequence fills."""
_BOOLEAN_WORDS: Final = {"on": True, "true": True, "1": True, "off": False, "false": False, "0": False}


@dataclass(slots=True, unsafe_hash=True)
class PostgresUrl:
    """A ledger on PostgreSQL. ``str()`` and ``repr()`` never show the password.

    :func:`connect` settles ``schema``, and updates ``pooled`` and ``notify`` when it detects a pooler. The other fields
    never change.
    """

    conninfo: str = field(repr=False)
    """The connection string for libpq."""
    where: str
    """The URL for display, without anything that could be a password."""
    place: str = field(repr=False)
    """Hosts, database and schema. URLs with the same value refer to the same ledger."""
    schema: str = field(default=_DEFAULT_SCHEMA, hash=False)
    notify: bool = field(default=True, hash=False)
    """Whether NOTIFY wakes workers. If False, they only poll."""
    pooled: bool = field(default=False, hash=False)
    """Whether to avoid session state, for compatibility with a transaction pooler."""
    detect_pooler: bool = True
    """False if the URL sets ``pooled`` explicitly."""
    listen: Mapping[str, str] | None = field(default=None, hash=False)
    """The libpq parameters with which the LISTEN connection bypasses a pooler."""
    waits_for_wake: bool = True
    """False if the URL sets ``connect_timeout`` explicitly."""

    @classmethod
    def parse(cls, text: str) -> PostgresUrl:
        """Parse ``postgresql://user@host:port/database?schema=redrive&notify=off&pooled=on``.

        A ``+driver`` suffix is ignored, and other parameters are translated for libpq. An invalid URL raises
        :class:`ConfigError`, whose message omits the URL because it may contain a password.
        """
        text = _DRIVER_SUFFIX.sub(r"\1", text)
        if not text.startswith(SCHEMES):
            raise _invalid_url("it does not begin with postgresql://")
        authority, tail = _AUTHORITY.findall(text)[0]
        login, at_sign, hosts = authority.rpartition("@")
        user, colon, password = login.partition(":")
        # An unescaped @, /, ? or # in a password would cause part of it to be displayed as the host.
        if "@" in password or "#" in text or "@" in tail:
            raise ConfigError(
                "invalid PostgreSQL URL: the user name or password appears to contain an unescaped character",
                param="ledger",
                hint="percent-encode @ as %40, / as %2F, ? as %3F, # as %23 and % as %25, or put the "
                "password in PGPASSWORD or a password file",
            )
        user = user.replace("@", "%40")  # as in the user names of Azure and Cloud SQL
        authority = f"{user}{colon}{password}{at_sign}{hosts}"
        # libpq accepts several hosts and tries them in order.
        if not all(_HOST.fullmatch(host) for host in hosts.split(",")):
            raise _invalid_url("the host or port is malformed")
        parts = urlsplit(f"postgresql://{tail}")
        database = unquote(parts.path.lstrip("/"))
        if not database or "\x00" in text:
            raise _invalid_url("the database name is missing")
        redrive_params: dict[str, str] = {}
        libpq_params = []
        listen = None
        for name, value in read_parameters(parts.query):
            if name.lower() == "listen":  # validate every value that is displayed
                listen = read_listen_address(value)
            elif name in _OWN_PARAMETERS:
                redrive_params[name] = value
            else:
                libpq_params.append((name, value))
        schema = redrive_params.get("schema", _DEFAULT_SCHEMA)
        if not _SCHEMA.fullmatch(schema) or schema.startswith("pg_") or schema in _RESERVED:
            raise ConfigError(
                "the schema name must have at most 48 lowercase letters, digits and underscores, "
                "and must not start with a digit or pg_ or be a reserved SQL word",
                param="ledger",
            )
        pooled = _parse_switch(redrive_params, "pooled", _parse_switch(redrive_params, "pgbouncer", False))
        notify = _parse_switch(redrive_params, "notify", not pooled or listen is not None)
        explicit_names = {name for name, _ in libpq_params}
        defaults = {
            "application_name": APPLICATION_NAME,
            "client_encoding": "utf8",
            "connect_timeout": str(CONNECT_TIMEOUT_S),
            "keepalives_idle": "5",
            "keepalives_interval": "2",
            "keepalives_count": "3",
            "tcp_user_timeout": str(DEAD_PEER_MS),
        }
        has_several_hosts = "," in (dict(libpq_params).get("host") or hosts or os.environ.get("PGHOST", ""))
        if has_several_hosts and "PGTARGETSESSIONATTRS" not in os.environ:
            defaults["target_session_attrs"] = "read-write"  # otherwise libpq accepts a standby
        libpq_params += [(name, value) for name, value in defaults.items() if name not in explicit_names]
        conninfo = f"postgresql://{authority}/{quote(database, safe='')}?{urlencode(libpq_params, quote_via=quote)}"
        display_query = "&".join(
            pair for pair in parts.query.split("&") if pair.partition("=")[0].lower() in _DISPLAYED_PARAMETERS
        )
        display_url = (
            f"postgresql://{user}{'@' if user else ''}{hosts}{parts.path}{'?' if display_query else ''}{display_query}"
        )
        identity = f"{hosts.lower() or dict(libpq_params).get('host', 'local')}/{database} {schema}"
        return cls(
            conninfo,
            display_url,
            identity,
            schema,
            notify,
            pooled,
            detect_pooler="pooled" not in redrive_params,
            listen=listen,
            waits_for_wake="connect_timeout" not in explicit_names,
        )

    def check(self) -> None:
        """Raise :class:`ConfigError` if the driver is not installed or libpq cannot parse the URL. Does not connect."""
        if _libpq_accepts(self.conninfo):
            return
        # libpq's own message would quote the invalid part, which may be the password.
        problem, previous_name = "libpq cannot parse it", ""
        follows_password = False
        for name, value in parse_qsl(self.conninfo.partition("?")[2], keep_blank_values=True):
            if not _libpq_accepts(f"postgresql://?{urlencode({name: value}, quote_via=quote)}"):
                if follows_password:  # the name may be the rest of a password that contains &
                    problem = f"libpq does not support the parameter after {previous_name!r}"
                elif _PARAMETER_NAME.fullmatch(name):
                    problem = f"libpq does not support the parameter {name!r}"
                break
            previous_name = name
            follows_password = follows_password or name.endswith(("password", "secret"))
        raise ConfigError(
            f"invalid PostgreSQL URL: {problem}",
            param="ledger",
            hint="percent-encode special characters, and use only parameters that libpq supports",
        )

    def current_conninfo(self) -> str:
        """Return the connection string for a new connection, from this URL's entry in :data:`url_sources` if any."""
        if (source := url_sources.get(self.conninfo)) is None:
            return with_system_authorities(self.conninfo)
        database = driver().conninfo.conninfo_to_dict(self.conninfo)["dbname"]
        try:
            # Keep the database: after a test run, Django's settings name the real database again.
            conninfo = f"{PostgresUrl.parse(source()).conninfo}&dbname={quote(database, safe='')}"
        except Exception as exc:
            if isinstance(exc, ConfigError) and exc.param == "engine":
                raise
            raise LedgerUnavailable(
                f"cannot connect to {self}: reading the current credentials raised {type(exc).__name__}",
                hint="to see the error, which may contain a secret, call Django's connection.get_connection_params() "
                "or the bound engine's connect()",
            ) from None
        return with_system_authorities(conninfo)

    def __str__(self) -> str:
        return self.where


def _libpq_accepts(conninfo: str) -> bool:
    psycopg_module = driver()
    try:
        psycopg_module.conninfo.conninfo_to_dict(conninfo)
    except psycopg_module.Error, UnicodeError:
        return False
    return True


def _parse_switch(params: dict[str, str], name: str, default: bool) -> bool:
    value = params.get(name)
    if value is None:
        return default
    if value.lower() not in _BOOLEAN_WORDS:
        raise ConfigError(f"{name} in the PostgreSQL URL must be on or off", param="ledger")
    return _BOOLEAN_WORDS[value.lower()]


def _invalid_url(reason: str) -> ConfigError:
    return ConfigError(
        f"invalid PostgreSQL URL: {reason}",
        param="ledger",
        hint="use postgresql://user@host:5432/database; add ?schema=... to override the default schema, redrive",
    )


def driver() -> Any:
    """Import psycopg, or raise :class:`ConfigError` with installation instructions."""
    require_unix("direct access to a ledger")
    try:
        import psycopg
    except ImportError:
        raise ConfigError(
            "a PostgreSQL ledger needs the psycopg driver", param="ledger", hint="pip install 'redrive[postgres]'"
        ) from None
    return psycopg


def connect(url: PostgresUrl, *, bare: bool = False) -> psycopg.Connection[Any]:
    """Open a connection in autocommit mode. It allows prepared statements only if it leads directly to the server.

    Session settings are sent as startup options, unless ``bare`` is set. If a pooler rejects or ignores them, ``url``
    switches to pooled mode, in which each transaction applies the settings itself.
    """
    try:
        return _connect(url, bare=bare)
    except _OptionsNotApplied:
        if not url.detect_pooler and not url.pooled:
            raise ConfigError(
                f"ledger {url} sets pooled=off, but is behind a pooler that does not forward session settings",
                param="ledger",
                hint="remove pooled=off from the ledger URL, or connect to the server directly",
            ) from None
    url.pooled, url.notify = True, url.notify and url.listen is not None
    _log.info("ledger %s is behind a connection pooler: switching to pooled mode", url)
    return _connect(url, bare=bare)


def connect_listener(url: PostgresUrl) -> psycopg.Connection[Any]:
    """Open the connection for LISTEN, to the URL's ``listen`` address if it has one."""
    return connect(url) if url.listen is None else _connect(url, bare=True, address=url.listen)


def open_connection(url: PostgresUrl, conninfo: str, **arguments: Any) -> psycopg.Connection[Any]:
    """Call the driver's ``connect()``. Until this process has reached the database, wait for it to wake.

    Waiting repeats short attempts, so an unresponsive host does not delay the URL's other hosts any longer.
    Prepared statements are off, because a pooler would lose them.
    """
    psycopg_module, key = driver(), (os.getpid(), url.conninfo)
    _wake_deadlines.setdefault(key, monotonic() + WAKE_TIMEOUT_S)
    while True:
        try:
            conn: psycopg.Connection[Any] = psycopg_module.connect(conninfo, prepare_threshold=None, **arguments)
        except psycopg_module.errors.ConnectionTimeout:
            if not url.waits_for_wake or monotonic() >= _wake_deadlines[key]:
                raise
        else:
            _wake_deadlines[key] = float("-inf")
            return conn


class _OptionsNotApplied(Exception):
    """A pooler rejected or ignored redrive's startup options."""


def _connect(url: PostgresUrl, *, bare: bool, address: Mapping[str, str] | None = None) -> psycopg.Connection[Any]:
    psycopg_module = driver()
    conninfo = url.current_conninfo()
    extra_args = dict(address or {})
    sets_options = not url.pooled and not bare
    if sets_options:
        url_options = psycopg_module.conninfo.conninfo_to_dict(conninfo).get("options") or ""
        extra_args["options"] = f"{url_options} {_OPTIONS}".strip()
    with translate_errors(url.where):
        try:
            conn = open_connection(
                url, conninfo, autocommit=True, cursor_factory=psycopg_module.RawCursor, **extra_args
            )
        except psycopg_module.OperationalError as exc:
            if sets_options and any(refusal in str(exc) for refusal in _REFUSALS):
                raise _OptionsNotApplied from None
            raise
        try:
            _settle_schema(conn, url)
            if url.pooled:
                conn.isolation_level = psycopg_module.IsolationLevel.READ_COMMITTED
            if sets_options:
                ((*settings, pid),) = conn.execute(get_statement("session_settings", url.schema).dollar)
                if tuple(settings) != _EXPECTED_SETTINGS:
                    raise _OptionsNotApplied
                if pid == conn.pgconn.backend_pid:  # a pooler makes up the PID that it reports when connecting
                    conn.prepare_threshold = PREPARE_ON_REQUEST
        except BaseException as exc:
            note_broken_connection(exc, conn)
            conn.close()
            raise
    return track(conn)


def _settle_schema(conn: psycopg.Connection[Any], url: PostgresUrl) -> None:
    """Ignore ``schema=public``, which Prisma's URLs have for the application's tables, unless a ledger is there."""
    if url.schema == "public":
        ((*_, is_ledger),) = conn.execute(get_statement("migration_state", url.schema).dollar, (url.schema,))
        url.schema = url.schema if is_ledger else _DEFAULT_SCHEMA


def track(conn: psycopg.Connection[Any]) -> psycopg.Connection[Any]:
    """Register a connection for :func:`detach_inherited_connections`, and return it."""
    _open_connections.add(conn)
    return conn


def detach_inherited_connections() -> None:
    """Drop inherited connections in a forked child without sending anything to the server.

    If the child kept the sockets open, the server would not notice when the parent exits.
    """
    for conn in list(_open_connections):
        if conn.closed:
            continue
        fork.detach(conn)
        if conn.info.transaction_status.name == "IDLE":
            conn.close()
        else:
            fork.keep_inherited(conn)  # another thread was using it at the fork
    _open_connections.clear()


@contextmanager
def translate_errors(where: str) -> Iterator[None]:
    """Re-raise database driver errors as redrive errors."""
    try:
        yield
    except Exception as exc:
        error = translate(exc, where)
        if error is None:
            raise
        raise error from exc


def _unwrap(exc: BaseException) -> Iterator[BaseException]:
    """Yield an error and the errors that it wraps, as SQLAlchemy and Django wrap a driver's."""
    error: BaseException | None = exc
    for _ in range(5):
        if error is None:
            return
        yield error
        error = getattr(error, "orig", None) or error.__cause__


def get_sqlstate(exc: BaseException) -> str | None:
    """Return an error's SQLSTATE, '' for a lost connection, or None. Unwrap SQLAlchemy and Django errors."""
    for error in _unwrap(exc):
        if isinstance(state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None), str):
            return state
    class_names = {kind.__name__ for error in _unwrap(exc) for kind in type(error).__mro__}
    return "" if class_names & _CONNECTION_ERROR_NAMES else None


def is_connection_lost(exc: BaseException) -> bool:
    """Return whether the error means that the connection is no longer usable."""
    state = get_sqlstate(exc)
    return state is not None and (state == "" or state.startswith(_LOST_STATES) or _has_ended_session(exc))


def _has_ended_session(exc: BaseException) -> bool:
    """Return whether an error is fatal or closed its connection. Poolers give such errors arbitrary codes."""
    for error in _unwrap(exc):
        fields = getattr(error, "diag", error)  # asyncpg has them on the error itself
        is_fatal = any(getattr(fields, name, None) in ("FATAL", "PANIC") for name in _SEVERITY_FIELDS)
        if is_fatal or getattr(error, "connection_invalidated", False):
            return True
    return False


def note_broken_connection(exc: BaseException, conn: psycopg.Connection[Any]) -> None:
    """Mark a driver's error, as SQLAlchemy marks its own, if its connection has broken."""
    if conn.broken and isinstance(exc, driver().Error):
        exc.connection_invalidated = True


def was_refused(exc: BaseException) -> bool:
    """Return whether a new connection was rejected, as by a full server, rather than timing out or breaking later."""
    cause = exc.__cause__
    return getattr(cause, "pgconn", None) is not None and not isinstance(cause, driver().errors.ConnectionTimeout)


def _message(exc: BaseException) -> str:
    diag = getattr(exc, "diag", None) or getattr(getattr(exc, "orig", None), "diag", None)
    primary = getattr(diag, "message_primary", None)
    return str(primary) if primary else str(exc).partition("\n")[0]


_BY_STATE: Final[Sequence[tuple[str, type[RedriveError], str, str | None]]] = (
    ("25006", LedgerReadOnly, "is read-only (a standby, or a failover in progress)", "it is safe to retry"),
    ("53300", LedgerUnavailable, "has no free connections", "raise max_connections, or use a connection pooler"),
    ("53100", LedgerFull, "has no disk space left", None),
    ("53", LedgerUnavailable, "has insufficient resources", "it is safe to retry"),
    ("55P03", LedgerBusy, "is locked by another transaction", "look for a long open transaction; it is safe to retry"),
    ("57014", LedgerBusy, "timed out or cancelled the statement", "it is safe to retry"),
    ("40", LedgerBusy, "rolled back the transaction", "it is safe to retry"),
    ("57P", LedgerUnavailable, "is shutting down or starting up", "it is safe to retry"),
    ("08", LedgerUnavailable, "cannot be reached", "check host, port and network"),
    (
        "28",
        LedgerUnavailable,
        "rejected the login",
        "check user, password and pg_hba.conf; a password that is not in the URL goes in PGPASSWORD or ~/.pgpass",
    ),
    ("3D000", NotALedger, "does not exist: there is no such database", "create the database first"),
    ("42501", LedgerError, "denied access to this user", "list the missing privileges with: redrive check"),
    (
        "RD003",
        InvalidInput,
        "does not match this connection",
        "connect to the ledger's database, or enqueue without a connection",
    ),
    (
        "RD011",
        TransactionTooLong,
        "cannot complete the job",
        "call complete_in at the start of the transaction instead of at its end, or use READ COMMITTED",
    ),
    ("22023", InvalidInput, "rejected an argument", None),
    ("XX", LedgerCorrupt, "reported an internal error", "check the PostgreSQL server log"),
)
RESTORE_HINT: Final = "restore a backup into an empty database"
_OUTAGE_STATES: Final = ("08", "28", "53300", "57P")
"""The SQLSTATEs whose own message describes an outage."""
_CONNECT_HINTS: Final = {
    "connection timeout expired": "check host, port and firewall; to wait longer, add connect_timeout=60 to the URL",
    "certificate verify failed": "set sslrootcert in the URL to the file with your provider's CA certificate",
}
_CONNECT_ERRORS: Final = (
    (re.compile(r'FATAL: .*(database "[^"]*" does not exist|no such database)'), "3D000"),
    (re.compile(r"FATAL: .*(too many c|connection slots are reserved|no more connections allowed)"), "53300"),
    (re.compile(r"FATAL: .*the database system is "), "57P03"),
    (re.compile(r"FATAL: .*permission denied for database"), "42501"),
    (
        re.compile(
            r"FATAL: .*(authentication failed|role \"[^\"]*\" does not exist|no such user|no pg_hba.conf entry"
            r"|not permitted to log in|pg_hba.conf rejects)|no password supplied"
        ),
        "28",
    ),
)


def translate(exc: BaseException, where: str) -> RedriveError | None:
    """Map a driver error to a redrive error. Return None for most integrity errors and unrelated exceptions."""
    if isinstance(exc, RedriveError):
        return None
    state = get_sqlstate(exc)
    if state is None:
        return None
    if state and not state.startswith(_OUTAGE_STATES) and _has_ended_session(exc):
        return LedgerUnavailable(
            f"ledger {where} closed the connection: {_message(exc)} ({state})",
            hint="it is safe to retry; if this continues, check the log of the server and of its connection pooler",
        )
    if state in ("3F000", "42P01", "42883"):
        return LedgerVersion(
            f"ledger {where} does not exist or has a different schema version: {_message(exc)}",
            param="ledger",
            hint=f"run: redrive init, or redrive ledger migrate; if its tables were dropped, {RESTORE_HINT}",
        )
    if state == "":
        # libpq does not expose the SQLSTATE of a rejected connection.
        is_connecting = getattr(exc, "pgconn", None) is not None or "resolve host" in _message(exc)
        inferred_state = _connect_error_state(_message(exc)) if is_connecting else None
        if inferred_state is None:
            advice = "check host, port, user and database" if is_connecting else "it is safe to retry"
            advice = next((hint for text, hint in _CONNECT_HINTS.items() if text in _message(exc)), advice)
            return LedgerUnavailable(f"ledger {where} cannot be reached: {_message(exc)}", hint=advice)
        state = inferred_state
    return _error_for_state(state, exc, where)


def _error_for_state(state: str, exc: BaseException, where: str) -> RedriveError | None:
    if state == "RD002":  # the message of check_environment() quotes the ledger's environment, and then the caller's
        _, stored, _, configured, *_ = _message(exc).split('"')
        return environment_mismatch(stored, configured, where)
    if state == "RD004":
        return copy_error(where)
    for prefix, error_class, text, hint in _BY_STATE:
        if state.startswith(prefix):
            return error_class(f"ledger {where} {text}: {_message(exc)}", hint=hint)
    if state == "23505" and _NUMBERED_KEY.search(_message(exc)):
        return LedgerCorrupt(
            f"ledger {where} has a sequence that is behind its table, as after a move by logical replication: "
            f"{_message(exc)}",
            hint="nothing was written; to print the statement that fixes it, run: redrive check",
        )
    if state[:2] == "23":
        return None
    return LedgerError(f"ledger {where}: {_message(exc)} ({state})")


def _connect_error_state(message: str) -> str | None:
    """Infer the SQLSTATE from a server's or pooler's connection error message.

    Return None for unrecognized messages, including those not in English.
    """
    return next((state for pattern, state in _CONNECT_ERRORS if pattern.search(message)), None)


def constraint_error(exc: BaseException, where: str) -> RowRejected | None:
    """Map a violation of the ledger's constraints or triggers to :class:`RowRejected`. Otherwise return None."""
    if (get_sqlstate(exc) or "")[:2] != "23":
        return None
    return RowRejected(
        f"ledger {where} rejected a change that violates an integrity constraint: {_message(exc)}",
        hint="run: redrive ledger verify",
    )
