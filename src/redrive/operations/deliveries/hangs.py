"""Inspecting and interrupting long-running attempts."""

import contextlib
import json
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from redrive.access import lookup
from redrive.access.declaration import BY_TENANT, get, operation, post
from redrive.domain.actor import Role
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import is_django_queue
from redrive.domain.stack import StackFrame, decode_stack
from redrive.domain.values import check_label
from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.interrupt import interrupt_attempt
from redrive.ledger.limits import pauses
from redrive.ledger.records import Record
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.pools import pool_of
from redrive.ledger.tables.stuck import ReportedAttempt, read_reports
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class LiveStack(Record):
    """The long-running attempts of one handler that have the same stack."""

    handler: str
    stalled: bool
    since_at: int
    location: str | None
    frames: tuple[StackFrame, ...]
    deliveries: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Interruption(Record):
    """The result of interrupting a handler's attempts."""

    deliveries: tuple[str, ...]
    left_active: int
    paused_kind: str | None
    paused_name: str | None


class Hangs:
    """Shows the live stacks of long-running attempts, and ends hung ones.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view live stacks", BY_TENANT, get("/workers/stacks", "list_live_stacks"))
    def stacks(
        self, *, handler: str | None = None, tenant: str | None = None, actor: str = "library"
    ) -> Sequence[LiveStack]:
        """List the stacks of attempts that have run for 45 seconds or past their timeout, stalled ones first.

        Args:
            handler: Only this handler's attempts.
            tenant: Only this tenant's attempts.
            actor: User whose permissions apply.
        """
        tenants, estimate = lookup.resolve_tenants(actor, tenant), self._ledger.estimate()
        groups: dict[tuple[str, bool, str | None], list[ReportedAttempt]] = defaultdict(list)

        def query(tx: Tx) -> list[ReportedAttempt]:
            attempts = read_reports(tx, ledger_now(tx, estimate))
            return [attempt for attempt in attempts if handler is None or _has_handler(tx, attempt, handler)]

        for attempt in self._ledger.read_sync(query):
            if tenants is None or attempt.tenant in tenants:
                groups[attempt.handler, attempt.activity.is_stalled, attempt.stack].append(attempt)
        stacks = [
            LiveStack(
                handler=name,
                stalled=stalled,
                since_at=attempts[0].since_at,
                location=attempts[0].location,
                frames=decode_stack(stack)[0].frames if stack else (),
                deliveries=tuple(to_text("dlv", attempt.delivery_id) for attempt in attempts),
            )
            for (name, stalled, stack), attempts in groups.items()
        ]
        return sorted(stacks, key=lambda stack: (not stack.stalled, -len(stack.deliveries)))

    @operation(Role.OPERATOR, "interrupt attempts", BY_TENANT, post("/workers/interrupt", "interrupt_attempts"))
    def interrupt(
        self,
        handler: str,
        *,
        reason: str,
        tenant: str | None = None,
        pause: bool = False,
        include_active: bool = False,
        actor: str = "library",
    ) -> Interruption:
        """End a handler's stalled attempts with an unknown outcome, to which each job's retry policy applies.

        If no attempt matches, nothing is changed or paused.

        Args:
            handler: Name of the handler.
            reason: Explanation for the audit log.
            tenant: Only this tenant's attempts. Required if you have access to several tenants, but not to all.
            pause: Also pause the handler, so that its backlog does not hang too. If the call is limited to one tenant,
                pause all of that tenant's deliveries instead.
            include_active: Also end the attempts that have run for 45 seconds and are not stalled, such as busy loops.
            actor: User to authorize and record in the audit log.
        """
        check_label(handler, "handler")
        owner = lookup.only_tenant(actor, tenant)
        scope = Gate(GateKind.HANDLER, handler) if owner is None else Gate(GateKind.TENANT, owner)

        def write(tx: Tx, now: int) -> Interruption:
            reports = read_reports(tx, now)
            running = [item for item in reports if owner in (None, item.tenant) and _has_handler(tx, item, handler)]
            selected = [item for item in running if include_active or item.activity.is_stalled]
            ended = [
                to_text("dlv", attempt.delivery_id)
                for index, attempt in enumerate(sorted(selected, key=lambda item: item.seq))
                if interrupt_attempt(tx, now, attempt, jitter=(index + 0.5) / len(selected))
            ]
            if is_paused := pause and bool(ended):
                with contextlib.suppress(Conflict):  # already paused
                    limit_scope = lookup.resolve_limit_scope(tx, actor, scope)
                    pauses.create_pause(tx, now, limit_scope, actor=actor, reason=reason)
            if ended:
                details = json.dumps({"attempts": len(ended), "tenant": owner})
                append_audit(tx, now, actor, "handler.interrupted", handler, reason, None, details)
            return Interruption(
                deliveries=tuple(ended),
                left_active=len(running) - len(selected),
                paused_kind=scope.kind.label if is_paused else None,
                paused_name=scope.name if is_paused else None,
            )

        return self._ledger.transact_sync(write, "operator")


def _has_handler(tx: Tx, attempt: ReportedAttempt, handler: str) -> bool:
    return attempt.handler == handler or (is_django_queue(handler) and pool_of(tx, attempt.seq) == handler)
