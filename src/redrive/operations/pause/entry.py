"""The operations ``pause`` and ``resume``, the preview of ``resume``, and the list of pauses."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any, Final, Literal, Unpack, overload

from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, get, operation, post
from redrive.domain.actor import Role
from redrive.domain.filters import ScopeOptions
from redrive.domain.selectors import OMITTED
from redrive.domain.units import SECOND
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput
from redrive.operations.context import OperationHost
lazy from redrive.ledger.records import DeliveryView, format_iso
lazy from redrive.ledger.tables.replay_plans import ReplayView
lazy from redrive.operations.pause.pauses import ScopePause, SubjectPause, refuse_unused
lazy from redrive.operations.pause.pausing import Pausing
lazy from redrive.operations.pause.report import ActivePause, NewPause, ResumePreview, ResumeReport, to_pause_list

_SELECTORS: Final = ("subject", "handler", "destination", "credential")


def _page_key(pause: ActivePause) -> str:
    return f"{format_iso(pause.paused_at)} {pause.kind} {pause.name}"


class PauseMixin(OperationHost):
    """Adds ``pause`` and ``resume`` to the application."""

    @overload
    def pause(
        self: Any,
        *,
        reason: str,
        duration: float | timedelta | str | None = None,
        age: Literal["run", "stop"] = "stop",
        replace: bool = False,
        actor: str = "library",
        **options: Unpack[ScopeOptions],
    ) -> NewPause: ...
    @overload
    def pause(
        self: Any,
        subject: str,
        *,
        reason: str,
        tenant: str | int = OMITTED,
        wait: float | timedelta | str | None = None,
        actor: str = "library",
    ) -> DeliveryView | ReplayView: ...
    @operation(
        Role.OPERATOR, "pause work", BY_EVENT_TYPE, post("/pauses", "pause", waits_with="wait"), selectors=_SELECTORS
    )
    def pause(
        self,
        subject: str = OMITTED,
        *,
        reason: str,
        duration: float | timedelta | str | None = None,
        age: Literal["run", "stop"] = "stop",
        replace: bool = False,
        wait: float | timedelta | str | None = None,
        actor: str = "library",
        **options: Unpack[ScopeOptions],
    ) -> NewPause | DeliveryView | ReplayView:
        """Pause a handler, destination, tenant, delivery or replay, or everything.

        Pass an ID or one scope. Once the call returns, no worker starts an attempt in it. Running attempts finish.
        Paused deliveries use no attempts.

        Args:
            subject: ID of a delivery to hold (``dlv_...``), or of a replay to halt (``rdr_...``).
            reason: Explanation for the audit log.
            duration: Length of the pause, such as ``30m``. Defaults to indefinite.
            age: Whether paused time counts towards a delivery's maximum age (``run``) or not (``stop``). Use ``run``
                for work that is useless after its deadline.
            replace: Atomically replace the scope's pause, including its ``age`` setting.
            wait: With a delivery ID, how long to wait for its running attempt to end. Defaults to no time.
            actor: User to authorize and record in the audit log.
            **options: The scope, such as ``handler="mail"``.

        Returns:
            The pause, the held delivery or the halted replay.

        Raises:
            NotFound: The name or ID is unknown.
            Conflict: The scope is already paused, or the delivery is running, held or finished.
            InvalidInput: The options do not select exactly one scope, or select one that can only have limits.
        """
        if age not in ("run", "stop"):
            raise InvalidInput('age must be "run" or "stop"', param="age")
        if subject is OMITTED:
            refuse_unused("a scope", wait=wait)
            for_us = None if duration is None else duration_us(duration, "duration")
            scope = ScopePause(self._apis, options, actor)
            return scope.pause(reason, for_us=for_us, stop_age=age == "stop", replace=replace)
        refuse_unused("an ID", duration=duration, age=age == "run", replace=replace)
        wait_s = None if wait is None else duration_us(wait, "wait") / SECOND
        return SubjectPause(self._apis, subject, options, actor).pause(reason, wait_s)

    @operation(Role.OPERATOR, "resume work", BY_EVENT_TYPE, post("/pauses/resume", "resume"), selectors=_SELECTORS)
    def resume(
        self,
        subject: str = OMITTED,
        *,
        reason: str,
        force: bool = False,
        attended: bool = False,
        progress: Callable[[int], None] | None = None,
        actor: str = "library",
        **options: Unpack[ScopeOptions],
    ) -> ResumeReport:
        """Resume paused deliveries, a disabled destination or a halted replay.

        Pass an ID or one scope. Other pauses that cover the same deliveries still apply. After a pause that stopped
        the deliveries' age, their deadlines are extended by the paused time. A resumed destination whose circuit
        breaker is open gets its trial delivery as soon as one is due. A receiver's Retry-After still applies. The
        report's ``outlook`` counts the deliveries that can start, and explains why the others cannot.

        Args:
            subject: ID of a held delivery (``dlv_...``) or a halted replay (``rdr_...``).
            reason: Explanation for the audit log.
            force: If the scope is not paused, enable its disabled destination, or else lift its 429 block and close its
                circuit breaker. This also enables an endpoint that its customer has disabled.
            attended: A person has confirmed this call, so a replay needs no evidence of a fix.
            progress: Called with a growing count while deadlines are extended or held deliveries are released.
            actor: User to authorize and record in the audit log.
            **options: The scope, such as ``handler="mail"``.

        Raises:
            NotFound: The scope is not paused, or the ID is unknown.
            Conflict: The delivery is not held, or the replay is not halted.
        """
        if subject is OMITTED:
            return ScopePause(self._apis, options, actor).resume(reason, force=force, progress=progress)
        return SubjectPause(self._apis, subject, options, actor).resume(reason, attended=attended)

    @operation(
        Role.VIEWER,
        "view pauses",
        BY_TENANT,
        post("/pauses/resume/preview", "preview_resume"),
        selectors=_SELECTORS,
    )
    def preview_resume(self, *, actor: str = "library", **options: Unpack[ScopeOptions]) -> ResumePreview:
        """Report the effect of :meth:`resume` on a scope, without changing anything.

        The result counts the paused deliveries that may already have taken effect and would be retried. Deliveries held
        by an operator, and those that only got plain 503 responses, are not counted.

        Args:
            actor: User whose permissions apply.
            **options: The scope, such as ``handler="mail"``.

        Raises:
            NotFound: The scope is not paused, disabled or blocked.
        """
        return ScopePause(self._apis, options, actor).preview()

    @operation(Role.VIEWER, "view pauses", BY_EVENT_TYPE, get("/pauses", "list_pauses", page_key=_page_key))
    def list_pauses(self, *, tenant: str | None = None, actor: str = "library") -> list[ActivePause]:
        """List the active pauses.

        Args:
            tenant: List only the pauses of everything, of this tenant and of its webhook destinations.
            actor: User whose permissions apply.
        """
        return to_pause_list(Pausing(self._apis.ledger).active_pauses(tenant=tenant, actor=actor))
