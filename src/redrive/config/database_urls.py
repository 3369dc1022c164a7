"""Builds a ledger's URL from the connection parameters of Django or SQLAlchemy."""

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote, urlencode, urlsplit

_PSYCOPG_OPTIONS: Final = ("autocommit", "prepare_threshold")


def sqlite_file(name: str) -> Path:
    """Return the file that SQLite opens for a path or a ``file:`` URI."""
    return Path(unquote(urlsplit(name).path) if name.startswith("file:") else name)


def sqlite_url(path: Path) -> str:
    """Return the URL of a ledger in a SQLite file."""
    return f"sqlite:///{quote(str(path.absolute()))}"


def sqlite_location(name: str) -> str:
    """Return the real path of a SQLite database, for comparison between processes."""
    file = sqlite_file(name)
    return ":memory:" if file.name in ("", ":memory:") or "mode=memory" in name else os.path.realpath(file)


def server_location(parameters: Mapping[str, object]) -> str:
    """Return the connection parameters that select a database, for comparison between processes. None is a secret."""
    names = ("service", "unix_socket", "host", "hostaddr", "port", "dbname")
    return " ".join(f"{name}={parameters[name]}" for name in names if parameters.get(name)) or "the driver's default"


def libpq_parameters(arguments: Mapping[str, object], session_settings: Mapping[str, str]) -> dict[str, str]:
    """Return the ``connect()`` arguments that psycopg passes to libpq, with ``session_settings`` as startup options."""
    parameters = {
        name: str(value)
        for name, value in arguments.items()
        if isinstance(value, str | int | os.PathLike) and name not in _PSYCOPG_OPTIONS
    }
    for name, value in session_settings.items():
        parameters["options"] = parameters.get("options", "") + f" -c {name}=" + re.sub(r"[\\\s]", r"\\\g<0>", value)
    return parameters


def libpq_url(parameters: Mapping[str, str]) -> str:
    """Return the URL of a ledger in the PostgreSQL database ``parameters["dbname"]``."""
    query = dict(parameters)
    database, host = query.pop("dbname"), ""
    if re.fullmatch(r"[\w.-]+", query.get("host", "")):  # sockets, IPv6 addresses and lists stay in the query
        host = ":".join(query.pop(name) for name in ("host", "port") if name in query)
    return f"postgresql://{host}/{quote(database, safe='')}?{urlencode(query, quote_via=quote)}"
