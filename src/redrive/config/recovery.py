"""Applies the configuration file's replay rules to a console or API that another application serves."""

from __future__ import annotations

import logging
import os

from redrive.config.settings import load
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger import opening
from redrive.webhooks.secrets import resolve_setting

_log = logging.getLogger("redrive.config")


def with_file_rules(rules: RecoveryRules, ledger: str, environment: str) -> RecoveryRules:
    """Combine an application's replay rules with the ``[recovery]`` table that the ``redrive`` command would read.

    The table replaces the default rules. It can only tighten rules that were set in code, or those of an application
    whose ledger or environment differs from the configured one.

    Raises:
        ConfigError: The configuration file is invalid.
    """
    # The host application may define REDRIVE_ variables of its own, which load() would reject.
    variables = ("REDRIVE_CONFIG", "REDRIVE_PROFILE", "REDRIVE_LEDGER", "REDRIVE_ENVIRONMENT")
    settings = load(environ={name: os.environ.get(name, "") for name in variables}, resolve=())
    if not settings.is_set("recovery"):
        return rules
    configured = resolve_setting(settings.ledger, "ledger")
    remote = configured.startswith(("http://", "https://"))
    other_ledger = settings.is_set("ledger") and (remote or not opening.is_same_ledger(configured, ledger))
    other_environment = settings.is_set("environment") and settings.environment != environment
    if rules == RecoveryRules() and not other_ledger and not other_environment:
        return settings.recovery
    combined = rules.tightened_by(settings.recovery)
    if combined != settings.recovery:
        _log.warning(
            "the application's replay rules are stricter than [recovery] in %s; enforcing: %s",
            settings.origin("recovery"),
            combined,
        )
    return combined
