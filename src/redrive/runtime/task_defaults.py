"""Application-wide defaults for the options of handlers and tasks."""

import functools
from collections.abc import Callable, Mapping
from typing import Any, Final, cast

from redrive.domain.job_options import (
    callback_name,
    check_expires_duration,
    check_priority,
    check_retry_on,
)
from redrive.domain.policy import JOBS, OnUnknown, Policy, ResolvedPolicy
from redrive.domain.pools import check_pool
from redrive.domain.spelling import did_you_mean
from redrive.domain.values import duration_us
from redrive.errors import ConfigError
from redrive.process.argument_types import require_type
from redrive.worker.jobs import TaskDefaults
from redrive.worker.outcomes import check_outcomes
lazy from redrive.runtime.internals import AppInternals

_FLAGS: Final = ("idempotent", "store_error_message", "store_result", "isolate", "sensitive")
_POLICY_OPTIONS: Final = ("policy", "max_attempts", "unknown")
_BUILT_IN: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("timeout", "outcomes", "pool", "expires", "retry_on", "on_failure")),
    **dict.fromkeys(_FLAGS, False),
    "priority": 2,
}
"""The options of redrive's own handlers, which with a resolved ``policy`` override every default."""


def check_task_defaults(defaults: object) -> Mapping[str, Any]:
    """Validate ``task_defaults`` and return a read-only copy, or raise :class:`InvalidInput`."""
    if not isinstance(defaults, Mapping):
        raise ConfigError(f"task_defaults must be a dictionary, not {type(defaults).__name__}", param="task_defaults")
    known = sorted(TaskDefaults.__annotations__)
    for name, value in defaults.items():
        if name not in known:
            hint = did_you_mean(str(name), known, f"the options are {', '.join(known)}")
            raise ConfigError(f"task_defaults has no option {name!r}", param="task_defaults", hint=hint)
        expected = bool if name in _FLAGS else Policy if name == "policy" else object
        if not isinstance(value, expected):
            raise ConfigError(f"{name} in task_defaults must be a {expected.__name__}", param=name)
    check_priority(defaults.get("priority", 2))
    JOBS.overlay(policy_of_options(*map(defaults.get, _POLICY_OPTIONS)))
    for name, check in (
        ("timeout", check_timeout),
        ("outcomes", check_outcomes),
        ("pool", check_pool),
        ("retry_on", check_retry_on),
        ("on_failure", callback_name),
        ("expires", check_expires_duration),
    ):
        if defaults.get(name) is not None:
            check(defaults[name])
    return frozendict(defaults)


def policy_of_options(policy: Policy | None, max_attempts: int | None, unknown: OnUnknown | str | None) -> Policy:
    """Combine the three options that set retry policy fields. The two shorthands overlay ``policy``."""
    if unknown is not None and unknown not in list(OnUnknown):
        raise ConfigError("unknown must be retry, hold or confirm", param="unknown")
    shorthands = Policy(max_attempts=max_attempts, on_unknown=unknown)
    if policy is None:
        return shorthands
    require_type(policy, Policy, "policy")
    return policy.overlay(shorthands)


def check_timeout(timeout: Any) -> float:
    """Convert a handler's time limit to seconds, or raise :class:`InvalidInput`."""
    if (timeout_us := duration_us(timeout, "timeout")) == 0:
        raise ConfigError("timeout must be greater than 0, or None for no limit", param="timeout")
    return timeout_us / 1e6


def with_task_defaults[F: Callable[..., Any]](handler: F) -> F:
    """Make the ``handler`` method take its omitted options from the application's defaults.

    An option that is passed overrides the default even if it has the method's own default value, as in
    ``timeout=None``. The exception is ``policy``, which overrides only the fields that it sets.
    """

    @functools.wraps(handler)
    def register(self: Any, *args: Any, **options: Any) -> Any:
        overridden = options.keys() - {"policy"}
        defaults = {name: value for name, value in self._task_defaults.items() if name not in overridden}
        inherited = policy_of_options(*(defaults.pop(name, None) for name in _POLICY_OPTIONS))
        own = policy_of_options(*(options.pop(name, None) for name in _POLICY_OPTIONS))
        decorator = handler(self, *args, policy=inherited.overlay(own), **{**defaults, **options})
        if "store_error_message" in defaults | options:
            self._explicit_message_handlers.add(args[0] if args else options["name"])
        return decorator

    return cast("F", register)


def stores_error_messages(app: AppInternals) -> bool:
    """Return whether error messages are stored for jobs without an option of their own, such as HTTP jobs."""
    return bool(app.task_defaults.get("store_error_message", app.stores_error_messages))


def register_built_in(app: AppInternals, name: str, policy: ResolvedPolicy, function: Callable[..., Any]) -> None:
    """Register one of redrive's own handlers, to which the application's defaults do not apply."""
    app.handler(name, policy=policy, **_BUILT_IN)(function)
