"""``show``: the object that an ID or a name refers to."""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final

from redrive.domain.identity import attempt_id, from_text, is_id, replay_id
from redrive.errors import ConfigError, NotFound
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.operations.context import VerbContext
lazy from redrive.access.tokens import TokenView
lazy from redrive.ledger.records import DeliveryView

_PREFIXES: Final = ("dlv_", "evt_", "bch_", "rdr_", "tok_", "flr_")
_MAX_SEARCHED: Final = 10_000
"""Number of deliveries, newest first, in which an attempt ID or a generation ID is looked for."""
_PAGE_SIZE: Final = 500


def identify(context: VerbContext, subject: str) -> tuple[str, str]:
    """Return a subject's kind, and the ID or name to look up. An attempt or a generation stands for its delivery.

    The kind is ``sweep``, or the prefix of an ID, such as ``dlv``. Any other text is a destination's name (``dst``).
    """
    subject = subject.strip()
    if subject.startswith(("att_", "gen_")) and len(subject) == len("att_") + 26:
        return "dlv", _find_delivery(context, subject)
    if is_id(subject) or subject.startswith(_PREFIXES):
        return subject[:3], subject
    return "sweep" if ":" in subject else "dst", subject


def load(context: VerbContext, subject: str) -> Any:
    """Return the current state of a subject, or the history of an event."""
    kind, name = identify(context, subject)
    backend, actor = context.backend, context.actor
    match kind:
        case "dlv":
            return backend.operations.show(name, actor=actor)
        case "evt":
            return backend.history.event(name, actor=actor)
        case "bch":
            return backend.batches.show(name, actor=actor)
        case "rdr":
            return backend.plans.show(name, actor=actor)
        case "flr":
            return backend.failures.get(name, tenant=context.selected_tenant, actor=actor)
        case "sweep":
            return backend.sweeps.show(name, actor=actor)
        case "tok":
            return find_token(context, name)
    return backend.destinations.get(name, actor=actor)


def find_token(context: VerbContext, token_id: str) -> TokenView:
    """Return an access token's details."""
    if not hasattr(context.backend.tokens, "list"):
        hint = "use the ledger's database URL instead of the API server's"
        raise ConfigError("showing a token needs direct database access", param="ledger", hint=hint)
    tokens: Sequence[TokenView] = context.backend.tokens.list(actor=context.actor)
    for token in tokens:
        if token.id == token_id:
            return token
    raise NotFound(f"there is no token {token_id!r}", param="id", hint="see: redrive token list")


def _find_delivery(context: VerbContext, derived_id: str) -> str:
    """Return the delivery of an attempt or generation. Their IDs are hashes that the ledger does not store."""
    prefix = derived_id[:3]
    wanted = from_text(prefix, derived_id)
    for view in islice(_newest_deliveries(context), _MAX_SEARCHED):
        derive, last_number = (attempt_id, view.fence) if prefix == "att" else (replay_id, view.generation)
        raw_id = from_text("dlv", view.id)
        if any(derive(raw_id, number) == wanted for number in range(last_number + 1)):
            return view.id
    raise NotFound(
        f"{derived_id} belongs to none of the newest {_MAX_SEARCHED:,} deliveries",
        param="id",
        hint=f"pass {context.option('tenant')} to search one tenant's deliveries, or pass the delivery ID (dlv_...)",
    )


def _newest_deliveries(context: VerbContext) -> Iterator[DeliveryView]:
    after = None
    while True:
        page = context.backend.operations.search(DeliveryFilter(), after=after, limit=_PAGE_SIZE, actor=context.actor)
        yield from page.items
        if (after := page.next) is None:
            return
