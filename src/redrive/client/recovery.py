"""Replaying, discarding and correcting dead letters over the REST API."""

from __future__ import annotations

import base64
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any, Final

from redrive.client.http import Http
from redrive.client.operations import dead_query
from redrive.client.records import record
from redrive.domain.gates import Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import State
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import iso
from redrive.recovery.dead_letters import Seen
from redrive.recovery.obstacles import Obstacle
from redrive.recovery.plans import Difference, Item, Pacing
from redrive.recovery.preview import Selection, Survey
from redrive.recovery.releases import Reason
from redrive.recovery.resend import Resend

_POLL_S: Final = 0.5


def _chosen(selection: Selection) -> dict[str, Any]:
    return dead_query(selection.filter)


def _path(selection: Selection | Resend) -> str:
    return "/resends" if isinstance(selection, Resend) else "/redrives"


def _wanted(selection: Selection | Resend) -> dict[str, Any]:
    if isinstance(selection, Resend):
        times = {name: iso(at) for name in ("since", "until") if (at := getattr(selection, name)) is not None}
        return {**asdict(selection), **times, "deliveries": list(selection.deliveries) or None}
    return {**_chosen(selection), "doubts_settled": selection.doubts_settled, "generations": selection.generations}


class _Redrives:
    """Shared request logic for replay actions."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def _decide(self, redrive_id: str, what: str, **given: Any) -> RedriveView:
        return record(RedriveView, self._http.post(f"/redrives/{redrive_id}/{what}", given))


class RemotePlans(_Redrives):
    """Blocking client for :class:`~redrive.recovery.plans.Plans`, which documents the arguments."""

    def look(self, selection: Selection | Resend, *, actor: str = "") -> Survey:
        """Preview which dead letters a replay would include and exclude, without changing anything."""
        shown = self._http.post(f"{_path(selection)}/preview", _wanted(selection), repeat=True)
        return record(Survey, {**shown, "letters": [(0, 0, False)] * shown["selected"]})

    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str = "",
        pacing: Pacing | None = None,
        seen: Survey | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> RedriveView:
        """Save a selection as a replay plan. With ``start``, also start it unless it needs approval.

        Raises:
            Conflict: The selection has changed since the preview passed as ``seen``.
        """
        how = pacing or Pacing()
        pace = {"rate": str(how.rate), "canary": how.canary, "halt_percent": how.halt_percent, "attempts": how.attempts}
        said = {"reason": reason, "digest": None if seen is None else seen.digest, "start": start, "attended": attended}
        if isinstance(selection, Resend):
            del said["attended"]
        return record(RedriveView, self._http.post(_path(selection), {**_wanted(selection), **pace, **said}))

    def rules(self) -> RecoveryRules:
        """Return the approval threshold. The result's other fields are defaults, not the server's values."""
        return RecoveryRules(approve_over=self._http.get("/redrives/rules")["approve_over"])

    def approve_over(self, most: int | None, *, reason: str, actor: str = "") -> None:
        """Require a second person's approval for plans with more than ``most`` deliveries. None disables approvals."""
        self._http.post("/redrives/rules", {"approve_over": "never" if most is None else str(most), "reason": reason})

    def list(self, *, limit: int = 50, actor: str = "") -> Sequence[RedriveView]:
        """List replays, newest first."""
        return [record(RedriveView, one) for one in self._http.get("/redrives", limit=limit)["items"]]

    def show(self, redrive_id: str, *, actor: str = "") -> RedriveView:
        """Return a replay's current state."""
        return record(RedriveView, self._http.get(f"/redrives/{redrive_id}"))

    def items(
        self, redrive_id: str, *, actor: str = "", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]:
        """Return a page of a replay's deliveries, oldest first, and the next page's cursor."""
        page = self._http.get(f"/redrives/{redrive_id}/items", after=after, limit=limit)
        return [record(Item, one) for one in page["items"]], page["next"]

    def diff(self, redrive_id: str, *, actor: str = "") -> Difference:
        """Compare a plan with the current dead letters."""
        return record(Difference, self._http.get(f"/redrives/{redrive_id}/changes"))

    def approve(self, redrive_id: str, *, reason: str, actor: str = "", digest: str | None = None) -> RedriveView:
        """Approve another user's plan."""
        return self._decide(redrive_id, "approve", reason=reason, digest=digest)

    def reject(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """Reject a plan. Its dead letters stay open."""
        return self._decide(redrive_id, "reject", reason=reason)


class RemoteReleases(_Redrives):
    """Blocking client for :class:`~redrive.recovery.releases.Releases`, which documents the arguments."""

    def start(self, redrive_id: str, *, actor: str = "", attended: bool = False) -> RedriveView:
        """Start a planned replay.

        Deliveries that failed in an earlier replay require a recorded fix, such as a settings change, unless
        ``attended`` is true, which means that a person is starting the replay.
        """
        return self._decide(redrive_id, "start", attended=attended)

    def halt(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """Halt a replay. Deliveries already attempted continue, including their retries."""
        return self._decide(redrive_id, "halt", reason=reason)

    def halt_all(self, *, reason: str, actor: str = "") -> list[str]:
        """Halt every running replay that the token may access, and return their IDs."""
        return list(self._http.post("/redrives/halt", {"reason": reason})["halted"])

    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView:
        """Resume a halted replay, optionally at a new ``rate``. For ``attended``, see :meth:`start`."""
        pace = None if rate is None else str(rate)
        return self._decide(redrive_id, "resume", reason=reason, rate=pace, attended=attended)

    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "") -> RedriveView:
        """Change a replay's rate, up to the planned rate."""
        return self._decide(redrive_id, "rate", reason=reason, rate=str(rate))

    def end(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """End a replay permanently. Deliveries not yet attempted stay dead letters."""
        return self._decide(redrive_id, "end", reason=reason)

    def reasons(self, redrive_id: str) -> Sequence[Reason]:
        """Count a replay's failed and skipped deliveries by reason."""
        return [record(Reason, one) for one in self._http.get(f"/redrives/{redrive_id}/reasons")["items"]]

    def obstacles(self, redrive_id: str, *, actor: str = "") -> Sequence[Obstacle]:
        """List the blocked destinations and missing workers that delay a running replay."""
        return [record(Obstacle, one) for one in self._http.get(f"/redrives/{redrive_id}/obstacles")["items"]]

    def watch(
        self, redrive_id: str, *, stop: threading.Event, wait_s: float, seen: Callable[[RedriveView], None]
    ) -> RedriveView:
        """Poll a replay until it finishes or halts, ``stop`` is set, or it stalls for ``wait_s`` seconds."""
        end, before = time.monotonic() + wait_s, None
        while True:
            view = record(RedriveView, self._http.get(f"/redrives/{redrive_id}"))
            seen(view)
            if view.progress != before:
                before, end = view.progress, time.monotonic() + wait_s
            settled = not view.progress.under_way and view.state is not State.RELEASING
            if settled or time.monotonic() >= end or stop.wait(_POLL_S):
                return view


class RemoteLetters:
    """Blocking client for :class:`~redrive.recovery.dead_letters.Letters`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def look(self, selection: Selection, *, actor: str = "") -> Seen:
        """Preview a discard without changing anything."""
        found = self._http.post("/dead-letters/discard/preview", _chosen(selection), repeat=True)
        return record(Seen, found)

    def approve_discard(self, selection: Selection, *, reason: str, actor: str = "", seen: Seen | None = None) -> Seen:
        """Allow a different user to discard exactly these dead letters."""
        body = {**_chosen(selection), "reason": reason, "digest": None if seen is None else seen.digest}
        return record(Seen, self._http.post("/dead-letters/discard/approve", body))

    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "", doubts_settled: bool = False
    ) -> str:
        """Close a dead letter, enqueue a delivery with a corrected payload, and return the new delivery's ID."""
        carried = {"payload": payload}
        if isinstance(payload, str | bytes):
            body = payload.encode() if isinstance(payload, str) else payload
            carried = {"payload_base64": base64.b64encode(body).decode()}
        given = {**carried, "reason": reason, "doubts_settled": doubts_settled}
        return str(self._http.post(f"/deliveries/{delivery_id}/correct", given)["delivery"])

    def discard(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "",
        applied: bool = False,
        seen: Seen | None = None,
    ) -> int:
        """Close dead letters permanently and return the number closed.

        Raises:
            Conflict: The selection has changed since the preview passed as ``seen``.
        """
        digest = None if seen is None else seen.digest
        body = {**_chosen(selection), "reason": reason, "applied": applied, "digest": digest}
        return int(self._http.post("/dead-letters/discard", body)["closed"])
