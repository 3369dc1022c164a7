"""Keeps internal destinations in step with the ``[services]`` table.

The ledger remembers the digest of every table that it has applied, and applies each only once. A process that starts
with an earlier table therefore cannot undo a later one. Applying a table never ends a destination or leaves a job type
without one, because the previous version of the application may still publish it.
"""

from __future__ import annotations

import hashlib
import json
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from redrive.domain.event_filter import EventFilter, matches_any
from redrive.domain.gates import Gate, GateKind
from redrive.domain.internal import NO_OWNER, delivery_handler
from redrive.domain.options import errors_at
from redrive.domain.services import ServiceRules
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.ledger import features
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, check_from_error, ok, warning
from redrive.ledger.limits import gates, service_limits
from redrive.ledger.limits.gate_names import display_name
from redrive.ledger.limits.gates import CONFIGURATION
from redrive.ledger.maintenance.service_tables import APPLIED, IN_USE
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations, event_type_uses
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.internal_settings import internal_settings, take_over_types, unsubscribe_command
from redrive.webhooks.model import load
from redrive.webhooks.saving import insert_destination, new_destination_id, update_destination
from redrive.webhooks.secret_checks import refuse_malformed_secrets
from redrive.webhooks.secrets import SecretCache, SecretUnavailable, parse_ref
from redrive.webhooks.service_changes import ServiceChange
from redrive.webhooks.service_options import ServiceDeclaration, without_success_rules
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url

_FORCE_COMMAND: Final = "redrive init --force-services"


class DeclaredServices:
    """The services that one process declares. Methods block."""

    def __init__(self, ledger: Ledger, declared: Mapping[str, ServiceDeclaration], guard: AddressPolicy) -> None:
        self._ledger = ledger
        self._declared = declared
        self._guard = guard
        self._urls = {name: service.resolve_url() for name, service in declared.items()}
        contents = [
            (name, self._urls[name], service.secrets, service.policy.version, service.rules.as_dict())
            for name, service in declared.items()
        ]
        self._digest = hashlib.sha256(json.dumps(contents, sort_keys=True).encode()).hexdigest()

    def apply(self, *, force: bool = False, actor: str = CONFIGURATION) -> list[str]:
        """Apply the declarations, and describe each changed service. :meth:`check` explains any others.

        With ``force``, apply them even if they have been replaced, or if they take event types from tenants.
        """
        if not all(self._urls.values()) or (not force and self._ledger.read_sync(self._was_applied)):
            return []

        def write(tx: Tx, now: int) -> list[str]:
            tx.rows(sql("gates_lock"))  # serializes concurrent starts
            if not force and self._was_applied(tx):
                return []
            for row in _internal_rows(tx).values():
                tx.rows(sql("destination_lock"), (row.destination_id,))
            limits, changes = service_limits.read_concurrency(tx), list(self._changes(tx))
            if not self._was_applied(tx):  # a forced rollback restores its defaults on purpose
                self._refuse_silent_resets(changes)
            for change in changes:
                _save(tx, now, change, actor, reason=_FORCE_COMMAND if force else None)
            service_limits.update_limits(tx, now, limits)
            tx.run(sql("maintenance_set"), (APPLIED + self._digest, now))
            return [change.describe() for change in changes]

        return self._ledger.transact_sync(write, "operator")

    def check(self) -> list[CheckResult]:
        """Report every difference between the declarations and the ledger."""
        if unset := [self._declared[name].url for name, url in self._urls.items() if not url]:
            problem = f"this process cannot apply or compare [services], because {', '.join(unset)} is not set"
            return [warning("services", problem, "set the variable wherever workers start")]
        try:
            return self._ledger.read_sync(lambda tx: list(self._findings(tx)))
        except InvalidInput as exc:
            return [check_from_error("services", exc)]

    def record_use(self) -> None:
        """Record that a worker is running with these declarations, whether or not they are in effect."""
        if all(self._urls.values()):
            marker = IN_USE + self._digest
            self._ledger.transact_sync(lambda tx, now: tx.run(sql("maintenance_set"), (marker, now)))

    def _refuse_silent_resets(self, changes: list[ServiceChange]) -> None:
        for change in changes:
            if change.name in self._declared:
                change.refuse_silent_reset(self._declared[change.name].keys)

    def _was_applied(self, tx: Tx) -> bool:
        return bool(tx.rows(sql("maintenance_ran"), (APPLIED + self._digest,)))

    def _changes(self, tx: Tx) -> Iterator[ServiceChange]:
        rows = _internal_rows(tx)
        for name in sorted({*rows, *self._declared}):
            row = rows.get(name)
            stored_rules = None if row is None else row.service
            previous = None if row is None else load(tx, row).settings
            with errors_at(f"services.{name}", param="services", kind=ConfigError):
                if name in self._declared:
                    settings, rules = self._settings(name, previous, stored_rules), self._declared[name].rules
                elif previous is not None and stored_rules is not None:
                    settings, rules = previous, replace(stored_rules, job_types=(), is_declared=False)
                else:
                    continue
                kept_filters = [] if previous is None else self._kept_filters(tx, name, previous.event_types)
                settings = replace(settings, event_types=tuple(sorted({*rules.job_types, *kept_filters})))
            if (settings, rules) != (previous, stored_rules):
                yield ServiceChange(name, row, previous, settings, rules)

    def _settings(
        self, name: str, previous: DestinationSettings | None, stored_rules: ServiceRules | None
    ) -> DestinationSettings:
        """Return a service's checked settings. An adopted destination keeps those that a table cannot declare."""
        url = self._urls[name]
        base = DestinationSettings(url) if previous is None else replace(previous, url=url)
        settings = internal_settings(self._declared[name].applied_to(without_success_rules(base, stored_rules)))
        settings.target(self._guard.for_service(parse_url(url).port))
        refuse_malformed_secrets(settings, previous)
        return settings

    def _kept_filters(self, tx: Tx, name: str, filters: tuple[str, ...]) -> list[str]:
        """Return a service's subscriptions without the types that have moved to another service."""
        own = self._declared[name].rules.job_types if name in self._declared else ()
        declared = [EventFilter.parse(text) for service in self._declared.values() for text in service.rules.job_types]
        others = [item for item in declared if item.text not in own]
        moved = [text for text in filters if any(map(EventFilter.parse(text).overlaps, others))]
        remaining = [
            *(text for text in filters if text not in moved),
            *event_type_uses.list_types(tx, moved, as_jobs=True),
        ]
        return [text for text in remaining if "*" in text or not matches_any(declared, text)]

    def _findings(self, tx: Tx) -> Iterator[CheckResult]:
        if changes := list(self._changes(tx)):
            problem = "this file's [services] table is not in effect"
            differences = f"applying it would change {', '.join(change.describe() for change in changes)}"
            if self._was_applied(tx):
                advice = f"deploy the later file and variables, or to return to these, run: {_FORCE_COMMAND}"
                yield warning("services", f"{problem}, because a later one has replaced it; {differences}", advice)
            else:
                self._refuse_silent_resets(changes)
                yield warning("services", f"{problem}; {differences}", "to apply it, run: redrive init")
            return
        for name, row in _internal_rows(tx).items():
            if row.service is not None:
                yield self._check_service(name, destinations.filters_of(tx, row.destination_id))
                yield from _check_long_types(tx, row, row.service)
        for gate, declared in service_limits.read_concurrency(tx).items():
            actual = gates.get_limit(tx, gate).concurrency
            if actual not in (None, declared):
                yield ok(
                    "services", f"a limit on {display_name(tx, gate)} replaces concurrency {declared} with {actual}"
                )

    def _check_service(self, name: str, filters: list[str]) -> CheckResult:
        label, service = f"service {name}", self._declared.get(name)
        if service is None:
            unsubscribe = f"run: {unsubscribe_command(name)}; then " if filters else ""
            advice = f"once it has no more jobs, {unsubscribe}run: redrive destination remove {name} --reason TEXT"
            return warning(label, f"{name} is no longer declared, but still gets its jobs", advice)
        try:
            for ref in service.secrets:
                SecretCache().resolve(parse_ref(ref))
        except SecretUnavailable as exc:
            return warning(label, exc.message, f"workers need it to sign the requests of service {name}")
        if kept := [text for text in filters if text not in service.rules.job_types]:
            options = " ".join(f"--event-type {shlex.quote(text)}" for text in service.rules.job_types)
            advice = (
                f"once they are no longer published, run: redrive destination change {name} {options} --reason TEXT"
            )
            return warning(label, f"{name} still gets {', '.join(kept)} jobs, which job_types no longer lists", advice)
        return ok(label, service.summary)


def forget_applied(tx: Tx) -> None:
    """Let any table be applied again, as in a new ledger."""
    markers = tx.rows(sql("maintenance_jobs"), (f"{APPLIED}%",))
    tx.many(sql("maintenance_forget"), [(marker,) for marker, _ in markers])


def _check_long_types(tx: Tx, row: DestinationRow, service: ServiceRules) -> Iterator[CheckResult]:
    total = gates.get_limit(tx, Gate(GateKind.DESTINATION, row.destination_id)).concurrency or service.concurrency
    needed = sum(
        gates.get_limit(tx, Gate(GateKind.HANDLER, delivery_handler(NO_OWNER, name))).concurrency or 1
        for name in service_limits.long_types(tx, row.destination_id, service)
    )
    if needed >= total:
        problem = f"long jobs can use all of the concurrency of {row.name} ({total}), and delay short ones"
        advice = f"raise its concurrency above {needed}, or declare a second service for the long types"
        yield warning(f"service {row.name}", problem, advice)


def _internal_rows(tx: Tx) -> dict[str, DestinationRow]:
    return {row.name: row for row in destinations.list_destinations(tx, NO_OWNER) if not row.removed}


def _save(tx: Tx, now: int, change: ServiceChange, actor: str, reason: str | None) -> None:
    name, row, previous, settings, rules = change
    subscribed = () if previous is None else previous.event_types
    try:
        take_over_types(tx, [text for text in rules.job_types if text not in subscribed], reason)
    except Conflict as exc:
        hint = f"use a prefix that only jobs have, or if these events are jobs, run: {_FORCE_COMMAND}"
        raise ConfigError(f"services.{name}.job_types: {exc.message}", param="services", hint=hint) from None
    features.record(tx, features.DECLARED_SERVICES)
    tx.many(sql("policy_insert"), [(rule.policy.version, rule.policy.spec()) for rule in rules.types])
    if row is None:
        insert_destination(
            tx,
            now,
            new_destination_id(),
            settings,
            tenant=NO_OWNER,
            name=name,
            actor=actor,
            reason=reason,
            service=rules,
        )
    else:
        update_destination(tx, now, row, previous, settings, actor=actor, reason=reason, service=rules)
