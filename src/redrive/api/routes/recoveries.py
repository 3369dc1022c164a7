"""Routes for recovering a selection: retrying its waiting deliveries and replaying its dead letters."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller
from redrive.api.requests import field_doc
from redrive.api.route import service_route
from redrive.api.routes.dead_letters import DeadLetterFilterParams, dead_filter
from redrive.api.routes.pagination import Past, Reason
from redrive.api.routes.redrives import Attended, DoubtsSettled, Generations, IncludeRetryable
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.errors import InvalidInput
from redrive.recovery.preview import Selection
from redrive.recovery.recoveries import Recoveries
from redrive.recovery.recovery_report import RecoveryPreview, RecoveryReport


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoverySelection(DeadLetterFilterParams):
    """A request to preview a recovery."""

    doubts_settled: DoubtsSettled = False
    include_retryable: IncludeRetryable = False
    generations: Generations = MAX_GENERATIONS
    rate: Annotated[str | None, field_doc("Rate of the retries, and of the replay. Defaults to `10/s`.")] = None
    resume: Annotated[
        bool,
        field_doc(
            "First resume the handler, tenant and destination that the filters name, and enable the destination."
        ),
    ] = False
    attended: Attended = False
    selected_at: Annotated[Past, field_doc("A preview's `selected_at`. Later failures are not included.")] = None


def _build_selection(caller: Caller, given: RecoverySelection) -> Selection:
    return Selection(
        dead_filter(caller, given),
        doubts_settled=given.doubts_settled,
        generations=given.generations,
        include_retryable=given.include_retryable,
    )


def preview_recovery(caller: Caller, given: RecoverySelection) -> RecoveryPreview:
    """Preview which waiting deliveries a recovery would retry and which dead letters it would replay."""
    return caller.app.recoveries.preview(
        _build_selection(caller, given),
        rate=given.rate,
        resume=given.resume,
        attended=given.attended,
        selected_at=given.selected_at,
        actor=caller.actor,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class NewRecovery(RecoverySelection):
    """A request to start a recovery."""

    reason: Reason
    digest: Annotated[
        str | None, field_doc("The preview's `digest`. Returns 409 if the previewed dead letters or blocks differ.")
    ] = None


def start_recovery(caller: Caller, given: NewRecovery) -> RecoveryReport:
    """Retry the matching waiting deliveries early, and replay the matching dead letters.

    If the replay needs approval, it is saved as a plan and the waiting deliveries are still retried. With the preview's
    `selected_at` and `digest`, repeating the request returns the first result and changes nothing.
    """
    seen = None
    if given.selected_at is not None and given.digest is not None:
        seen = given.selected_at, given.digest
    elif (given.selected_at, given.digest) != (None, None):
        raise InvalidInput(
            "selected_at and digest must be sent together", param="digest", hint="copy both from a preview"
        )
    return caller.app.recoveries.start(
        _build_selection(caller, given),
        reason=given.reason,
        rate=given.rate,
        resume=given.resume,
        attended=given.attended,
        seen=seen,
        actor=caller.actor,
    )


ROUTES: Final = (
    service_route("POST", "/recoveries/preview", preview_recovery, Recoveries.preview),
    service_route("POST", "/recoveries", start_recovery, Recoveries.start),
)
