"""Reads the ``[services]`` table of the configuration."""

import hashlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any, Final

from redrive.domain.event_filter import EventFilter, filter_matches
from redrive.domain.internal import DEFAULT_CONCURRENCY
from redrive.domain.limits import Limit
from redrive.domain.options import Option, Reader, errors_at, integer, integer_in, read_table, string
from redrive.domain.policy import WEBHOOKS, OnUnknown, ResolvedPolicy, policy_from_table
from redrive.domain.services import DEFAULT_SUCCESS_STATUS, DEFAULT_TIMEOUT_S, JobTypeRule, ServiceRules
from redrive.domain.values import check_slug, duration_us
from redrive.errors import InvalidInput
from redrive.webhooks.internal_settings import internal_settings
from redrive.webhooks.secrets import parse_ref
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings, SigningSecret
from redrive.webhooks.url import parse_url

MAX_TYPE_RULES: Final = 200


@dataclass(frozen=True, slots=True)
class ServiceDeclaration:
    """One ``[services.NAME]`` table."""

    url: str = field(repr=False)
    """A URL or ``env:NAME``."""
    secrets: tuple[str, ...]
    policy: ResolvedPolicy
    rules: ServiceRules
    keys: frozenset[str] = field(compare=False)
    """The settings that the table states, and so does not leave to their defaults."""

    @property
    def summary(self) -> str:
        """The job types and address, without the URL's path, which may contain a token."""
        address = self.url if self.url.startswith("env:") else parse_url(self.url).origin
        return f"{', '.join(self.rules.job_types)} to {address}"

    @property
    def longest_timeout_s(self) -> float:
        """The longest timeout of any job type."""
        return max([self.rules.timeout_s, *(rule.timeout_s for rule in self.rules.types)])

    def resolve_url(self) -> str:
        """Return the URL, which is empty if its variable is not set in this process."""
        return os.environ.get(self.url.removeprefix("env:"), "").strip() if self.url.startswith("env:") else self.url

    def digest(self) -> str | None:
        """Return a hash of the declaration, or None if its URL's variable is not set in this process."""
        contents = (url := self.resolve_url(), self.secrets, self.policy.version, self.rules.as_dict())
        return hashlib.sha256(json.dumps(contents, sort_keys=True).encode()).hexdigest()[:16] if url else None

    def applied_to(self, base: DestinationSettings) -> DestinationSettings:
        """Return ``base`` with the declared settings, other than the URL."""
        return replace(
            base,
            acknowledge=str(self.rules.success_status) if self.rules.success_status else base.acknowledge,
            event_types=self.rules.job_types,
            secrets=tuple(map(SigningSecret, self.secrets)),
            policy=self.policy,
            timeouts=base.timeouts._for_job(self.rules.timeout_s),
            allow_http=parse_url(base.url).scheme == "http",
            reports_outcomes=True,
        )


def _read_url(raw: object, name: str) -> str:
    url: str = string(raw, name)
    with errors_at(name):
        (parse_ref if url.startswith("env:") else parse_url)(url)
    return url


def _read_strings(raw: object, name: str) -> tuple[str, ...]:
    return tuple(string(item, name) for item in (raw if isinstance(raw, list) else [raw]))


def _read_timeout(raw: Any, name: str) -> float:
    timeout_s = duration_us(raw, name) / 1e6
    with errors_at(name):
        return Timeouts(total=timeout_s).total


def _read_concurrency(raw: object, name: str) -> int | None:
    concurrency = integer(raw, name)
    with errors_at(name):
        return Limit(concurrency=concurrency).concurrency


def _read_types(raw: object, name: str) -> dict[str, dict[str, Any]]:
    if not isinstance(raw, Mapping) or len(raw) > MAX_TYPE_RULES:
        raise InvalidInput(f'{name} must have at most {MAX_TYPE_RULES} tables, such as [{name}."jobs.report"]')
    tables = {}
    for pattern, table in raw.items():
        with errors_at(name):
            EventFilter.parse(pattern)
        if isinstance(table, Mapping) and any(isinstance(value, Mapping) for value in table.values()):
            hint = f'put a type with dots in quotes, as in [{name}."jobs.report"], and its settings directly below'
            raise InvalidInput(f"{name}.{pattern} cannot contain a table", hint=hint)
        tables[pattern] = read_table(table, _TYPE_READERS, f'{name}."{pattern}"')
    return tables


OPTIONS: Final = {
    "url": Option(_read_url, "URL that receives the jobs, or ``env:NAME``.", default_text="required"),
    "secret": Option(
        _read_strings,
        "Signing secret, as ``env:NAME`` or ``file:/absolute/path``. With a list, each one signs.",
        default_text="required",
    ),
    "job_types": Option(_read_strings, "Types or patterns that the service runs.", default_text="required"),
    "timeout": Option(_read_timeout, "Time that a job has to respond.", DEFAULT_TIMEOUT_S, unit="s"),
    "concurrency": Option(_read_concurrency, "Maximum running jobs across all workers.", DEFAULT_CONCURRENCY),
    "success_status": Option(
        integer_in(200, 299), "The only status that completes a job.", default_text=str(DEFAULT_SUCCESS_STATUS)
    ),
    "types": Option(_read_types, "A table of settings for each type or pattern.", default_text="none"),
}
_POLICY_READERS: Final[dict[str, Reader]] = {item.name: lambda raw, name: raw for item in fields(ResolvedPolicy)}
_TYPE_READERS: Final[dict[str, Reader]] = {
    "timeout": _read_timeout,
    "concurrency": _read_concurrency,
    **_POLICY_READERS,
}


def parse_services(table: Mapping[str, Any]) -> dict[str, ServiceDeclaration]:
    """Validate the declarations, without reading any variable or secret."""
    return {check_slug(name, "service name"): _parse_service(f"services.{name}", table[name]) for name in sorted(table)}


def _parse_service(path: str, table: object) -> ServiceDeclaration:
    values = read_table(table, {**OPTIONS, **_POLICY_READERS}, path)
    for key, example in (("url", '"env:JOBS_URL"'), ("secret", '"env:JOBS_SECRET"'), ("job_types", '["jobs.**"]')):
        if not values.get(key):
            raise InvalidInput(f"{path}.{key} is required", hint=f"for example {key} = {example}")
    with errors_at(path):
        rules = ServiceRules(
            job_types=tuple(sorted(set(values["job_types"]))),
            timeout_s=values.get("timeout", DEFAULT_TIMEOUT_S),
            concurrency=values.get("concurrency", DEFAULT_CONCURRENCY),
            types=(),
            success_status=values.get("success_status"),
        )
        service = ServiceDeclaration(
            values["url"], values["secret"], _read_policy(values, WEBHOOKS), rules, frozenset(values)
        )
        internal_settings(service.applied_to(DestinationSettings("https://example.com/")))
    tables = dict(sorted(values.get("types", {}).items(), key=lambda item: _specificity(item[0])))
    types = []
    for pattern in reversed(tables):
        with errors_at(f'{path}.types."{pattern}"'):
            types.append(_build_rule(service, pattern, tables))
    return replace(service, rules=replace(rules, types=tuple(types)))


def _build_rule(service: ServiceDeclaration, pattern: str, tables: Mapping[str, Mapping[str, Any]]) -> JobTypeRule:
    """Combine the ``tables`` that cover a pattern, of which the most specific comes last."""
    rules = service.rules
    if not any(EventFilter.parse(text).overlaps(EventFilter.parse(pattern)) for text in rules.job_types):
        raise InvalidInput("the type matches none of job_types", hint="correct it, or add it to job_types")
    values = {key: value for other, table in tables.items() if _covers(other, pattern) for key, value in table.items()}
    policy = _read_policy(values, service.policy)
    return JobTypeRule(pattern, values.get("timeout", rules.timeout_s), policy, values.get("concurrency"))


def _read_policy(values: Mapping[str, Any], base: ResolvedPolicy) -> ResolvedPolicy:
    policy = policy_from_table({key: value for key, value in values.items() if key in _POLICY_READERS}, base)
    if policy.on_unknown is OnUnknown.CONFIRM:
        raise InvalidInput("on_unknown must be retry or hold, because a service has no confirm function")
    return policy


def _specificity(pattern: str) -> tuple[int, int, bool, str]:
    segments = pattern.split(".")
    return sum("*" not in segment for segment in segments), len(segments), segments[-1] != "**", pattern


def _covers(broad: str, narrow: str) -> bool:
    """Return whether every type that matches ``narrow`` also matches ``broad``."""
    return filter_matches(broad, narrow) and filter_matches(broad, narrow.replace("**", "*.*"))
