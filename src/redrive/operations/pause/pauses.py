"""``pause`` and ``resume`` of a limit scope, one delivery or a replay."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from redrive.domain.actor import within_tenant
from redrive.domain.filters import ScopeOptions
from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.records import DeliveryView
from redrive.ledger.tables.handlers import list_expiring
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.context import ManagementApis
from redrive.operations.limits.scopes import (
    SCOPE_HINT,
    LimitScope,
    ResolvedScopes,
    find_scopes,
    select_scope,
    shared_scope_warnings,
)
from redrive.operations.pause.pausing import SCOPE_ACCESS, Pausing
from redrive.operations.pause.report import NewPause, ResumePreview, ResumeReport, pause_fields
from redrive.process.dry_run import dry_run
lazy from redrive.webhooks.model import Destination

_MAX_NAMES: Final = 5


class ScopePause:
    """One call that pauses or resumes a handler, destination, tenant or credential scope, or everything."""

    def __init__(self, services: ManagementApis, options: ScopeOptions, actor: str) -> None:
        self._services = services
        self._options = options
        self._actor = actor
        self._pausing = Pausing(services.ledger)

    def pause(self, reason: str, *, for_us: int | None, stop_age: bool, replace: bool) -> NewPause:
        """Pause the scope."""
        actor = self._actor
        SCOPE_ACCESS.authorize(actor)
        selected = self._services.ledger.read_sync(lambda tx: select_scope(tx, actor, self._options, is_limit=False))
        scope, warnings = selected.scopes[0].gate, selected.warnings
        pause = self._pausing.pause(
            scope, reason=reason, actor=actor, for_us=for_us, stop_age=stop_age, replace=replace
        )
        if scope.is_template:
            warnings += (f"this pauses only the {pause.kind} whose name is *, not every {pause.kind}",)
        return NewPause(**pause_fields(pause), warnings=warnings + self._expiry_warnings(scope))

    def _expiry_warnings(self, scope: Gate) -> tuple[str, ...]:
        if scope.kind is GateKind.DESTINATION and is_id(scope.name):  # a webhook has no `expires`
            return ()
        name = scope.name if scope.kind is GateKind.HANDLER else None
        if not (names := self._services.ledger.read_sync(lambda tx: list_expiring(tx, name))):
            return ()
        shown = ", ".join(names[:_MAX_NAMES]) + (" and others" if len(names) > _MAX_NAMES else "")
        return (f"a pause does not suspend expires: jobs of {shown} can expire meanwhile, and cannot be replayed",)

    def resume(self, reason: str, *, force: bool, progress: Callable[[int], None] | None) -> ResumeReport:
        """End the scope's pause. If it has none, ``force`` confirms the change that :meth:`preview` describes.

        A script that ends a maintenance pause must not enable an endpoint that its customer has disabled.
        """
        actor = self._actor
        SCOPE_ACCESS.authorize(actor)
        preview, not_paused = self._inspect()  # count the deliveries in doubt before workers can start them
        scope, warnings = preview.scope, preview.warnings
        if not_paused is not None and not force:
            raise NotFound(not_paused.message, param=not_paused.param, hint=f"to {preview.change}, pass `force`")
        if preview.ends == "disabled":
            released = self._services.destinations.enable(scope.name, actor=actor, reason=reason, progress=progress)
            outlook = self._pausing.outlook(self._pausing.sample(scope.gate), actor=actor)
            return ResumeReport("disabled", scope=scope, released=released, outlook=outlook)
        waiting = self._pausing.sample(scope.gate)  # likewise, so that the report includes those that start at once
        if not_paused is None:
            pause = self._pausing.resume(scope.gate, reason=reason, actor=actor, progress=progress)
            is_disabled = self._find_disabled(scope.gate) is not None
            report = ResumeReport("pause", pause, preview.in_doubt, is_disabled, scope, warnings=warnings)
        else:
            self._services.limits.unblock(scope.gate, reason=reason, actor=actor)
            report = ResumeReport("block", scope=scope, warnings=warnings)
        return replace(report, outlook=self._pausing.outlook(waiting, actor=actor))

    def preview(self) -> ResumePreview:
        """Return the change that would restart the scope. Raise :class:`NotFound` if there is none."""
        return self._inspect()[0]

    def _inspect(self) -> tuple[ResumePreview, NotFound | None]:
        """Return the preview and, if the scope is not paused, the error that reports this."""
        actor = self._actor
        candidates = self._services.ledger.read_sync(lambda tx: find_scopes(tx, actor, self._options))
        try:
            scope, in_doubt = candidates.try_each(lambda gate: self._pausing.in_doubt(gate, actor=actor, paused=True))
        except NotFound as not_paused:
            try:
                return self._preview_without_pause(candidates), not_paused
            except Forbidden, NotFound:
                raise not_paused from None
        return ResumePreview("pause", scope, "end the pause", in_doubt, self._warnings(scope)), None

    def _preview_without_pause(self, candidates: ResolvedScopes) -> ResumePreview:
        best_match = candidates.scopes[0]
        if webhook := self._find_disabled(best_match.gate):
            change = f"enable the disabled destination {webhook.name} ({webhook.disabled_why})"
            return ResumePreview("disabled", best_match, change)
        scope, _ = candidates.try_each(self._check_unblock)
        change = "lift the 429 block or open circuit breaker"
        return ResumePreview("block", scope, change, warnings=self._warnings(scope))

    def _check_unblock(self, scope: Gate) -> None:
        with dry_run():
            self._services.limits.unblock(scope, reason="dry run", actor=self._actor)

    def _find_disabled(self, scope: Gate) -> Destination | None:
        """Return the scope's webhook destination, if it has one and it is disabled."""
        if scope.kind is GateKind.DESTINATION and is_id(scope.name):
            with suppress(NotFound):
                webhook = self._services.destinations.get(scope.name, actor=self._actor)
                return None if webhook.enabled or webhook.removed else webhook
        return None

    def _warnings(self, scope: LimitScope) -> tuple[str, ...]:
        return tuple(shared_scope_warnings(self._actor, scope.gate))


class SubjectPause:
    """One call that holds or releases a delivery, or halts or resumes a replay.

    ``tenant`` confines the ID to that tenant. Any other option of a scope is refused.
    """

    def __init__(self, services: ManagementApis, subject: str, options: Mapping[str, Any], actor: str) -> None:
        if not subject.startswith(("dlv_", "rdr_")):
            message = f"{subject!r} is not a delivery ID (dlv_...) or a replay ID (rdr_...)"
            raise InvalidInput(message, param="id", hint=SCOPE_HINT)
        refuse_unused("an ID", **{name: value for name, value in options.items() if name != "tenant"})
        if (tenant := options.get("tenant", OMITTED)) is not OMITTED:
            refuse_missing({"tenant": tenant})
            actor = within_tenant(actor, tenant)
        self._services = services
        self._subject = subject
        self._actor = actor

    def pause(self, reason: str, wait_s: float | None) -> DeliveryView | ReplayView:
        """Hold the delivery or halt the replay."""
        services, subject, actor = self._services, self._subject, self._actor
        if subject.startswith("rdr_"):
            refuse_unused("a replay ID", wait=wait_s)
            return services.releases.halt(subject, reason=reason, actor=actor)
        Pausing(services.ledger).hold(subject, reason=reason, actor=actor, wait_s=wait_s or 0)
        return services.operations.show(subject, actor=actor)

    def resume(self, reason: str, *, attended: bool) -> ResumeReport:
        """Release the delivery or resume the replay."""
        services, subject, actor = self._services, self._subject, self._actor
        if subject.startswith("rdr_"):
            replay = services.releases.resume(subject, reason=reason, actor=actor, attended=attended)
            return ResumeReport("halt", replay=replay)
        pausing = Pausing(services.ledger)
        can_start = pausing.release(subject, reason=reason, actor=actor)
        outlook = pausing.outlook(pausing.sample_deliveries([subject], actor=actor), actor=actor)
        delivery = services.operations.show(subject, actor=actor)
        return ResumeReport("hold", still_disabled=not can_start, delivery=delivery, outlook=outlook)


def refuse_unused(subject: str, **options: object) -> None:
    """Raise :class:`InvalidInput` if one of ``options`` is set, because it would be ignored for ``subject``."""
    for name, value in options.items():
        if value is not None and value is not False and value is not OMITTED:
            raise InvalidInput(f"`{name}` does not apply to {subject}", param=name, hint=f"remove `{name}`")
