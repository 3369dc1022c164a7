"""Discarding and correcting dead letters over the REST API."""

from typing import Any

from redrive.client.operations import dead_query
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.operations.dead_letters.selected import DiscardPreview
from redrive.operations.dead_letters.service import DeadLetters
from redrive.operations.replays.preview import Selection


def _filter_params(selection: Selection) -> dict[str, Any]:
    return dead_query(selection.filter)


class RemoteDeadLetters(RemoteService):
    """Blocking client for :class:`~redrive.operations.dead_letters.service.DeadLetters`. See it for the arguments."""

    def preview(self, selection: Selection, *, actor: str = "") -> DiscardPreview:
        """Preview a discard without changing anything."""
        response = self._http.acting_as(actor).post(
            "/dead-letters/discard/preview", _filter_params(selection), repeat=True
        )
        return decode_record(DiscardPreview, response)

    def acknowledge(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "",
        seen: DiscardPreview | None = None,
        expected: bool = False,
    ) -> int:
        """Mark dead letters as known, so that their alert resolves, and return the number that were not before.

        Raises:
            Conflict: The selection has changed since the preview passed as ``seen``.
        """
        digest = None if seen is None else seen.digest
        body = {**_filter_params(selection), "reason": reason, "digest": digest, "expected": expected}
        return int(self._http.acting_as(actor).post("/dead-letters/acknowledge", body)["acknowledged"])

    list_expected = remote(DeadLetters.list_expected)
    unmark = remote(DeadLetters.unmark)

    def approve_discard(
        self, selection: Selection, *, reason: str, actor: str = "", seen: DiscardPreview | None = None
    ) -> DiscardPreview:
        """Allow a different user to discard exactly these dead letters."""
        body = {**_filter_params(selection), "reason": reason, "digest": None if seen is None else seen.digest}
        return decode_record(DiscardPreview, self._http.acting_as(actor).post("/dead-letters/discard/approve", body))

    export = DeadLetters.export
    export_page = remote(DeadLetters.export_page)
