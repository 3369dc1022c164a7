"""Detects an application whose factory or lifespan may call ``bind()``, which a command does not run."""

from redrive.ledger.checks import CheckResult, warning
lazy from redrive.cli.session import CliSession
lazy from redrive.runtime.internals import AppInternals


def check_binding(session: CliSession) -> list[CheckResult]:
    """Return a warning if neither the application nor a setting has chosen a ledger."""
    app = session.app()
    name = f"app {session.settings.app}"
    if not (AppInternals(app).has_default_ledger and session.settings.origin("ledger") == name):
        return []
    return [
        warning(
            "binding",
            f"{name} has no ledger URL and has not called bind(), so it sees only the jobs in redrive.db",
            "if a factory or lifespan calls bind(), point --app at a module that binds on import; "
            f'to keep this ledger, write Redrive("{app.url}")',
        )
    ]


def warn_if_unbound(session: CliSession) -> None:
    """Print the warning of :func:`check_binding`, if any."""
    for finding in check_binding(session):
        session.out.warn(f"{finding.value}; {finding.advice}")
