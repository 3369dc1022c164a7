"""Replaying, discarding and correcting dead letters over the REST API."""

import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from typing import Any, Final

from redrive.client.operations import dead_query
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.domain.etags import threshold_etag
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.errors import InvalidInput
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.times import format_iso
from redrive.operations.dead_letters.selected import DiscardPreview
from redrive.operations.dead_letters.service import DeadLetters
from redrive.operations.replays.plans import Pacing, Plans, ReplayItem
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.releases import Releases
from redrive.operations.replays.resend import Resend
from redrive.wire.paths import format_path

_POLL_S: Final = 0.5


def _filter_params(selection: Selection) -> dict[str, Any]:
    return dead_query(selection.filter)


def _path(selection: Selection | Resend) -> str:
    return "/resends" if isinstance(selection, Resend) else "/redrives"


def _selection_params(selection: Selection | Resend) -> dict[str, Any]:
    """Encode a selection of dead letters to replay, or of events to resend, as request parameters.

    ``allow_in_doubt`` includes deliveries that may have taken effect. ``generations`` caps the replays per delivery.
    """
    if isinstance(selection, Resend):
        times = {name: format_iso(at) for name in ("since", "until") if (at := getattr(selection, name)) is not None}
        return {**asdict(selection), **times, "deliveries": list(selection.deliveries) or None}
    return {
        **_filter_params(selection),
        "allow_in_doubt": selection.allow_in_doubt,
        "include_retryable": selection.include_retryable,
        "generations": selection.generations,
        "to": selection.to,
    }


class RemotePlans(RemoteService):
    """Blocking client for :class:`~redrive.operations.replays.plans.Plans`, which documents the arguments."""

    show = remote(Plans.show)
    diff = remote(Plans.diff)
    _approve = remote(Plans.approve)  # the library requires an actor for these two, and the client does not
    _reject = remote(Plans.reject)

    def preview(self, selection: Selection | Resend, *, actor: str = "", unpaused: bool = False) -> PlanPreview:
        """Preview which dead letters a replay would include and exclude, without changing anything.

        With ``unpaused``, preview as if nothing were paused.
        """
        body = {**_selection_params(selection), "unpaused": unpaused or None}
        document = self._http.acting_as(actor).post(f"{_path(selection)}/preview", body, repeat=True)
        # The API returns only the number of dead letters, so fill ``letters`` with that many placeholders.
        return decode_record(PlanPreview, {**document, "letters": [(0, 0, False)] * document["selected"]})

    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str = "",
        pacing: Pacing | None = None,
        seen: PlanPreview | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> ReplayView:
        """Save a selection as a replay plan. With ``start``, also start it unless it needs approval.

        ``attended`` means that a person has confirmed the replay. Without it, deliveries that failed in an earlier
        replay require evidence of a fix.

        Raises:
            Conflict: The selection has changed since the preview passed as ``seen``.
        """
        effective_pacing = pacing or Pacing()
        pacing_fields = {
            "rate": str(effective_pacing.rate),
            "canary": effective_pacing.canary,
            "halt_percent": effective_pacing.halt_percent,
            "attempts": effective_pacing.attempts,
        }
        options = {
            "reason": reason,
            "digest": None if seen is None else seen.digest,
            "start": start,
            "attended": attended,
        }
        if isinstance(selection, Resend):
            del options["attended"]
        return decode_record(
            ReplayView,
            self._http.acting_as(actor).post(
                _path(selection), {**_selection_params(selection), **pacing_fields, **options}
            ),
        )

    def rules(self, *, actor: str = "") -> RecoveryRules:
        """Return the server's effective replay rules."""
        document = self._http.acting_as(actor).get("/redrives/rules")
        rules = decode_record(
            RecoveryRules, {"good_for" if name == "good_for_us" else name: document[name] for name in document}
        )
        return replace(rules, proof_for=frozenset(rules.proof_for))

    def set_approval_threshold(
        self, most: int | None, *, reason: str, actor: str = "", seen: RecoveryRules | None = None
    ) -> None:
        """Require a second person's approval for plans with more than ``most`` deliveries. None disables approvals."""
        etag = None if seen is None else threshold_etag(seen.approve_over)
        self._http.acting_as(actor).if_match(etag).post(
            "/redrives/rules", {"approve_over": "never" if most is None else str(most), "reason": reason}
        )

    def list(
        self, *, before: int | None = None, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Sequence[ReplayView]:
        """List replays, newest first. The API omits ``number``, so paginate with ``after``."""
        if before == 0:
            raise InvalidInput("the API does not return replay numbers", param="before", hint="pass after=replay.id")
        page = self._http.acting_as(actor).get("/redrives", before=before, after=after, limit=limit)
        return [decode_record(ReplayView, item) for item in page["items"]]

    def items(
        self, replay_id: str, *, actor: str = "", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[ReplayItem], str | None]:
        """Return a page of a replay's deliveries, oldest first, and the next page's cursor."""
        page = self._http.acting_as(actor).get(
            format_path("/redrives/{redrive}/items", redrive=replay_id), after=after, limit=limit
        )
        return [decode_record(ReplayItem, item) for item in page["items"]], page["next"]

    def approve(self, replay_id: str, *, reason: str, actor: str = "", digest: str | None = None) -> ReplayView:
        """Approve another user's plan."""
        return self._approve(replay_id, reason=reason, actor=actor, digest=digest)

    def reject(self, replay_id: str, *, reason: str, actor: str = "") -> ReplayView:
        """Reject a plan. Its dead letters stay open."""
        return self._reject(replay_id, reason=reason, actor=actor)


class RemoteReleases(RemoteService):
    """Blocking client for :class:`~redrive.operations.replays.releases.Releases`, which documents the arguments."""

    start = remote(Releases.start)
    halt = remote(Releases.halt)
    halt_all = remote(Releases.halt_all)
    resume = remote(Releases.resume)
    set_rate = remote(Releases.set_rate)
    end = remote(Releases.end)
    reasons = remote(Releases.reasons)
    errors = remote(Releases.errors)
    obstacles = remote(Releases.obstacles)

    def watch(
        self,
        replay_id: str,
        *,
        stop: threading.Event,
        wait_s: float,
        seen: Callable[[ReplayView], None],
        actor: str = "",
    ) -> ReplayView:
        """Poll a replay until it finishes or halts, ``stop`` is set, or it stalls for ``wait_s`` seconds."""
        deadline, last_progress = time.monotonic() + wait_s, None
        while True:
            view = decode_record(
                ReplayView, self._http.acting_as(actor).get(format_path("/redrives/{redrive}", redrive=replay_id))
            )
            seen(view)
            if view.progress != last_progress:
                last_progress, deadline = view.progress, time.monotonic() + wait_s
            is_finished = not view.progress.in_flight and view.state is not ReplayState.RELEASING
            if is_finished or time.monotonic() >= deadline or stop.wait(_POLL_S):
                return view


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

    def discard(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "",
        applied: bool = False,
        seen: DiscardPreview | None = None,
    ) -> int:
        """Close dead letters permanently and return the number closed.

        ``applied`` records that the receiver confirmed that the deliveries took effect.

        Raises:
            Conflict: The selection has changed since the preview passed as ``seen``.
        """
        digest = None if seen is None else seen.digest
        body = {**_filter_params(selection), "reason": reason, "applied": applied, "digest": digest}
        return int(self._http.acting_as(actor).post("/dead-letters/discard", body)["closed"])
