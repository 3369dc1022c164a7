"""Plans, releases and dead letters, as :mod:`redrive.recovery` has them."""

from __future__ import annotations

import base64
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from redrive.client.http import Http
from redrive.client.operations import dead_query
from redrive.client.records import record
from redrive.domain.gates import Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import State
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.dead_letters import Seen
from redrive.recovery.plans import Difference, Item, Pacing
from redrive.recovery.preview import Selection, Survey
from redrive.recovery.releases import Reason

_LOOK_S: Final = 0.5


def _chosen(selection: Selection) -> dict[str, Any]:
    return dead_query(selection.filter)


def _wanted(selection: Selection) -> dict[str, Any]:
    return {**_chosen(selection), "doubts_settled": selection.doubts_settled, "generations": selection.generations}


class _Redrives:
    """Methods block. Who decides something is whoever the token is for."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def _decide(self, redrive_id: str, what: str, **given: Any) -> RedriveView:
        return record(RedriveView, self._http.post(f"/redrives/{redrive_id}/{what}", given))


class RemotePlans(_Redrives):
    """Bringing dead deliveries back: what is to come back, frozen, and approved where that is needed."""

    def look(self, selection: Selection, *, actor: str = "") -> Survey:
        """What a plan of these dead letters would bring back, and what not. Changes nothing."""
        shown = self._http.post("/redrives/preview", _wanted(selection), repeat=True)
        return record(Survey, {**shown, "letters": [(0, 0, False)] * shown["selected"]})

    def create(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "",
        pacing: Pacing | None = None,
        seen: Survey | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> RedriveView:
        """Freeze a selection as a plan. Nothing goes out yet, but with ``start``, where nobody has to approve it.

        Raises :class:`~redrive.errors.Conflict` if it is no longer what was ``seen``.
        """
        how = pacing or Pacing()
        pace = {"rate": str(how.rate), "canary": how.canary, "halt_percent": how.halt_percent, "attempts": how.attempts}
        said = {"reason": reason, "digest": None if seen is None else seen.digest, "start": start, "attended": attended}
        return record(RedriveView, self._http.post("/redrives", {**_wanted(selection), **pace, **said}))

    def rules(self) -> RecoveryRules:
        """Which plans a second person has to approve. Of the other rules nothing is told."""
        return RecoveryRules(approve_over=self._http.get("/redrives/rules")["approve_over"])

    def approve_over(self, most: int | None, *, reason: str, actor: str = "") -> None:
        """Have another person approve plans of more than ``most`` deliveries; None: no plan has to be approved."""
        self._http.post("/redrives/rules", {"approve_over": "never" if most is None else str(most), "reason": reason})

    def list(self, *, limit: int = 50, actor: str = "") -> Sequence[RedriveView]:
        """Redrives, newest first."""
        return [record(RedriveView, one) for one in self._http.get("/redrives", limit=limit)["items"]]

    def show(self, redrive_id: str, *, actor: str = "") -> RedriveView:
        """One redrive as it stands."""
        return record(RedriveView, self._http.get(f"/redrives/{redrive_id}"))

    def items(
        self, redrive_id: str, *, actor: str = "", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]:
        """What became of each delivery, the oldest first; and the cursor to give as ``after`` for more."""
        page = self._http.get(f"/redrives/{redrive_id}/items", after=after, limit=limit)
        return [record(Item, one) for one in page["items"]], page["next"]

    def diff(self, redrive_id: str, *, actor: str = "") -> Difference:
        """What has changed since it was frozen."""
        return record(Difference, self._http.get(f"/redrives/{redrive_id}/changes"))

    def approve(self, redrive_id: str, *, reason: str, actor: str = "", digest: str | None = None) -> RedriveView:
        """Approve a plan that somebody else has made."""
        return self._decide(redrive_id, "approve", reason=reason, digest=digest)

    def reject(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """Refuse a plan: its dead letters stay as they are."""
        return self._decide(redrive_id, "reject", reason=reason)


class RemoteReleases(_Redrives):
    """Releasing plans, halting, going on. The server's workers release."""

    def start(self, redrive_id: str, *, actor: str = "", attended: bool = False) -> RedriveView:
        """Begin to release a plan. What failed again goes once more only after a change, or if it is ``attended``."""
        return self._decide(redrive_id, "start", attended=attended)

    def halt(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """Release nothing more, from when this returns."""
        return self._decide(redrive_id, "halt", reason=reason)

    def halt_all(self, *, reason: str, actor: str = "") -> list[str]:
        """Halt every release; returns their IDs."""
        return list(self._http.post("/redrives/halt", {"reason": reason})["halted"])

    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView:
        """Go on with a halted release, at another ``rate`` if one is given; otherwise as :meth:`start`."""
        pace = None if rate is None else str(rate)
        return self._decide(redrive_id, "resume", reason=reason, rate=pace, attended=attended)

    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "") -> RedriveView:
        """Go slower, or faster again: never faster than was planned."""
        return self._decide(redrive_id, "rate", reason=reason, rate=str(rate))

    def end(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView:
        """End it here: what has not gone out stays dead."""
        return self._decide(redrive_id, "end", reason=reason)

    def reasons(self, redrive_id: str) -> Sequence[Reason]:
        """What failed again and what was skipped, by why."""
        return [record(Reason, one) for one in self._http.get(f"/redrives/{redrive_id}/reasons")["items"]]

    def watch(
        self, redrive_id: str, *, stop: threading.Event, wait_s: float, seen: Callable[[RedriveView], None]
    ) -> RedriveView:
        """Look on until it is over or halted, ``stop`` is set, or nothing has moved for ``wait_s`` seconds."""
        end, before = time.monotonic() + wait_s, None
        while True:
            view = record(RedriveView, self._http.get(f"/redrives/{redrive_id}"))
            seen(view)
            if view.progress != before:
                before, end = view.progress, time.monotonic() + wait_s
            settled = not view.progress.under_way and view.state is not State.RELEASING
            if settled or time.monotonic() >= end or stop.wait(_LOOK_S):
                return view


class RemoteLetters:
    """Closing dead letters that are not to come back."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def look(self, selection: Selection, *, actor: str = "") -> Seen:
        """The dead letters that a selection names now."""
        found = self._http.post("/dead-letters/discard/preview", _chosen(selection), repeat=True)
        return Seen(found["count"], found["digest"])

    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "", doubts_settled: bool = False
    ) -> str:
        """Do a dead delivery's work with another payload, and close its dead letter; the new delivery's ID."""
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
        """Close dead letters for good, and say how many.

        Raises :class:`~redrive.errors.Conflict` if they are no longer those that were ``seen``.
        """
        digest = None if seen is None else seen.digest
        body = {**_chosen(selection), "reason": reason, "applied": applied, "digest": digest}
        return int(self._http.post("/dead-letters/discard", body)["closed"])
