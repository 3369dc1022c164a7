"""Compares a service's stored and declared settings, in the terms of ``redrive.toml``."""

import json
from collections.abc import Collection
from typing import NamedTuple

from redrive.domain.policy import WEBHOOKS, ResolvedPolicy, policy_table
from redrive.domain.services import DEFAULT_TIMEOUT_S, ServiceRules
from redrive.domain.units import SECOND, duration_text
from redrive.errors import ConfigError
from redrive.ledger.tables.destinations import DestinationRow
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url


class ServiceChange(NamedTuple):
    """A service's stored state, if it has one, and the state that the file declares."""

    name: str
    row: DestinationRow | None
    previous: DestinationSettings | None
    settings: DestinationSettings
    rules: ServiceRules

    def describe(self) -> str:
        """Name the service and its changes. Secrets, and a URL's path and query, are never quoted."""
        return f"{self.name} ({', '.join(self._differences()) or 'types'})"

    def refuse_silent_reset(self, declared_keys: Collection[str]) -> None:
        """Refuse to adopt a destination if the file omits its customised timeout or retry policy."""
        if self.previous is None or not self._is_adoption:
            return
        defaults = _job_values(DEFAULT_TIMEOUT_S, WEBHOOKS)
        lines = [
            f"{key} = {json.dumps(value)}"
            for key, value in _job_values(self.previous.timeouts.total, self.previous.policy).items()
            if key not in declared_keys and value != defaults[key]
        ]
        if lines:
            raise ConfigError(
                f"services.{self.name} would reset customised settings of destination {self.name} to their defaults",
                param="services",
                hint="\n".join([f"add these lines to [services.{self.name}], with these or new values:", *lines]),
            )

    @property
    def _is_adoption(self) -> bool:
        return (
            self.rules.is_declared and self.row is not None and not (self.row.service and self.row.service.is_declared)
        )

    def _differences(self) -> list[str]:
        if self.row is None or self.previous is None:
            return ["new"]
        if not self.rules.is_declared:
            return ["no longer declared"]
        old, new = _values(self.previous, self.row.service), _values(self.settings, self.rules)
        differences = ["now declared"] if self._is_adoption else []
        if self.previous.url != self.settings.url and old["url"] == new["url"]:
            differences.append("url path or query")
        if self.previous.secrets != self.settings.secrets:
            differences.append("secret")
        return differences + [
            f"{key} {old.get(key, 'default')} -> {new.get(key, 'default')}"
            for key in old | new
            if old.get(key) != new.get(key)
        ]


def _job_values(timeout_s: float, policy: ResolvedPolicy) -> dict[str, object]:
    return {"timeout": duration_text(round(timeout_s * SECOND)), **policy_table(policy)}


def _values(settings: DestinationSettings, rules: ServiceRules | None) -> dict[str, object]:
    """Return the settings by key, without those that a type inherits from its service."""
    inherited = _job_values(settings.timeouts.total, settings.policy)
    job_types = list(rules.job_types if rules else settings.event_types)
    values = {"url": parse_url(settings.url).origin, "job_types": job_types, **inherited}
    if rules is not None:
        values["concurrency"] = rules.concurrency
        if rules.success_status:
            values["success_status"] = rules.success_status
        for rule in rules.types:
            own = _job_values(rule.timeout_s, rule.policy) | {"concurrency": rule.concurrency}
            values |= {f'types."{rule.pattern}".{key}': own[key] for key in own if own[key] != inherited.get(key)}
    return values
