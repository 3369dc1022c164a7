"""The state of one command invocation: its settings, application and output."""

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from redrive.cli.binding import bind
from redrive.cli.garbage import restore_collections_at_exit
from redrive.cli.output import Output, OutputMode
from redrive.config.settings import ADDRESS_SETTINGS, Settings, env_var_name, load, use_settings
from redrive.domain.actor import DEFAULT_TENANT, Actor, Role
from redrive.domain.hints import HintBuilder
from redrive.domain.options import errors_at
from redrive.errors import ConfigError, Conflict, RedriveError
from redrive.ledger import opening
lazy from redrive.app import Redrive
lazy from redrive.cli.remote import RemoteApp
lazy from redrive.health.why import Insight
lazy from redrive.jobs.tasks.lazy_imports import describe_import_error, import_lazy_modules
lazy from redrive.operations.deliveries.service import Operations
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.worker.parent_tenant import require_tenant

LAUNCHER_VARIABLE: Final = "_REDRIVE_LAUNCHER"
"""Set by a framework's command for itself and its children: the ``--app`` that it adds, a space, and its program."""


class CliSession:
    """The context passed to every command. ``flags`` holds the command-line settings, with None for unset."""

    def __init__(
        self,
        flags: Mapping[str, Any],
        *,
        config: str | None = None,
        profile: str | None = None,
        mode: OutputMode = OutputMode.TABLE,
        verbosity: int = 0,
        no_input: bool = False,
        all_tenants: bool = False,
    ) -> None:
        sys.set_lazy_imports("normal")  # SQLAlchemy fails under PYTHON_LAZY_IMPORTS=all
        self.flags = {name: value for name, value in flags.items() if value is not None}
        self.config = config
        self.profile = profile
        self.out = Output(mode, verbosity=verbosity, no_input=no_input)
        self.out.hints = _hint_builder({**self.flags, "config": config, "profile": profile})
        self.all_tenants = all_tenants
        """Whether the command ignores the tenant setting."""
        self.status = 0
        """Exit code to use if the reader closes the output pipe early."""
        self._settings: Settings | None = None
        self._shared_settings: Settings | None = None
        """The settings as they were loaded, without the application's values."""
        self._resources = contextlib.ExitStack()
        self._app: Redrive | None = None
        self._remote: RemoteApp | None = None
        self._module: str | None = None
        self._is_app_imported = False

    @property
    def settings(self) -> Settings:
        """The settings merged from flags, environment variables, the configuration file and defaults."""
        if self._settings is None:
            self._settings = load(self.flags, config=self.config, profile=self.profile)
        return self._settings

    @property
    def tenant(self) -> str:
        """The tenant that owns the command's new work and destinations. A job's command must name it."""
        if not self.settings.is_set("tenant"):
            require_tenant(DEFAULT_TENANT, "run this command")
        return self.settings.tenant

    @property
    def selected_tenant(self) -> str | None:
        """The tenant to which ``--tenant`` or the tenant setting confines the command, or None if neither does."""
        is_set = "tenant" in self.flags or (self.settings.is_set("tenant") and not self.all_tenants)
        return self.tenant if is_set else None

    def refuse_other_tenants(self, action: str, tenants: Callable[[], Iterable[str]]) -> None:
        """Raise :class:`Conflict` if a ledger-wide action would affect tenants besides the selected one."""
        selected = self.selected_tenant
        if selected is not None and (
            other_tenant := next((name for name in tenants() if name not in ("", selected)), None)
        ):
            raise Conflict(
                f"{action} covers all tenants, including {other_tenant!r}, "
                f"but {self.settings.origin('tenant')} selects "
                f"tenant {selected!r}",
                param="tenant",
                hint="nothing was changed; to proceed, pass --all-tenants",
            )

    @property
    def actor(self) -> Actor:
        """The actor to record in the audit log. Anyone with direct database access is an admin."""
        return Actor(self.settings.actor, Role.ADMIN, "cli").within(self.selected_tenant)

    def app(self, *, handlers: bool = False) -> Redrive:
        """Return the application, for commands that need direct database access. Others use :meth:`backend`.

        The configured application is imported only if ``handlers`` is true or the settings leave the ledger,
        environment or address policy unset, or use ``default_retention``. Raises :class:`ConfigError` if the
        application contradicts the settings, or if the ledger URL points to an API server.
        """
        app = self._open_app(handlers=handlers)
        if handlers:  # the imports of the cleanup handlers double the start-up time
            AppInternals(app).register_policies()
        return app

    def _open_app(self, *, handlers: bool) -> Redrive:
        if self._app is not None:
            return self._app
        settings = self.settings
        if self._is_remote:
            hint = "run it with a database URL: --ledger sqlite:///... or postgresql://..."
            raise ConfigError("this command needs direct database access", param="ledger", hint=hint)
        needs_app = handlers or not all(map(settings.is_set, ("ledger", "environment", *ADDRESS_SETTINGS)))
        has_default_retention = settings.default_retention is not None and not settings.is_set("retention")
        is_framework = (settings.app or "").startswith("redrive.contrib.")  # already loaded, and perhaps under test
        if settings.app is not None and (needs_app or has_default_retention or is_framework):
            app, self._is_app_imported = self.load_app(settings.app), True
            # A framework creates it before the options are known.
            AppInternals(app).apply_settings(self._share_settings())
            opening.check_url(app.url)
            with errors_at(f"app {settings.app}", kind=ConfigError):
                AppInternals(app).refuse_conflicts()
            if has_default_retention and AppInternals(app).has_explicit_retention:
                self.out.note(
                    f"warning: the application sets retention; remove default_retention from "
                    f"{settings.origin('default_retention')}, because it does not apply"
                )
            self._settings = _with_app_values(settings, app)
        else:
            self._share_settings()
            app = Redrive(settings.ledger)
        AppInternals(app).attribute_to("cli", f"cli:{settings.actor}"[:200])
        self._app = app
        return app

    def _share_settings(self) -> Settings:
        """Give the command's settings to every ``Redrive`` object that is created until :meth:`close`."""
        if self._shared_settings is None:
            self._shared_settings = self.settings
        self._resources.enter_context(use_settings(self._shared_settings))
        return self._shared_settings

    def export_selection(self) -> None:
        """Export the options that select the ledger until :meth:`close`, for the processes that jobs start."""
        selection = {name: self.flags.get(name) for name in ("ledger", "environment")}
        for name, value in {**selection, "config": self.config, "profile": self.profile}.items():
            if value is not None:
                variable = env_var_name(name)
                self._resources.callback(_set_variable, variable, os.environ.get(variable))
                _set_variable(variable, value)

    def import_app(self) -> None:
        """Make :meth:`app` return the configured application, if there is one, even if it has run without it."""
        if self.settings.app is not None and not self._is_remote and not self._is_app_imported:
            self.close()
            self._app = None
            self.app(handlers=True)

    @property
    def _is_remote(self) -> bool:
        return self.settings.ledger.startswith(("http://", "https://"))

    @property
    def api_client(self) -> RemoteApp | None:
        """The API client if the ledger URL points to an API server, otherwise None."""
        if self._remote is None and self._is_remote:
            self._remote = RemoteApp(self.settings, self.actor)
        return self._remote

    def backend(self, *, handlers: bool = False) -> Redrive | RemoteApp:
        """Return the application or the API client, confined to the selected tenant."""
        backend: Redrive | RemoteApp = self.api_client or self.app(handlers=handlers)
        return backend if self.selected_tenant is None else bind(backend, self.actor)

    @property
    def operations(self) -> Operations:
        """The operator API of the ledger."""
        return self.backend().operations

    @property
    def insight(self) -> Insight:
        """The explanations and statistics of the ledger."""
        return self.backend().insight

    @property
    def drain_s(self) -> float:
        """The shutdown grace period in seconds, taken from the application once that is loaded."""
        return self.settings.drain if self._app is None else self._app.worker_settings.drain_s

    def now(self) -> int:
        """Return the current ledger time in microseconds."""
        return self.backend().ledger.estimate()

    def close(self) -> None:
        """Close the ledger."""
        self._resources.close()
        if (opened := self._remote or self._app) is not None:
            opened.close()

    def load_app(self, name: str) -> Redrive:
        """Import ``module:attribute`` with the working directory on the path, as ``python -m`` would."""
        restore_collections_at_exit()
        self._share_settings()
        module_name, _, attribute = name.partition(":")
        cwd = str(Path.cwd())
        if cwd not in sys.path:
            sys.path.insert(0, cwd)
        app_label = f"app {name} (from {self.settings.origin('app')})"
        hint = "check --app, or set the ledger, environment and address settings to run without the application"
        traceback_hint = "run with -v for the traceback"
        try:
            target: Any = importlib.import_module(module_name)
            import_lazy_modules(lambda: [module_name])  # the attribute may be one of them
        except ModuleNotFoundError as exc:
            if exc.name is None or not f"{module_name}.".startswith(f"{exc.name}."):
                raise ConfigError(f"{app_label}: importing it needs the module {exc.name!r}", param="app") from exc
            raise ConfigError(
                f"{app_label}: there is no module {module_name!r} in {cwd}", param="app", hint=hint
            ) from exc
        except RedriveError as exc:  # unlike the application's own exceptions, these contain no secrets
            raise ConfigError(f"{app_label}: {exc.message}", param="app", hint=exc.hint or traceback_hint) from exc
        except (Exception, SystemExit) as exc:
            raise ConfigError(
                f"{app_label}: importing it raised {describe_import_error(exc)}", param="app", hint=traceback_hint
            ) from exc
        for part in attribute.split("."):
            if not hasattr(target, part):
                raise ConfigError(f"{app_label}: {module_name} has no attribute {attribute!r}", param="app")
            target = getattr(target, part)
        if not isinstance(target, Redrive):
            raise ConfigError(f"{app_label}: it is a {type(target).__name__}, not a Redrive", param="app")
        target._import_lazy_modules(module_name)
        return target


def _hint_builder(options: Mapping[str, Any]) -> HintBuilder:
    """Return the builder that repeats this command line's program and connection options."""
    implied_app, _, program = os.environ.get(LAUNCHER_VARIABLE, "").partition(" ")
    if program and options.get("app") == implied_app:
        return HintBuilder.from_options({**options, "app": None}, program=program)
    return HintBuilder.from_options(options)


def _with_app_values(settings: Settings, app: Redrive) -> Settings:
    """Add the values that the application has chosen, for commands that display or use them."""
    origin = f"app {settings.app}"
    for name, value in (("ledger", app.url), ("environment", app.environment)):
        if not settings.is_set(name):
            settings = settings.with_value(name, value, origin)
    for name in ("mechanism", "alerts", "alert_error_message", "public_url", "log_url"):
        if getattr(app, name) != getattr(settings, name):
            settings = settings.with_value(name, getattr(app, name), origin)
    return settings


def _set_variable(name: str, value: str | None) -> None:
    if value is None:
        os.environ.pop(name, None)
    else:
        os.environ[name] = value
