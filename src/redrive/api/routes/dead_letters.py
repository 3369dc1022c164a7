"""Routes for listing, exporting, acknowledging, discarding and correcting dead letters."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import field_doc
from redrive.api.route import service_route
from redrive.api.routes.pagination import FilterParams, Reason, common_filters, with_filters
from redrive.domain.delivery import DeadLetterState
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.domain.selectors import without_none
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter
from redrive.operations.dead_letters.selected import DiscardPreview
from redrive.operations.dead_letters.service import DeadLetters
from redrive.operations.replays.preview import Selection


@dataclass(frozen=True, slots=True, kw_only=True)
@with_filters(DeadLetterFilter)
class DeadLetterFilterParams(FilterParams):
    """Filters for dead letters."""

    deliveries: Annotated[tuple[DeliveryId, ...], field_doc("Delivery IDs to select.", minItems=1, maxItems=1000)] = ()


def dead_filter(
    caller: Caller, given: DeadLetterFilterParams, state: DeadLetterState = DeadLetterState.OPEN
) -> DeadLetterFilter:
    """Build a dead letter filter from request parameters."""
    return DeadLetterFilter(
        **common_filters(caller, given), state=state, **without_none(deliveries=given.deliveries or None)
    )


def selection(
    caller: Caller, given: DeadLetterFilterParams, *, allow_in_doubt: bool = False, generations: int = MAX_GENERATIONS
) -> Selection:
    """Build a selection of dead letters from the request's delivery IDs or filters.

    Raises :class:`InvalidInput` if there are neither, so that an empty request cannot select every dead letter.

    For a replay, ``allow_in_doubt`` includes deliveries that may already have taken effect, and ``generations`` is the
    maximum number of replays per delivery.
    """
    filter_names = [parameter.name for parameter in PARAMETERS]
    used_filters = [name for name in filter_names if getattr(given, name) is not None]
    if given.deliveries:
        if used_filters not in ([], ["tenant"]):
            raise InvalidInput("deliveries cannot be combined with filters other than tenant", param=used_filters[-1])
        return Selection(
            DeadLetterFilter(**without_none(tenant=given.tenant)), given.deliveries, allow_in_doubt, generations
        )
    if not used_filters:
        raise InvalidInput(
            "a selection of dead letters is required", hint="set deliveries, or a filter such as destination"
        )
    return Selection(dead_filter(caller, given), allow_in_doubt=allow_in_doubt, generations=generations)


@dataclass(frozen=True, slots=True)
class DiscardPreviewResponse:
    """A preview of the dead letters that a discard would close."""

    count: int
    digest: str
    needs_approval: bool = False
    approver: str | None = None
    tenants: Mapping[str, int] = field(default_factory=dict)
    event_types: Mapping[str, int] = field(default_factory=dict)
    checkpoints: int = 0


def _preview_response(preview: DiscardPreview) -> DiscardPreviewResponse:
    return DiscardPreviewResponse(
        preview.count,
        preview.digest,
        preview.needs_approval,
        preview.approver,
        preview.tenants,
        preview.event_types,
        preview.checkpoints,
    )


def preview_discard(caller: Caller, given: DeadLetterFilterParams) -> DiscardPreviewResponse:
    """Count the dead letters that a discard would close, without changing anything."""
    return _preview_response(caller.app.dead_letters.preview(selection(caller, given), actor=caller.actor))


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscardApproval(DeadLetterFilterParams):
    """A request to approve a discard."""

    reason: Reason
    digest: Annotated[str | None, field_doc("The preview's digest. Returns 409 if the selection has changed.")] = None


def approve_discard(caller: Caller, given: DiscardApproval) -> DiscardPreviewResponse:
    """Allow a different user to discard exactly these dead letters."""
    dead_letters, preview = selection(caller, given), None if given.digest is None else DiscardPreview(0, given.digest)
    approval = caller.app.dead_letters.approve_discard(
        dead_letters, reason=given.reason, actor=caller.actor, seen=preview
    )
    return _preview_response(approval)


def _unchanged_preview(caller: Caller, selected: Selection, digest: str | None) -> DiscardPreview:
    preview = caller.app.dead_letters.preview(selected, actor=caller.actor)
    if digest is not None and digest != preview.digest:
        raise Conflict("the selection has changed since the preview", param="digest", hint="request a new preview")
    return preview


@dataclass(frozen=True, slots=True, kw_only=True)
class AcknowledgeRequest(DeadLetterFilterParams):
    """A request to acknowledge dead letters."""

    reason: Reason
    digest: Annotated[str | None, field_doc("A discard preview's digest. Returns 409 if the selection differs.")] = None
    expected: Annotated[
        bool,
        field_doc(
            "Also mark their causes as expected, so that further dead letters raise no alert unless they surge. "
            "The marks cover all tenants, unless `tenant` is set or the token is limited to some."
        ),
    ] = False


@dataclass(frozen=True, slots=True)
class AcknowledgeResponse:
    """The result of acknowledging dead letters."""

    acknowledged: int


def acknowledge_dead_letters(caller: Caller, given: AcknowledgeRequest) -> AcknowledgeResponse:
    """Mark dead letters as known, so that their alert resolves. They stay open, and can still be replayed."""
    selected = selection(caller, given)
    preview = _unchanged_preview(caller, selected, given.digest)
    count = caller.app.dead_letters.acknowledge(
        selected, reason=given.reason, actor=caller.actor, seen=preview, expected=given.expected
    )
    return AcknowledgeResponse(count)


ROUTES: Final = (
    service_route("POST", "/dead-letters/acknowledge", acknowledge_dead_letters, DeadLetters.acknowledge),
    service_route("POST", "/dead-letters/discard/preview", preview_discard, DeadLetters.preview),
    service_route("POST", "/dead-letters/discard/approve", approve_discard, DeadLetters.approve_discard),
)
