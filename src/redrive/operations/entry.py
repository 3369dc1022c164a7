"""The verbs as methods, which the application and the API client share."""

from collections.abc import Iterable
from typing import Any, Literal, Unpack

from redrive.domain.filters import DeliveryFilterOptions, NamedTask
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.errors import InvalidInput
from redrive.operations.context import VerbContext, create_context
from redrive.process.argument_types import ReportsWrongTypes
lazy from redrive.operations import selection
lazy from redrive.operations.cancel import cancellation
lazy from redrive.operations.cancel.cancellation import CancelReport


class VerbsMixin(ReportsWrongTypes):
    """Adds the CLI's verbs to a class that has the management APIs."""

    def cancel(
        self,
        ids: str | Iterable[str] = OMITTED,
        /,
        *,
        reason: str,
        dead: bool = False,
        resolved: Literal["applied"] | None = None,
        actor: str = "library",
        **filters: Unpack[DeliveryFilterOptions],
    ) -> CancelReport:
        """Cancel deliveries, dead letters or a replay permanently, as ``redrive cancel`` does, without confirmation.

        IDs, ``key`` and ``event_id`` select work in any state, including its dead letters and corrections. Other
        filters select unfinished deliveries, and the dead letters that a running or halted replay has yet to send. The
        other matching dead letters are counted in ``skipped``. For a preview, use ``bulk`` or ``dead_letters``.

        Args:
            ids: One replay ID (``rdr_...``), or delivery IDs.
            reason: Explanation for the audit log.
            dead: Select only dead letters.
            resolved: ``applied`` records that the receiver confirmed that the dead letters took effect.
            actor: User to authorize and record in the audit log.
            **filters: Other filters, such as ``event_type="order.paid"`` or ``until="1d"``.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None.
            Conflict: The single delivery has succeeded or been cancelled, or closing the dead letters needs approval.
        """
        keywords = _selectors(**filters)
        context, listed_ids = self._select(ids, keywords, actor)
        options = selection.check_filters("cancel", keywords, selection.STATE_FILTERS)
        options.update(dead=dead, resolved=resolved)
        return cancellation.cancel(context, listed_ids, options, reason, is_single=isinstance(ids, str))

    def _select(
        self, ids: str | Iterable[str], selectors: dict[str, Any], actor: str
    ) -> tuple[VerbContext, tuple[str, ...]]:
        """Return a call's context and IDs. Beside IDs, the tenant moves from ``selectors`` to the context."""
        if ids is OMITTED:
            return create_context(self, actor), ()
        return create_context(self, actor, selectors.pop("tenant", None)), selection.check_ids(ids)


def _selectors(**arguments: Any) -> dict[str, Any]:
    """Check a verb's selectors. Return them with None for an omitted one, and with its name for a task."""
    refuse_missing(arguments)
    selectors = {}
    for name, value in arguments.items():
        if value in ([], (), set()):
            raise InvalidInput(f"{name} must not be empty", param=name, hint="omit the argument to select any")
        selectors[name] = None if value is OMITTED else value.name if isinstance(value, NamedTask) else value
    return selectors
