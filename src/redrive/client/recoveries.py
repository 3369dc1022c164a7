"""Recoveries over the REST API."""

from typing import Any

from redrive.client.operations import dead_query
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService
from redrive.domain.gates import Rate
from redrive.ledger.times import format_iso
from redrive.recovery.preview import Selection, refuse_target
from redrive.recovery.recovery_report import RecoveryPreview, RecoveryReport


class RemoteRecoveries(RemoteService):
    """Blocking client for :class:`~redrive.recovery.recoveries.Recoveries`, which documents the arguments."""

    def preview(
        self,
        selection: Selection,
        *,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        selected_at: int | None = None,
        actor: str = "",
    ) -> RecoveryPreview:
        """Report the effect of :meth:`start`, without changing anything."""
        body = _request_body(selection, rate, resume, attended, selected_at)
        document = self._http.acting_as(actor).post("/recoveries/preview", body, repeat=True)
        # The API returns only the number of dead letters, so fill ``letters`` with that many placeholders.
        document["replay"]["letters"] = [(0, 0, False)] * document["replay"]["selected"]
        return decode_record(RecoveryPreview, document)

    def start(
        self,
        selection: Selection,
        *,
        reason: str,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        seen: RecoveryPreview | tuple[int, str] | None = None,
        actor: str = "",
    ) -> RecoveryReport:
        """Retry the selection's waiting deliveries early, and start a replay of its dead letters."""
        selected_at, digest = (
            (seen.selected_at, seen.digest) if isinstance(seen, RecoveryPreview) else seen or (None, None)
        )
        body = {**_request_body(selection, rate, resume, attended, selected_at), "reason": reason, "digest": digest}
        return decode_record(RecoveryReport, self._http.acting_as(actor).post("/recoveries", body))


def _request_body(
    selection: Selection, rate: Rate | str | None, resume: bool, attended: bool, selected_at: int | None
) -> dict[str, Any]:
    refuse_target(selection)
    return {
        **dead_query(selection.filter),
        "doubts_settled": selection.doubts_settled,
        "include_retryable": selection.include_retryable,
        "generations": selection.generations,
        "rate": rate and str(rate),
        "resume": resume,
        "attended": attended,
        "selected_at": None if selected_at is None else format_iso(selected_at),
    }
