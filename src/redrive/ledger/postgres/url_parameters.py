"""Translate URL parameters for libpq: ``listen``, and those that hosting providers add for other drivers."""

import os
import re
import ssl
from collections.abc import Iterator
from typing import Final
from urllib.parse import parse_qsl, quote

from redrive.errors import ConfigError

_IGNORED: Final = frozenset(
    {
        # Supabase's labels for its integrations.
        "supa",
        "workaround",
        # Settings for the pools and statement caches of Prisma and asyncpg.
        "connection_limit",
        "max_connection_lifetime",
        "max_idle_connection_lifetime",
        "pool_timeout",
        "prepared_statement_cache_size",
        "socket_timeout",
        "statement_cache_size",
    }
)
"""Parameters that libpq rejects. Never add one that affects security or selects the database."""
_SSL_MODES: Final = {"true": "require", "false": "disable", "no-verify": "require"}
"""libpq's names for the TLS modes of asyncpg and node-postgres."""
_SOCKET_FILE: Final = re.compile(r"(.+)/\.s\.PGSQL\.(\d+)")
_LISTEN_SERVER: Final = re.compile(
    r"(?!(?:on|off|true|false|0|1)$)(?P<host>[\w.-]+|\[[\da-fA-F:.]+\])(?::(?P<port>[0-9]{1,5}))?"
)
_LISTEN_DATABASE: Final = re.compile(r"[\w .$-]*")


def read_listen_address(address: str) -> dict[str, str]:
    """Return the libpq parameters that redirect a connection to ``HOST[:PORT][,...][/DATABASE]``."""
    servers, _, database = address.partition("/")
    hosts, ports = [], []
    for server in servers.split(","):
        match = _LISTEN_SERVER.fullmatch(server)
        if match is None or not _LISTEN_DATABASE.fullmatch(database):
            raise ConfigError(  # the value may be a whole URL with a password
                "listen in the PostgreSQL URL must be HOST, HOST:PORT or HOST:PORT/DATABASE",
                param="ledger",
                hint="for example, listen=db.example.com:5432; the user and password are those of the ledger URL",
            )
        hosts.append(match["host"].strip("[]"))
        ports.append(match["port"] or "5432")
    return {
        "host": ",".join(hosts),
        "hostaddr": "",
        "port": ",".join(ports),
        "target_session_attrs": "read-write",  # a standby cannot listen
        **({"dbname": database} if database else {}),
    }


def read_parameters(query: str) -> Iterator[tuple[str, str]]:
    """Yield the names and values in a URL's query, as libpq spells them. Unknown parameters are unchanged."""
    parameters = parse_qsl(query, keep_blank_values=True)
    tls_name = "sslmode" if "sslmode" in dict(parameters) else "ssl"  # ssl=false must not override sslmode
    for name, value in parameters:
        if name == tls_name:
            yield "sslmode", _SSL_MODES.get(value.lower(), value)
        elif name == "unix_sock" and (socket_file := _SOCKET_FILE.fullmatch(value)):  # Cloud SQL's form for pg8000
            yield "host", socket_file[1]
            yield "port", socket_file[2]
        elif name not in _IGNORED:
            yield name, value


def with_system_authorities(conninfo: str) -> str:
    """Replace ``sslrootcert=system`` with the host's CA file, which the OpenSSL in psycopg's wheel cannot find."""
    parameters = dict(parse_qsl(conninfo.partition("?")[2], keep_blank_values=True))
    has_service = "service" in parameters or "PGSERVICE" in os.environ  # its file overrides the variables
    if parameters.get("sslrootcert", None if has_service else os.environ.get("PGSSLROOTCERT")) != "system":
        return conninfo
    # With system, libpq defaults to verify-full, and must still refuse a weaker mode.
    if parameters.get("sslmode", os.environ.get("PGSSLMODE", "verify-full")) != "verify-full":
        return conninfo
    ca_file = ssl.get_default_verify_paths().cafile
    if ca_file is None or os.environ.get("SSL_CERT_DIR"):  # only system reads a directory
        return conninfo
    return f"{conninfo}&sslmode=verify-full&sslrootcert={quote(ca_file, safe='')}"
