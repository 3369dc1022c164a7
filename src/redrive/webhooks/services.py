"""Keeps internal destinations in step with the ``[services]`` table.

A table applies when the first process with it starts, and whenever all running workers have it. A deploy and a rollback
therefore work alike. Applying a table never ends a destination or leaves a job type without one, because another
version of the application may still publish it. The services and tables of other applications are left alone.
"""

import hashlib
import json
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from redrive.domain.event_filter import EventFilter, matches_any
from redrive.domain.internal import NO_OWNER, delivery_handler
from redrive.domain.limits import Gate, GateKind
from redrive.domain.options import errors_at
from redrive.domain.services import ServiceRules
from redrive.domain.units import SECOND
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, check_from_error, ok, warning
from redrive.ledger.limits import limit_scopes, service_limits
from redrive.ledger.limits.limit_scopes import CONFIGURATION
from redrive.ledger.limits.scope_names import display_name
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables import deployments, destinations, event_type_uses
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.internal_settings import internal_settings, take_over_types, unsubscribe_command
from redrive.webhooks.job_deaths import update_subscribers
from redrive.webhooks.model import load
from redrive.webhooks.saving import insert_destination, new_destination_id, update_destination
from redrive.webhooks.secret_checks import refuse_malformed_secrets
from redrive.webhooks.secrets import SecretUnavailable, parse_ref, resolve
from redrive.webhooks.service_changes import ServiceChange
from redrive.webhooks.service_options import ServiceDeclaration
from redrive.webhooks.settings import DEFAULT_ACKNOWLEDGE, DestinationSettings
from redrive.webhooks.url import parse_url

RENEW_S: Final = 10.0
"""Average seconds between a worker's reports of the table that it has."""
_IN_USE_US: Final = 30 * SECOND
_FORCE_COMMAND: Final = "redrive init --force-services"


class DeclaredServices:
    """The services that one process declares. Methods block."""

    def __init__(
        self,
        ledger: Ledger,
        declared: Mapping[str, ServiceDeclaration],
        guard: AddressPolicy,
        application: str = DEFAULT_APPLICATION,
    ) -> None:
        self._ledger = ledger
        self._declared = declared
        self._guard = guard
        self._application = application
        self._urls = {name: service.resolve_url() for name, service in declared.items()}
        contents = [(name, service.digest()) for name, service in declared.items()]
        self._digest = hashlib.sha256(json.dumps(contents).encode()).hexdigest()

    def apply(self, *, force: bool = False, actor: str = CONFIGURATION, is_worker: bool = False) -> list[str]:
        """Apply the declarations, and describe each changed service. :meth:`check` explains any others.

        A worker repeats this call, which also reports its table as in use. With ``force``, apply the declarations
        even if running workers disagree, or if they take event types from tenants.
        """
        if not all(self._urls.values()):
            return []

        def write(tx: Tx, now: int) -> list[str]:
            may_apply = force or not self._is_contested(tx, now)
            if is_worker:
                _record_use(tx, now, f"{self._digest} {self._application}")
            if not (may_apply and any(self._changes(tx, now))):
                return []
            return self._save_changes(tx, now, actor, force=force)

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

    def _save_changes(self, tx: Tx, now: int, actor: str, *, force: bool) -> list[str]:
        tx.rows(sql("limit_scopes_lock"))  # serializes concurrent starts
        for row in _internal_rows(tx).values():
            tx.rows(sql("destination_lock"), (row.destination_id,))
        limits, changes = service_limits.read_concurrency(tx), list(self._changes(tx, now))
        self._refuse_silent_resets(changes)
        for change in changes:
            _save(tx, now, change, actor, reason=_FORCE_COMMAND if force else None)
        service_limits.update_limits(tx, now, limits)
        update_subscribers(tx, now)
        return [change.describe() for change in changes]

    def _refuse_silent_resets(self, changes: list[ServiceChange]) -> None:
        for change in changes:
            if change.name in self._declared:
                change.refuse_silent_reset(self._declared[change.name].keys)

    def _is_contested(self, tx: Tx, now: int) -> bool:
        """Return whether some running workers have this table and others do not, as during a rolling deploy."""
        in_use = self._tables_in_use(tx, now)
        return self._digest in in_use and len(in_use) > 1

    def _tables_in_use(self, tx: Tx, now: int) -> set[str]:
        """Return the tables of this application's workers. Those without a name may belong to any application."""
        digests = set()
        for report, seen_at in tx.rows(sql("services_in_use")):
            digest, _, application = report.partition(" ")
            names = {application or DEFAULT_APPLICATION, self._application}
            if now - seen_at < _IN_USE_US and len(names - {DEFAULT_APPLICATION}) < 2:
                digests.add(digest)
        return digests

    def _own_rows(self, tx: Tx, now: int) -> dict[str, DestinationRow]:
        """Return the internal destinations, except the services that only other applications declare."""
        others = deployments.list_others(tx, now, self._application)
        foreign = {name for entry in others for name in entry.names.get("service", ())} - self._declared.keys()
        return {name: row for name, row in _internal_rows(tx).items() if name not in foreign}

    def _changes(self, tx: Tx, now: int) -> Iterator[ServiceChange]:
        rows = self._own_rows(tx, now)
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
        if stored_rules is not None and stored_rules.success_status:
            base = replace(base, acknowledge=DEFAULT_ACKNOWLEDGE)
        settings = internal_settings(self._declared[name].applied_to(base))
        settings._target(self._guard._for_service(parse_url(url).port))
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
        now = ledger_now(tx, self._ledger.estimate())
        if changes := list(self._changes(tx, now)):
            problem = "this file's [services] table is not in effect"
            differences = f"applying it would change {', '.join(change.describe() for change in changes)}"
            if self._is_contested(tx, now):
                advice = "it applies as soon as all running workers have it"
                yield warning("services", f"{problem}, because running workers disagree; {differences}", advice)
            else:
                self._refuse_silent_resets(changes)
                yield warning("services", f"{problem}; {differences}", "to apply it, run: redrive init")
            return
        if (in_use := self._tables_in_use(tx, now)) and self._digest not in in_use:
            problem = "the running workers have another [services] table, and will restore it"
            yield warning("services", problem, "restart them with this file and these variables")
        for name, row in self._own_rows(tx, now).items():
            if row.service is not None:
                yield self._check_service(name, destinations.filters_of(tx, row.destination_id))
                yield from _check_long_types(tx, row, row.service)
        for scope, declared in service_limits.read_concurrency(tx).items():
            actual = limit_scopes.get_limit(tx, scope).concurrency
            if actual not in (None, declared):
                yield ok(
                    "services", f"a limit on {display_name(tx, scope)} replaces concurrency {declared} with {actual}"
                )

    def _check_service(self, name: str, filters: list[str]) -> CheckResult:
        label, service = f"service {name}", self._declared.get(name)
        if service is None:
            unsubscribe = f"run: {unsubscribe_command(name)}; then " if filters else ""
            advice = f"once it has no more jobs, {unsubscribe}run: redrive destination remove {name} --reason TEXT"
            return warning(label, f"{name} is no longer declared, but still gets its jobs", advice)
        try:
            for ref in service.secrets:
                resolve(parse_ref(ref))
        except SecretUnavailable as exc:
            return warning(label, exc.message, f"workers need it to sign the requests of service {name}")
        if kept := [text for text in filters if text not in service.rules.job_types]:
            options = " ".join(f"--event-type {shlex.quote(text)}" for text in service.rules.job_types)
            advice = (
                f"once they are no longer published, run: redrive destination change {name} {options} --reason TEXT"
            )
            return warning(label, f"{name} still gets {', '.join(kept)} jobs, which job_types no longer lists", advice)
        return ok(label, service.summary)


def _record_use(tx: Tx, now: int, digest: str) -> None:
    """Report a table as in use, and delete the reports that have expired."""
    expired = [(other,) for other, seen_at in tx.rows(sql("services_in_use")) if now - seen_at >= _IN_USE_US]
    if expired:
        tx.rows(sql("limit_scopes_lock"))  # two workers could otherwise delete and report in opposite orders
        tx.many(sql("services_use_delete"), expired)
    tx.run(sql("services_use_record"), (digest, now))


def _check_long_types(tx: Tx, row: DestinationRow, service: ServiceRules) -> Iterator[CheckResult]:
    total = (
        limit_scopes.get_limit(tx, Gate(GateKind.DESTINATION, row.destination_id)).concurrency or service.concurrency
    )
    needed = sum(
        limit_scopes.get_limit(tx, Gate(GateKind.HANDLER, delivery_handler(NO_OWNER, name))).concurrency or 1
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
