"""The destination registry: add, change, list, enable and disable, each an audited decision."""

from __future__ import annotations

import json
import logging
import secrets
import threading
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from redrive.domain.actor import Role, permit
from redrive.domain.identity import to_text
from redrive.domain.values import check_event_type, check_label, check_reason, check_slug
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.limits import destination_state as switched
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.differences import described, differences
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.model import Destination as Destination
from redrive.webhooks.model import load as load
from redrive.webhooks.schemas import Schemas
from redrive.webhooks.settings import DestinationSettings, SigningSecret

if TYPE_CHECKING:
    from redrive.webhooks.probe import Tried

CHUNK: Final = 1000
GONE: Final = "410 Gone"
ENGINE: Final = "redrive"
"""Who decides where no operator does."""
_STATES: Final = ("enabled", "disabled")
_log = logging.getLogger("redrive.webhooks")


def _differences(tx: Tx, row: DestinationRow, new: DestinationSettings) -> tuple[str | None, str]:
    try:
        return differences(load(tx, row).settings, new)
    except InvalidInput:  # as another release stored them: they can be replaced all the same
        return None, described(new)


class Destinations:
    """The registry's use-cases. Methods block; from a coroutine use ``asyncio.to_thread``.

    ``guard`` is the operator's address policy: a URL it refuses is refused here, and again at every dial.
    """

    def __init__(self, ledger: Ledger, guard: AddressPolicy) -> None:
        self._ledger = ledger
        self._guard = guard

    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
    ) -> Destination:
        """Register a destination. Raises :class:`Conflict` when the tenant has one of that name."""
        check_slug(name, "name")
        check_label(tenant, "tenant")
        permit(actor, Role.OPERATOR, "add destinations", tenant)
        settings.target(self._guard)
        destination_id = to_text("dst", secrets.token_bytes(16))

        def operation(tx: Tx, now: int) -> Destination:
            row = DestinationRow(
                destination_id,
                tenant,
                name,
                settings.scope,
                settings.url,
                1,
                settings.to_json(),
                None,
                None,
                now,
                now,
            )
            if not registry.insert(tx, row, settings.event_types, settings.policy):
                raise Conflict(
                    f"tenant {tenant!r} already has a destination {name!r}",
                    param="name",
                    hint="choose another name, or change the existing one",
                )
            registry.set_credential(tx, destination_id, settings.credential_scope)
            append_audit(tx, now, actor, "destination.add", destination_id, reason, None, described(settings))
            return load(tx, row)

        return self._ledger.transact_sync(operation, "operator")

    def change(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination:
        """Replace a destination's settings. Deliveries that exist keep the budget and policy they were given.

        ``current`` are those that the change was made for: :class:`Conflict` if others are in force by now.
        """
        settings.target(self._guard)

        def operation(tx: Tx, now: int) -> Destination:
            row = self._named(tx, tenant, name)
            permit(actor, Role.OPERATOR, "change destinations", row.tenant)
            if current is not None and load(tx, row).settings != current:
                raise Conflict(f"destination {row.name} was changed meanwhile", param="name", hint="look at it again")
            was, told = _differences(tx, row, settings)
            new = row._replace(scope=settings.scope, url=settings.url, settings=settings.to_json(), updated_at=now)
            registry.update(tx, new, settings.event_types, settings.policy)
            registry.set_credential(tx, row.destination_id, settings.credential_scope)
            append_audit(tx, now, actor, "destination.change", row.destination_id, reason, was, told)
            return load(tx, new)

        return self._ledger.transact_sync(operation, "operator")

    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
    ) -> Destination:
        """Sign with a new secret from now on, and with the old ones too for ``overlap_us``."""
        current = self.get(name, tenant=tenant)
        until = self._ledger.estimate() + overlap_us
        old = tuple(
            replace(secret, until=min(secret.until or until, until))
            for secret in current.settings.secrets
            if secret.until is None or secret.until > self._ledger.estimate()
        )
        settings = replace(current.settings, secrets=(SigningSecret(ref), *old))
        return self.change(name, settings, tenant=tenant, actor=actor, reason=reason)

    def get(self, name: str, *, tenant: str = "default") -> Destination:
        """A destination by name or ``dst_`` ID. Raises :class:`NotFound`."""
        return self._ledger.read_sync(lambda tx: load(tx, self._named(tx, tenant, name)))

    def list(self, *, tenant: str | None = None) -> list[Destination]:
        """Every destination, of one tenant or of all."""
        return self._ledger.read_sync(lambda tx: [load(tx, row) for row in registry.listed(tx, tenant)])

    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = "default",
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
    ) -> int:
        """Disable a destination and hold what waits for it; returns how many were held.

        Held work keeps its age deadline and costs no attempt. What is in flight ends as it ends. Raises
        :class:`InvalidInput` without a reason.
        """
        check_reason(reason)
        destination_id = self._switch(name, tenant, False, actor, reason)
        return self._hold(destination_id, True, actor, reason, progress)

    def enable(
        self,
        name: str,
        *,
        tenant: str = "default",
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int:
        """Enable a destination and release what was held for it; returns how many were released."""
        destination_id = self._switch(name, tenant, True, actor, reason)
        return self._hold(destination_id, False, actor, "enabled", progress)

    def disable_gone(self, destination_id: str, probe_us: int = switched.FIRST_PROBE_US) -> None:
        """410 Gone: the receiver asked never to be called again. What waits is held, not dropped."""
        self.disable_by_itself(destination_id, GONE, probe_us)

    def disable_by_itself(
        self,
        destination_id: str,
        why: str,
        probe_us: int = switched.FIRST_PROBE_US,
        still: Callable[[Tx], object] | None = None,
        stop: threading.Event | None = None,
    ) -> None:
        """Disable a destination without an operator: its tenant is told, and it is tried after ``probe_us``.

        ``still`` is asked in the transaction whether the reason holds. Once ``stop`` is set, what is not held yet is
        left to :meth:`reconcile`.
        """

        def operation(tx: Tx, now: int) -> str | None:
            row = registry.find(tx, destination_id)
            if (
                row is None
                or (still is not None and not still(tx))
                or not registry.set_enabled(tx, destination_id, False, now, why)
            ):
                return None
            switched.disabled(tx, now, destination_id, why, probe_us)
            append_audit(tx, now, ENGINE, "destination.disable", destination_id, why, *_STATES)
            return row.name

        name = self._ledger.transact_sync(operation, "operator")
        if name is not None:
            held = self._hold(destination_id, True, ENGINE, why, None, stop)
            _log.warning(
                "destination %s (%s) %s; disabled; %d %s held",
                destination_id,
                name,
                f"answered {why}" if why == GONE else why,
                held,
                "delivery" if held == 1 else "deliveries",
            )

    def tried(self, destination_id: str, seq: int, *, delivered: bool) -> int | None:
        """How the delivery ``seq`` ended, which tried a destination that was disabled by itself.

        Delivered: the destination is enabled; returns how many deliveries were released. None: it stays as it is, also
        when an operator has decided about it meanwhile.
        """

        def operation(tx: Tx, now: int) -> bool:
            if not tx.run(sql("destination_tried"), (destination_id, seq)):
                return False  # it is no longer the one that tries it
            registry.touch(tx)
            if not delivered or not registry.set_enabled(tx, destination_id, True, now, None):
                return False
            switched.enabled(tx, now, destination_id, f"by {ENGINE}")
            append_audit(tx, now, ENGINE, "destination.enable", destination_id, None, *_STATES[::-1])
            return True

        if not self._ledger.transact_sync(operation, "operator"):
            return None
        return self._hold(destination_id, False, ENGINE, "enabled", None)

    def reconcile(self, stop: threading.Event | None = None) -> int:
        """Finish what a crash in the middle of :meth:`enable` or :meth:`disable` left undone.

        Once ``stop`` is set it ends after the transaction that it is in; the next call goes on from there.
        """

        def query(tx: Tx) -> list[tuple[str, bool]]:
            # Looked for without the write lock. What is held has an index; what is not, but should be, can only be
            # found among a destination's deliveries, and few destinations are disabled.
            rows = registry.listed(tx, None)
            enabled = {row.destination_id for row in rows if row.enabled}
            held = sorted(registry.held_destinations(tx) & enabled)
            disabled = [row.destination_id for row in rows if not row.enabled]
            return [(one, False) for one in held] + [(one, True) for one in disabled if registry.has_waiting(tx, one)]

        unfinished = self._ledger.read_sync(query)
        return sum(self._hold(one, disabled, ENGINE, "reconcile", None, stop) for one, disabled in unfinished)

    def test(self, name: str, *, tenant: str = "default", actor: str = "library", reason: str | None = None) -> Tried:
        """Send one signed event of type ``redrive.test`` now, without a delivery; what came of it is in the audit.

        Raises ``ForbiddenAddress`` and ``SecretUnavailable``, which are in the audit too, and :class:`NotFound`.
        """
        from redrive.webhooks.probe import test

        found = self.get(name, tenant=tenant)
        permit(actor, Role.OPERATOR, "test destinations", found.tenant)
        return test(self._ledger, self._guard, found, actor, reason)

    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "library",
        reason: str | None = None,
        current: object | None = ...,
    ) -> None:
        """Set the JSON Schema that payloads of an event type must satisfy before they leave; None removes it.

        ``current`` is the one that the change was made for, None if there was none: :class:`Conflict` if it is another
        by now.
        """
        check_event_type(event_type)
        permit(actor, Role.OPERATOR, "set schemas", None)
        text = None
        if schema is not None:
            Schemas().register(event_type, schema)  # type: ignore[arg-type]
            text = schema if isinstance(schema, str) else json.dumps(schema)

        def operation(tx: Tx, now: int) -> None:
            before = dict(registry.schemas(tx)).get(event_type)
            if current is not ... and (None if before is None else json.loads(before)) != current:
                raise Conflict(f"the schema of {event_type} was changed meanwhile", param="schema")
            registry.set_schema(tx, event_type, text, now)
            append_audit(tx, now, actor, "event_type.schema", event_type, reason, before, text)

        self._ledger.transact_sync(operation, "operator")

    def schemas(self) -> dict[str, Any]:
        """Every event type's JSON Schema."""
        stored = self._ledger.read_sync(registry.schemas)
        return {event_type: json.loads(text) for event_type, text in stored}

    def _named(self, tx: Tx, tenant: str, name: str) -> DestinationRow:
        row = registry.find(tx, name) if name.startswith("dst_") else registry.find_named(tx, tenant, name)
        if row is None:
            raise NotFound(
                f"tenant {tenant!r} has no destination {name!r}",
                param="name",
                hint="see: redrive destination list",
            )
        return row

    def _switch(self, name: str, tenant: str, enabled: bool, actor: str, reason: str | None) -> str:
        def operation(tx: Tx, now: int) -> str:
            row = self._named(tx, tenant, name)
            permit(actor, Role.OPERATOR, f"{'enable' if enabled else 'disable'} destinations", row.tenant)
            if registry.set_enabled(tx, row.destination_id, enabled, now, None if enabled else reason):
                if enabled:
                    switched.enabled(tx, now, row.destination_id, f"by {actor}")
                action, states = ("enable", _STATES[::-1]) if enabled else ("disable", _STATES)
                append_audit(tx, now, actor, f"destination.{action}", row.destination_id, reason, *states)
            elif not enabled and switched.taken_over(tx, now, row.destination_id, reason or ""):
                registry.touch(tx)
                was = f"disabled by itself: {row.disabled_why}"
                append_audit(tx, now, actor, "destination.disable", row.destination_id, reason, was, "disabled")
            return row.destination_id

        return self._ledger.transact_sync(operation, "operator")

    def _hold(
        self,
        destination_id: str,
        hold: bool,
        actor: str,
        reason: str,
        progress: Callable[[int], None] | None,
        stop: threading.Event | None = None,
    ) -> int:
        """In chunks, so that a destination with a million waiting deliveries blocks nobody.

        Each chunk looks again whether the destination is still as it was switched: whoever switched it back meanwhile
        does the rest, and must not be undone.
        """
        total, after = 0, 0

        def chunk(tx: Tx, now: int) -> tuple[int, int]:
            row = registry.find(tx, destination_id)
            if row is None or bool(row.enabled) is hold:
                return 0, after
            return registry.hold_waiting(tx, now, destination_id, after, CHUNK, hold=hold, actor=actor, reason=reason)

        while True:
            changed, after = self._ledger.transact_sync(chunk, "operator")
            total += changed
            if progress is not None:
                progress(total)
            if changed < CHUNK or (stop is not None and stop.is_set()):
                return total
