"""The part of a declared service that an ordinary internal destination lacks.

It is stored in the destination's settings, under a key that only ``webhooks/services.py`` can add. On PostgreSQL,
``functions/publish.sql`` reads the retry policies from there.
"""

import json
from dataclasses import asdict, dataclass, field
from functools import lru_cache
from typing import Any, Final

from redrive.domain.event_filter import filter_matches
from redrive.domain.outcome import Category
from redrive.domain.policy import ResolvedPolicy

SERVICE_KEY: Final = "service"
DEFAULT_TIMEOUT_S: Final = 30.0
"""A job type with a longer timeout is a long type, which gets only a share of its service's concurrency by default."""
STILL_RUNNING: Final = 409
"""The status of a delay that means that an earlier attempt is still running. No other delay is stored with a status."""
GATEWAY_TIMEOUTS: Final = (504, 524)
"""The statuses with which a proxy stops waiting for a job that may still be running. 524 is Cloudflare's."""
DEFAULT_SUCCESS_STATUS: Final = 204
"""A catch-all route or a sign-in page responds with 200, which must not complete a job."""
WRONG_SUCCESS_ADVICE: Final = (
    "Check the service's URL: this status is not its success_status (204 by default). "
    "If the job did run, respond with 204, or set success_status (outside redrive.toml, --acknowledge)"
)


def is_wrong_success(category: str | None, status: int | None) -> bool:
    """Return whether an attempt got a 2xx response that its destination does not count as a success."""
    return category == Category.BAD_RESPONSE and status is not None and 200 <= status < 300


@dataclass(frozen=True, slots=True)
class JobTypeRule:
    """The settings of the job types that match a pattern, including the inherited ones."""

    pattern: str
    timeout_s: float
    policy: ResolvedPolicy
    concurrency: int | None


@dataclass(frozen=True, slots=True)
class ServiceRules:
    """A service's declared subscriptions, limits and settings per job type."""

    job_types: tuple[str, ...]
    timeout_s: float
    concurrency: int
    types: tuple[JobTypeRule, ...]
    """The most specific pattern comes first."""
    is_declared: bool = True
    """False once the declaration has been removed. The rules still apply, but operators may change the destination."""
    long_type_count: int = field(default=0, compare=False)
    """Number of known types with a long timeout in ``types`` when the concurrency limits were last set."""
    success_status: int | None = None
    """The only success status, if one is declared. Workers read it from ``acknowledge``."""

    def rule_for(self, event_type: str | None) -> JobTypeRule | None:
        """Return the most specific rule that matches a job type."""
        return next((rule for rule in self.types if filter_matches(rule.pattern, event_type)), None)

    def is_long(self, event_type: str) -> bool:
        """Return whether a job type may run for longer than the default timeout."""
        return (self.rule_for(event_type) or self).timeout_s > DEFAULT_TIMEOUT_S

    def concurrency_of(self, event_type: str) -> int | None:
        """Return a job type's concurrency limit. By default, long types divide half of the service's among them."""
        rule = self.rule_for(event_type)
        if rule is not None and rule.concurrency is not None:
            return rule.concurrency
        if not self.is_long(event_type):
            return None
        # A pattern counts at least twice, which leaves room for a type that has not been published yet.
        shares = sum(1 + ("*" in other.pattern) for other in self.types if other.timeout_s > DEFAULT_TIMEOUT_S)
        return max(1, self.concurrency // 2 // (max(shares, self.long_type_count) if rule else 1))

    def as_dict(self) -> dict[str, Any]:
        """Return the stored form."""
        types = [{**asdict(rule), "policy_version": rule.policy.version} for rule in self.types]
        stored = {**asdict(self), "types": types}
        if self.success_status is None:
            del stored["success_status"]  # keeps the digest of a table that an earlier release applied
        return stored


def with_service(settings_json: str, service: ServiceRules | None) -> str:
    """Add a service's rules to a destination's stored settings."""
    if service is None:
        return settings_json
    settings = {**json.loads(settings_json), SERVICE_KEY: service.as_dict()}
    return json.dumps(settings, sort_keys=True, separators=(",", ":"))


@lru_cache(maxsize=64)
def read_service(settings_json: str) -> ServiceRules | None:
    """Return the rules in an internal destination's stored settings, if it has any."""
    stored = json.loads(settings_json).get(SERVICE_KEY)
    if stored is None:
        return None
    types = tuple(
        JobTypeRule(
            rule["pattern"],
            rule["timeout_s"],
            ResolvedPolicy.from_spec(json.dumps(rule["policy"])),
            rule["concurrency"],
        )
        for rule in stored["types"]
    )
    return ServiceRules(
        tuple(stored["job_types"]),
        stored["timeout_s"],
        stored["concurrency"],
        types,
        stored["is_declared"],
        stored["long_type_count"],
        stored.get("success_status"),
    )


def type_policy(service: ServiceRules | None, event_type: str | None) -> ResolvedPolicy | None:
    """Return a job type's own retry policy, or None if its destination's applies."""
    rule = None if service is None else service.rule_for(event_type)
    return None if rule is None else rule.policy
