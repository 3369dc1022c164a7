"""Keeps Flask-Migrate's autogenerate from dropping redrive's tables, without a change to ``env.py``."""

import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from flask import Flask, current_app
lazy from alembic import context

lazy from redrive.contrib.alembic import ignore_redrive_tables

_FILTER_OPTION: Final = "redrive_include_name"
_log = logging.getLogger("redrive.config")


def hide_ledger_from_autogenerate(app: Flask) -> None:
    """Register a callback that runs before each command of Flask-Migrate, if the application uses it. Idempotent."""
    migrate = getattr(app.extensions.get("migrate"), "migrate", None)
    if migrate is not None and _add_name_filter not in migrate.configure_callbacks:
        migrate.configure(_add_name_filter)


def is_ledger_hidden(app: Flask) -> bool:
    """Return whether the application uses Flask-Migrate with an ``env.py`` under which redrive's tables are hidden."""
    try:
        source = Path(app.extensions["migrate"].directory, "env.py").read_bytes()
    except KeyError, OSError:
        return False
    return _accepts_name_filter(source) or b"ignore_redrive_tables" in source


def _accepts_name_filter(source: bytes) -> bool:
    return b"configure_args" in source and b"include_name" not in source


def _add_name_filter(config: Any) -> Any:
    """Add ``include_name`` to the options that ``env.py`` passes to Alembic, unless that file sets the option."""
    script = Path(config.get_main_option("script_location"), "env.py")
    if not script.is_file():
        return config
    source, options = script.read_bytes(), current_app.extensions["migrate"].configure_args
    if _accepts_name_filter(source):
        if not isinstance(options.get("include_name"), _LedgerNameFilter):
            options["include_name"] = _LedgerNameFilter(options.get("include_name"))
    elif b"ignore_redrive_tables" not in source:
        _log.warning(
            "%s sets its own options, so autogenerate may propose dropping redrive's tables; "
            "call redrive.contrib.alembic.ignore_redrive_tables in its include_name",
            script,
        )
    return config


class _LedgerNameFilter:
    """An ``include_name`` function that hides redrive's tables, and any names that the application's function hides."""

    def __init__(self, own_filter: Callable[..., bool] | None) -> None:
        self._own_filter = own_filter

    def __call__(self, name: str | None, type_: str, parent_names: Mapping[Any, str | None]) -> bool:
        if self._own_filter is not None and not self._own_filter(name, type_, parent_names):
            return False
        options, connection = context.get_context().opts, context.get_bind()
        filters = options.setdefault(_FILTER_OPTION, {})  # one for each database, until the command ends
        if connection not in filters:
            filters[connection] = ignore_redrive_tables(connection, options.get("target_metadata"))
        return bool(filters[connection](name, type_, parent_names))
