"""Handling dead letters without a replay: acknowledging and exporting them."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation, get, operation, post
from redrive.domain.actor import Role
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.values import check_label
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.dead_letters import acknowledge, discard
from redrive.ledger.lifecycle.expected_causes import ExpectedCause, list_marks, mark_causes, remove_mark
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.operations.dead_letters import export
from redrive.operations.dead_letters.approval import APPROVED, with_approval
from redrive.operations.dead_letters.export import ExportPage
from redrive.operations.dead_letters.selected import DiscardPreview, SeenDeadLetters, change_audited, preview_selected
from redrive.operations.replays.preview import (
    Selection,
)

DISCARDED: Final = "discarded"
_MARKING: Final = Operation(Role.OPERATOR, "mark causes as expected", BY_TENANT)
"""A mark covers every event type."""


class DeadLetters:
    """Acknowledge or export dead letters. Available as ``app.dead_letters``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger, rules: RecoveryRules | None = None) -> None:
        self._ledger = ledger
        self._rules = rules or RecoveryRules()

    @operation(
        Role.OPERATOR,
        "close dead letters",
        BY_EVENT_TYPE,
        post("/dead-letters/discard/preview", "preview_discard"),
        changes=False,
    )
    def preview(self, selection: Selection, *, actor: str = "library") -> DiscardPreview:
        """Count the dead letters that a discard or an acknowledgement would affect, without changing anything.

        Args:
            selection: Dead letters to match.
            actor: User whose permissions apply. Requires the operator role.

        Raises:
            NotFound: None of the listed deliveries is a dead letter, or a filter contains an unknown name.
        """

        def query(tx: Tx) -> DiscardPreview:
            now = ledger_now(tx, self._ledger.estimate())
            return with_approval(tx, now, self._rules, preview_selected(tx, selection, actor))

        return self._ledger.read_sync(query)

    @operation(
        Role.APPROVER, "approve a discard", BY_EVENT_TYPE, post("/dead-letters/discard/approve", "approve_discard")
    )
    def approve_discard(
        self, selection: Selection, *, reason: str, actor: str, seen: DiscardPreview | SeenDeadLetters | None = None
    ) -> DiscardPreview:
        """Allow a different user to discard exactly these dead letters, for as long as a replay plan is valid.

        Args:
            selection: Dead letters to approve.
            reason: Explanation for the audit log.
            actor: The approver. Requires the approver role.
            seen: Result of :meth:`preview`.

        Raises:
            Conflict: The selection has changed since ``seen``.
        """
        preview = self.preview(selection, actor=actor)
        _check_unchanged(preview, seen)
        after = json.dumps({"dead_letters": preview.count, "approver": actor, "asked": selection.as_dict()})
        self._ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, APPROVED, preview.digest, reason, None, after)
        )
        return replace(preview, approver=str(actor))

    @operation(
        Role.OPERATOR,
        "acknowledge dead letters",
        BY_EVENT_TYPE,
        post("/dead-letters/acknowledge", "acknowledge_dead_letters", "AcknowledgeResponse.acknowledged"),
    )
    def acknowledge(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        seen: DiscardPreview | SeenDeadLetters | None = None,
        expected: bool = False,
    ) -> int:
        """Mark dead letters as known, so that their alert resolves. They stay open, and can still be replayed.

        Args:
            selection: Dead letters to acknowledge.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            seen: Result of :meth:`preview`. Dead letters created after that preview stay unacknowledged. Over the API,
                they cause a conflict instead.
            expected: Also mark their causes as expected, so that further dead letters raise no alert unless they surge.
                The marks cover all tenants, unless the selection names a tenant or the actor is limited to some.

        Returns:
            The number of dead letters that were not acknowledged before.

        Raises:
            Forbidden: ``expected`` is set, and the actor is limited to some event types.
        """
        if expected:
            _MARKING.authorize(actor)
        current = self.preview(selection, actor=actor)
        if isinstance(seen, SeenDeadLetters):  # a digest cannot tell which dead letters are new
            _check_unchanged(current, seen)
            seen = current
        all_tenants = lookup.resolve_tenants(actor, selection.filter.tenant) is None

        def change(tx: Tx, now: int, numbers: Sequence[int]) -> int:
            count = acknowledge(tx, now, numbers)
            if expected:
                mark_causes(tx, now, numbers, all_tenants=all_tenants, actor=actor, reason=reason)
            return count

        return change_audited(
            self._ledger, "dead.acknowledged", change, selection, current, seen, actor=actor, reason=reason
        )

    @operation(Role.VIEWER, "view expected causes", BY_TENANT, get("/expected-causes", "list_expected_causes"))
    def list_expected(self, *, tenant: str | None = None, actor: str = "library") -> Sequence[ExpectedCause]:
        """List the causes that are marked as expected, newest first.

        Args:
            tenant: List only the marks that were made for this tenant.
            actor: User whose permissions apply. Marks for all tenants are listed only with access to all tenants.
        """
        tenants = lookup.resolve_tenants(actor, tenant and check_label(tenant, "tenant"))
        marks = self._ledger.read_sync(lambda tx: list_marks(tx, None))
        return [mark for mark in marks if tenants is None or mark.tenant in tenants]

    @operation(
        Role.OPERATOR, "unmark expected causes", BY_TENANT, post("/expected-causes/{cause}/unmark", "unmark_cause")
    )
    def unmark(self, cause_id: str, *, reason: str, actor: str = "library") -> ExpectedCause:
        """Stop expecting a cause, so that its next dead letter raises an alert. Earlier ones stay acknowledged.

        Args:
            cause_id: ID of the expected cause (``exp_...``).
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Returns:
            The mark as it was before its removal.

        Raises:
            NotFound: There is no such mark, or it covers a tenant to which the actor has no access.
        """
        mark = next((mark for mark in self.list_expected(actor=actor) if mark.id == cause_id), None)
        if mark is None:
            hint = "to list them, run: redrive dead expected"
            if lookup.resolve_tenants(actor) is not None:
                hint = f"removing a mark for all tenants requires access to all tenants; {hint}"
            raise NotFound(f"there is no expected cause {cause_id!r}", param="id", hint=hint)
        while self._ledger.transact_sync(partial(remove_mark, mark=mark, actor=actor, reason=reason), "operator"):
            pass
        return mark

    @operation(Role.OPERATOR, "view payloads", BY_EVENT_TYPE, changes=False, composed=True)
    def export(self, filters: DeadLetterFilter | None = None, *, actor: str = "library") -> Iterator[dict[str, Any]]:
        """Yield dead letters with their payloads as JSON objects, newest first, holding one page in memory.

        Args:
            filters: Conditions to match. None matches all open dead letters.
            actor: User to authorize and record in the audit log. Requires the operator role.
        """
        page = self.export_page(filters, actor=actor)
        yield from page.items
        while page.next is not None:
            page = self.export_page(filters, after=page.next, actor=actor)
            yield from page.items

    @operation(
        Role.OPERATOR,
        "view payloads",
        BY_EVENT_TYPE,
        post("/dead-letters/export", "export_dead_letters"),
        changes=False,
    )
    def export_page(
        self, filters: DeadLetterFilter | None = None, *, after: str | None = None, actor: str = "library"
    ) -> ExportPage:
        """Return a page of dead letters with their payloads, newest first, after recording it in the audit log.

        Args:
            filters: Conditions to match. None matches all open dead letters.
            after: ``next`` of the previous page.
            actor: User to authorize and record in the audit log. Requires the operator role.
        """
        check_label(actor, "actor")
        filters = filters or DeadLetterFilter()
        page = self._ledger.read_sync(lambda tx: export.read_page(tx, filters, after, actor))
        if page.items:
            facts = json.dumps(export.audit_facts(filters, page))
            self._ledger.transact_sync(
                lambda tx, now: append_audit(tx, now, actor, "dead.exported", "dead letters", None, None, facts)
            )
        return page


def close_dead_letters(tx: Tx, letters: Sequence[int], entry: tuple[object, ...]) -> int:
    """Close the dead letters that are still open, add ``entry`` to their timelines, and return the count."""
    return discard(tx, dict.fromkeys(letters, entry))


def _check_unchanged(current: DiscardPreview, seen: DiscardPreview | SeenDeadLetters | None) -> None:
    if seen is not None and seen.digest != current.digest:
        raise Conflict("the selection has changed since the preview", param="digest", hint="review it again")
