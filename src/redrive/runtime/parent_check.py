"""The check that a child process uses its parent's ledger and application database.

A child loads the application anew, and can miss an option that selected the parent's configuration. The parent
therefore passes the locations of its databases in an environment variable. A location has no credentials.
"""

import json
import os
import sys
from typing import Final

from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.runtime.engine_binding import BOUND_DATABASE
lazy from redrive.config.sqlalchemy_engine import is_engine, locate_database
lazy from redrive.runtime.internals import AppInternals

_LEDGER: Final = "ledger"
_VARIABLE: Final = "_REDRIVE_PARENT_DATABASES"
_MISMATCH_HINT: Final = (
    "select the database with an environment variable, which child processes inherit; "
    "if you have changed the database, restart the parent"
)
_UNBOUND_HINT: Final = "set WorkerSettings(solo_app='module:object') to a module that calls the application's factory"


def child_environment(app: AppInternals) -> dict[str, str]:
    """Return the environment variables that a child needs for :func:`check_parent`."""
    return {_VARIABLE: json.dumps(_locations(app))}


def check_parent(app: AppInternals, *, adopts_ledger: bool = False) -> None:
    """In a child, raise :class:`ConfigError` unless ``app`` has the databases that the parent named. Does not connect.

    Set ``adopts_ledger`` if the child is about to replace its ledger URL with the parent's.
    """
    if (variable := os.environ.pop(_VARIABLE, None)) is None:  # a reloader without an application
        return
    parent_locations, locations = json.loads(variable), _locations(app)
    has_same_ledger = locations[_LEDGER] == parent_locations[_LEDGER]
    for name, expected in parent_locations.items():
        actual = locations.get(name)
        if actual == expected or (name == _LEDGER and adopts_ledger):
            continue
        # The parent may have called bind() after the import, with a database that the import already selects.
        if actual is None and name == BOUND_DATABASE and (has_same_ledger or expected in _module_engine_locations()):
            continue
        raise ConfigError(
            f"this child process runs no jobs, because its {name} is {actual or 'not set'} "
            f"and its parent's is {expected}",
            param="app",
            hint=_UNBOUND_HINT if actual is None else _MISMATCH_HINT,
        )


def _locations(app: AppInternals) -> dict[str, str]:
    url = app.place
    ledger = url if url == opening.IN_MEMORY_URL else opening.canonical_location(url)
    return {**app.database_locations(), _LEDGER: ledger}


def _module_engine_locations() -> set[str]:
    """Return the databases of the SQLAlchemy engines that are global variables of a loaded module."""
    if "sqlalchemy" not in sys.modules:
        return set()
    return {
        locate_database(value)
        for module in sys.modules.copy().values()
        for value in dict(getattr(module, "__dict__", {})).values()
        if is_engine(value)
    }
