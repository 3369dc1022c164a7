"""Applies the configuration file's replay rules to a console or API that another application serves."""

from __future__ import annotations

import logging

from redrive.config.hosted import is_for_ledger, load_hosted
from redrive.domain.recovery_rules import RecoveryRules

_log = logging.getLogger("redrive.config")


def with_file_rules(rules: RecoveryRules, ledger: str, environment: str) -> RecoveryRules:
    """Combine an application's replay rules with the ``[recovery]`` table that the ``redrive`` command would read.

    The table replaces the default rules. It can only tighten rules that were set in code, or those of an application
    whose ledger or environment differs from the configured one.

    Raises:
        ConfigError: The configuration file is invalid.
    """
    settings = load_hosted()
    if not settings.is_set("recovery"):
        return rules
    if rules == RecoveryRules() and is_for_ledger(settings, ledger, environment):
        return settings.recovery
    combined = rules.tightened_by(settings.recovery)
    if combined != settings.recovery:
        _log.warning(
            "the application's replay rules are stricter than [recovery] in %s; enforcing: %s",
            settings.origin("recovery"),
            combined,
        )
    return combined
