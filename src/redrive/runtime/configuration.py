"""Completes an application with the configured settings, and refuses those that contradict its code.

The settings can change after the application is created: ``manage.py redrive`` may select a profile, and a test skips
them. So the application records the values that the settings have replaced, and restores them first.
"""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from redrive.config.assignments import Assignment, assignments
from redrive.config.settings import ENDPOINT_ADDRESS_SETTINGS, Settings, current_settings, resolve_reference
from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.runtime.engine_binding import DEFAULT_LEDGER, EngineBinding

_IDENTITY: Final = ("ledger", "environment")
"""The settings that even a command-line option cannot override, because the application enqueues to that ledger."""
_KEPT_FOR_TEST_DATABASES: Final = ("secret_keys", "signature_formats", "endpoint_template", *ENDPOINT_ADDRESS_SETTINGS)
"""The settings that tests of endpoints need. They name no ledger, broker or receiver."""
_COMPARED_BY: Final[Mapping[str, Callable[[Any], object]]] = {
    "secret_keys": lambda keys: keys._sources,
    "endpoint_template": lambda template: template._spec,
    "schedules": lambda table: {name: replace(entry, timing=str(entry.timing)) for name, entry in table.items()},
}
"""The content of the values that have no equality of their own."""


class Configured(EngineBinding):
    """The part of :class:`~redrive.app.Redrive` that applies the configuration."""

    name: str
    """The application's name, which tells it from other applications that share the ledger."""
    _settings: Settings
    _settings_directory: str | None = None
    """The directory whose configuration applies. Child processes read it again, even after a change of directory."""
    _arguments: frozenset[str] = frozenset()
    """The arguments that the code has passed. They count as a choice even if they have the default value."""
    _assignments: tuple[Assignment, ...] = ()
    _replaced: tuple[tuple[Assignment, Any], ...] = ()
    """Each value that was assigned, with the one that it replaced."""
    _skip_reasons: frozenset[str] = frozenset()

    def _load_settings(self, **arguments: object) -> None:
        """Apply the process's settings to a new application. An argument that is None was omitted."""
        self._arguments = frozenset(name for name, value in arguments.items() if value is not None)
        with contextlib.suppress(FileNotFoundError):  # a deploy has deleted the working directory
            self._settings_directory = os.getcwd()  # noqa: PTH109 - it is sent as JSON
        self._apply_settings(current_settings())
        self._refuse_conflicts(in_use=False)

    def _apply_settings(self, settings: Settings) -> None:
        """Replace the previous settings. Only a command-line option replaces a value that the code has chosen."""
        for name in ("ledger", "mechanism"):
            with contextlib.suppress(ConfigError):  # raised again at first use: a test or an image build needs neither
                settings = resolve_reference(settings, name)
        self._settings = settings
        names = (name for name in settings.origins if not settings.is_reference(name))
        if self._skip_reasons:
            kept = ("environment", "name", *(() if "sandbox" in self._skip_reasons else _KEPT_FOR_TEST_DATABASES))
            names = (name for name in names if settings.is_flag(name) or name in kept)
        settings = settings.only(list(names))
        changes: dict[tuple[str, str | None], Any] = {
            (item.attribute, item.part): previous for item, previous in self._replaced if self._has_value(item)
        }
        self._assignments, replaced = tuple(assignments(settings)), []
        if self._bound_engine is not None:
            changes.pop(("url", None), None)
        elif "ledger" not in self._arguments and settings.is_set("ledger"):
            self._assignments += (Assignment("ledger", "ledger", "url", settings.ledger, DEFAULT_LEDGER),)
        for item in self._assignments:
            own = changes.get((item.attribute, item.part), self._read(item))
            overrides = settings.is_flag(item.setting) and item.setting not in _IDENTITY
            if overrides or not self._is_chosen(item, own):
                changes[item.attribute, item.part] = item.value
                replaced.append((item, own))
        self._replaced = tuple(replaced)
        self._write(changes)

    def _keep_settings(self) -> None:
        """Keep the configured values as the application's own, so that assigning another is no conflict."""
        self._settings, self._assignments, self._replaced = Settings(), (), ()

    @property
    def _directory_for_children(self) -> str | None:
        """The directory whose configuration a child process must read, or None if it must read none."""
        return self._settings_directory if self._settings.origins and not self._skip_reasons else None

    def _skip_settings(self, reason: str, is_skipped: bool) -> None:
        """Withdraw the settings during a test, or apply them again. The environment and the name stay."""
        reasons = self._skip_reasons | {reason} if is_skipped else self._skip_reasons - {reason}
        if reasons != self._skip_reasons:
            self._skip_reasons = reasons
            self._apply_settings(self._settings)

    @contextlib.contextmanager
    def _skipping_settings(self) -> Iterator[None]:
        try:
            self._skip_settings("sandbox", True)
            yield
        finally:
            self._skip_settings("sandbox", False)

    def _refuse_conflicts(self, *, in_use: bool = True) -> None:
        """Raise :class:`ConfigError` if the application and the settings have different values.

        The ledger and its environment are compared only ``in_use``: until then, ``bind()`` or a test can change them.
        """
        settings = self._settings
        if self._skip_reasons:
            settings = settings.only(filter(settings.is_flag, settings.origins))
        if in_use:
            self._refuse_other_ledger(resolve_reference(resolve_reference(settings, "ledger"), "mechanism"))
        for item in self._assignments:
            if not (item.is_fallback or item.setting in _IDENTITY or self._skip_reasons or self._has_value(item)):
                is_entry = item.part is not None and item.argument == item.setting
                name = f"{item.setting}.{item.part}" if is_entry else item.setting
                raise ConfigError(
                    f"{settings.origin(item.setting)} and {self._name_argument(item.argument)} "
                    f"set different values for {name}",
                    param=item.setting,
                    hint="keep the value that you want in one place, and remove the other",
                )

    def _refuse_other_ledger(self, settings: Settings) -> None:
        if settings.is_set("ledger") and settings.ledger != self.url:
            is_remote = settings.ledger.startswith(("http://", "https://"))
            if is_remote or not opening.is_same_ledger(settings.ledger, self.url):
                source = self._name_argument("ledger") if self._bound_engine is None else "the engine passed to bind()"
                raise ConfigError(
                    f"{settings.origin('ledger')} sets ledger {opening.redact_url(settings.ledger)}, "
                    f"but {source} uses {opening.redact_url(self.url)}",
                    param="ledger",
                    hint="keep the URL of the ledger that has your jobs, and remove or correct the other",
                )
        if settings.is_set("environment") and settings.environment != self.environment:
            raise ConfigError(
                f"{settings.origin('environment')} sets environment {settings.environment}, "
                f"but {self._name_argument('environment')} uses {self.environment}",
                param="environment",
                hint="keep the name that the ledger has, and remove the other",
            )

    def _name_argument(self, argument: str) -> str:
        """Return the place in the code where an argument is set, for an error message."""
        return f"Redrive({argument}=...)"

    def _is_chosen(self, item: Assignment, own: Any) -> bool:
        """Return whether a value is the choice of the application's code, rather than a default."""
        if item.setting == "slots":
            return not replace(self._worker, slots=own)._has_default_slots
        is_whole = not item.is_fallback and (item.part is None or item.argument.endswith("address_policy"))
        return (is_whole and item.argument in self._arguments) or own not in (item.default, None, {})

    def _has_value(self, item: Assignment) -> bool:
        own = self._read(item)
        if own is not None and (content := _COMPARED_BY.get(item.setting)):
            return content(own) == content(item.value)
        return bool(own == item.value)

    def _read(self, item: Assignment) -> Any:
        whole = getattr(self, item.attribute)
        if item.part is None:
            return whole
        return whole.get(item.part) if isinstance(whole, Mapping) else getattr(whole, item.part, item.default)

    def _write(self, changes: Mapping[tuple[str, str | None], Any]) -> None:
        """Assign the parts of each attribute together, because they are validated together."""
        parts: dict[str, dict[str, Any]] = {}
        for (attribute, part), value in changes.items():
            if part is not None:
                parts.setdefault(attribute, {})[part] = value
            elif attribute != "url":
                setattr(self, attribute, value)
            elif value != self.url:
                self.url = self._initial_url = value
        for attribute, values in parts.items():
            whole = getattr(self, attribute)
            if isinstance(whole, Mapping):
                whole = {key: entry for key, entry in {**whole, **values}.items() if entry is not None}
            else:  # only the endpoints' address policy can be None
                whole = replace(whole or Settings().addresses(), **values)
            setattr(self, attribute, whole)
