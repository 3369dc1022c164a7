"""Records the connection options of ``redrive init`` in the configuration file, so that later commands need none."""

import os
from pathlib import Path
from typing import Any, Final

from redrive.cli.session import CliSession
from redrive.config.editing import add_settings
from redrive.config.settings import FILE, Settings, load
from redrive.domain.hints import without_credentials
from redrive.domain.text import decode_text
from redrive.domain.toml import parse_toml
from redrive.errors import ConfigError
from redrive.ledger import opening

_LEDGER_SELECTORS: Final = ("app", "ledger")


class InitOptions:
    """The options to record. Create it before the session loads its settings, because the profile may be new."""

    def __init__(self, session: CliSession) -> None:
        self._session = session
        self.file = session.config or os.environ.get("REDRIVE_CONFIG", "").rstrip() or FILE
        default_profile = os.environ.get("REDRIVE_PROFILE", "").rstrip() or None
        self._profile = session.profile or default_profile
        self._is_new_profile = False
        self._values = _given_values(session)
        try:
            session.settings  # noqa: B018 - fails if the profile is missing
        except ConfigError as exc:
            if exc.param != "profile" or not self._values or default_profile:
                raise
            session.profile, self._is_new_profile = None, True

    def should_record(self, *, created: bool) -> bool:
        """Return whether to record the options. Commands that already reach a ledger must not be sent to another."""
        if self._is_new_profile:
            return True
        if not (created and self._values):
            return False
        configured = self._load_without_options()
        if any(map(configured.is_set, (*_LEDGER_SELECTORS, *self._values))):
            return False
        if self._profile is None and self._has_profiles():  # they would inherit the values
            return False
        has_default_ledger = Path(str(opening.path(configured.ledger))).exists()
        return not has_default_ledger or opening.is_same_ledger(configured.ledger, self._session.app().url)

    def record(self, *, created: bool) -> bool:
        """Record the options if that is safe, and return whether the file changed. Hints then omit the options."""
        output, names = self._session.out, ", ".join(self._values)
        if self.should_record(created=created) and add_settings(Path(self.file), self._values, self._profile):
            output.note(f"recorded {names} in {self.file}" + (f" [profile.{self._profile}]" if self._profile else ""))
            if output.hints.password_note:
                output.note("the ledger's password was not recorded; supply it in PGPASSWORD or ~/.pgpass")
            output.hints = output.hints.without(*self._redundant_options())
            return True
        if self._is_new_profile:
            output.hints = output.hints.without("profile")
            output.warn(f"profile {self._profile!r} could not be added to {self.file}")
        elif len(self._redundant_options()) < len(self._values):
            output.note(f"other commands need the same options, unless you set {names} in {self.file}")
        return False

    def _redundant_options(self) -> list[str]:
        configured = self._load_without_options()
        return [name for name, value in self._values.items() if getattr(configured, name) == value]

    def _load_without_options(self) -> Settings:
        return load(config=self._session.config, profile=self._profile, resolve=())

    def _has_profiles(self) -> bool:
        pyproject_table = _read_toml("pyproject.toml").get("tool", {}).get("redrive", {})
        return "profile" in _read_toml(self.file) or "profile" in pyproject_table


def _given_values(session: CliSession) -> dict[str, str]:
    """Return the user's ``--app`` and ``--ledger`` without credentials, and the ``--environment`` that they need."""
    names = (*_LEDGER_SELECTORS, "environment")
    values = {name: session.flags[name] for name in names if name in session.out.hints.options}
    if "ledger" in values:
        values["ledger"] = without_credentials(values["ledger"])
    selects_ledger = any(name in values for name in _LEDGER_SELECTORS)  # an environment alone selects none
    can_be_stored = all(values.values())  # a URL whose credentials cannot be found has become None
    return values if selects_ledger and can_be_stored else {}


def _read_toml(name: str) -> dict[str, Any]:
    return parse_toml(decode_text(Path(name).read_bytes(), name), name) if Path(name).exists() else {}
