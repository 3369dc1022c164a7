"""Detects an application whose factory or lifespan may call ``bind()``, which a command does not run."""

from __future__ import annotations

import sys
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, Final

from redrive.ledger.checks import CheckResult, warning

if TYPE_CHECKING:
    from redrive.cli.session import CliSession

_LIBRARIES: Final = ("sqlalchemy", "sqlmodel", "flask_sqlalchemy")


def check_binding(session: CliSession) -> list[CheckResult]:
    """Return a warning if SQLAlchemy is in use, and neither the application nor a setting has chosen a ledger."""
    app = session.app()
    name = f"app {session.settings.app}"
    if not (app._has_default_ledger and session.settings.origin("ledger") == name and _uses_sqlalchemy(session)):
        return []
    return [
        warning(
            "binding",
            f"{name} has not called bind(), so it sees only the jobs in redrive.db",
            "point --app at a module that binds the SQLAlchemy engine on import; "
            f'to keep this ledger, write Redrive("{app.url}")',
        )
    ]


def warn_if_unbound(session: CliSession) -> None:
    """Print the warning of :func:`check_binding`, if any."""
    for finding in check_binding(session):
        session.out.warn(f"{finding.value}; {finding.advice}")


def _uses_sqlalchemy(session: CliSession) -> bool:
    """Return whether a loaded module in the application's or its handlers' packages has a global from SQLAlchemy."""
    from redrive.worker.error_details import package_of

    packages = {package_of(job.function) for job in session.app().job_handlers.values()}
    packages.add((session.settings.app or "").partition(":")[0].partition(".")[0])
    packages.discard("redrive")
    return any(
        _module_of(value).partition(".")[0] in _LIBRARIES
        for name, module in sys.modules.copy().items()
        if name.partition(".")[0] in packages
        for value in list(getattr(module, "__dict__", {}).values())
    )


def _module_of(value: Any) -> str:
    kind = type(value)  # isinstance() would evaluate lazy proxies
    if kind is ModuleType:
        return str(value.__name__)
    return str(getattr(value if kind in (FunctionType, type) else kind, "__module__", ""))
