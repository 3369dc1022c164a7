"""``show``: the object that an ID or a name refers to."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from redrive.domain.actor import Actor
from redrive.domain.identity import attempt_id, from_text, is_id, replay_id
from redrive.errors import InvalidInput, NotFound
from redrive.operations.context import ManagementApis
lazy from redrive.access.tokens import TokenView
lazy from redrive.ledger.records import DeliveryView

_PREFIXES: Final = ("dlv_", "evt_", "bch_", "rdr_", "tok_", "flr_")
_MAX_SEARCHED: Final = 10_000
"""Number of deliveries, newest first, in which an attempt ID or a generation ID is looked for."""
_PAGE_SIZE: Final = 500


def identify(services: ManagementApis, subject: str, actor: str) -> tuple[str, str]:
    """Return a subject's kind, and the ID or name to look up. An attempt or a generation stands for its delivery.

    The kind is ``sweep``, or the prefix of an ID, such as ``dlv``. A Celery ID stands for its latest job, and any other
    text is a destination's name (``dst``).
    """
    subject = subject.strip()
    if subject.startswith(("att_", "gen_")) and len(subject) == len("att_") + 26:
        return "dlv", _find_delivery(services, subject, actor)
    if is_id(subject) or subject.startswith(_PREFIXES):
        return subject[:3], subject
    with suppress(InvalidInput, NotFound):  # an older server lacks the route, and blank text is reported below
        for job in services.operations.celery_jobs(subject, actor=actor):
            return "dlv", job.id
    return "sweep" if ":" in subject else "dst", subject


def load_subject(services: ManagementApis, subject: str, actor: str) -> Any:
    """Return the current state of a subject, or the history of an event."""
    kind, name = identify(services, subject, actor)
    match kind:
        case "dlv":
            return services.operations.show(name, actor=actor)
        case "evt":
            return services.history.event(name, actor=actor)
        case "bch":
            return services.batches.show(name, actor=actor)
        case "rdr":
            return services.plans.show(name, actor=actor)
        case "flr":
            tenant = actor.selected_tenant if isinstance(actor, Actor) else None
            return services.failures.get(name, tenant=tenant, actor=actor)
        case "sweep":
            return services.sweeps.show(name, actor=actor)
        case "tok":
            return _find_token(services, name, actor)
    return services.destinations.get(name, actor=actor)


def _find_token(services: ManagementApis, token_id: str, actor: str) -> TokenView:
    for token in services.tokens.list(actor=actor):
        if token.id == token_id:
            return token
    raise NotFound(f"there is no token {token_id!r}", param="id", hint="see: redrive token list")


def _find_delivery(services: ManagementApis, derived_id: str, actor: str) -> str:
    """Return the delivery of an attempt or generation. Their IDs are hashes that the ledger does not store."""
    prefix = derived_id[:3]
    wanted = from_text(prefix, derived_id)
    for view in islice(_newest_deliveries(services, actor), _MAX_SEARCHED):
        derive, last_number = (attempt_id, view.fence) if prefix == "att" else (replay_id, view.generation)
        raw_id = from_text("dlv", view.id)
        if any(derive(raw_id, number) == wanted for number in range(last_number + 1)):
            return view.id
    raise NotFound(
        f"{derived_id} belongs to none of the newest {_MAX_SEARCHED:,} deliveries",
        param="id",
        hint="pass `tenant` to search one tenant's deliveries, or pass the delivery ID (dlv_...)",
    )


def _newest_deliveries(services: ManagementApis, actor: str) -> Iterator[DeliveryView]:
    after = None
    while True:
        page = services.operations.search(after=after, limit=_PAGE_SIZE, actor=actor)
        yield from page.items
        if (after := page.next) is None:
            return
