"""Finding the events that a destination's receiver already got through the tenant's other destinations.

A receiver is identified by its URL, not by a destination's row. Each destination gives an event a different delivery
ID, so the receiver cannot deduplicate across destinations.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from redrive.domain.delivery import Disposition
from redrive.domain.effect import EffectVerdict
from redrive.domain.identity import from_text, webhook_delivery_id
from redrive.ledger.queries import ambiguity
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx, int_array

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_PENDING: Final = (Disposition.WAITING, Disposition.LEASED)
_EVIDENT_EFFECTS: Final[Mapping[int, EffectVerdict]] = {
    Disposition.DELIVERED: EffectVerdict.APPLIED,
    Disposition.NO_OP: EffectVerdict.APPLIED,
    Disposition.LEASED: EffectVerdict.IN_DOUBT,
}
"""The states that show a delivery's effect. In any other state, its attempts decide."""
_STRENGTHS: Final = (EffectVerdict.NONE, EffectVerdict.IN_DOUBT, EffectVerdict.APPLIED)


class _Address(NamedTuple):
    """A URL in comparable form. It has no scheme, because a move from HTTP to HTTPS keeps the receiver."""

    server: tuple[bytes, int | None]
    resource: tuple[str, str]


def _parse_address(url: str) -> _Address:
    parts = urlsplit(url)
    host = (parts.hostname or "").removesuffix(".").encode("idna")
    port = None if parts.port == _DEFAULT_PORTS[parts.scheme] else parts.port
    return _Address((host, port), (parts.path or "/", parts.query))


class _Sibling(NamedTuple):
    """Another destination of the tenant, and how its URLs compare with the receiver's."""

    row: DestinationRow
    has_same_url: bool
    earlier_urls: list[tuple[int, bool]]
    """When each earlier URL was replaced and whether it was on the receiver's server, oldest first."""

    def verdict(self, effect: EffectVerdict, disposition: int, attempted_at: int | None) -> EffectVerdict:
        """Return whether a delivery to this destination reached, or will reach, the URL of the one being checked.

        A delivery attempted before this destination's URL changed is judged by the URL that it had then.
        """
        if disposition in _PENDING and self.has_same_url and not self.row.removed:
            return EffectVerdict.APPLIED
        for replaced_at, had_same_server in self.earlier_urls:
            if attempted_at is not None and attempted_at < replaced_at:
                # The audit log omits the path and query of earlier URLs, because they may contain a token.
                return (
                    EffectVerdict.IN_DOUBT
                    if had_same_server and effect is not EffectVerdict.NONE
                    else EffectVerdict.NONE
                )
        return effect if self.has_same_url else EffectVerdict.NONE


def _effects(tx: Tx, dispositions: Mapping[int, int]) -> dict[int, EffectVerdict]:
    """Return whether each delivery, given by seq with its state, took effect at its receiver: yes, no or unknown."""
    effects = {seq: _EVIDENT_EFFECTS[state] for seq, state in dispositions.items() if state in _EVIDENT_EFFECTS}
    if others := [seq for seq in dispositions if seq not in effects]:
        effects |= {seq: assessment.verdict for seq, assessment in ambiguity.assess_effects(tx, others).items()}
    return effects


class Receipts:
    """The deliveries to a destination's URL through other destinations of its tenant. Valid for one transaction."""

    def __init__(self, tx: Tx, destination: DestinationRow) -> None:
        """Find the tenant's other destinations (siblings) that have this URL, or once had a URL on the same server."""
        self._tx, self._destination = tx, destination
        address = _parse_address(destination.url)
        earlier_urls: defaultdict[str, list[tuple[int, bool]]] = defaultdict(list)
        for destination_id, at, old_settings in tx.rows(sql("resend_url_changes"), (destination.tenant,)):
            if url := json.loads(old_settings).get("url"):
                earlier_urls[destination_id].append((at, _parse_address(url).server == address.server))
        siblings = (
            _Sibling(row, _parse_address(row.url) == address, earlier_urls[row.destination_id])
            for row in destinations.list_destinations(tx, destination.tenant)
            if row.destination_id != destination.destination_id
        )
        self._siblings = [
            sibling
            for sibling in siblings
            if sibling.has_same_url or any(same_server for _, same_server in sibling.earlier_urls)
        ]

    def cancelled_events(self, event_seqs: Collection[int]) -> set[int]:
        """Return the events whose delivery to this URL a user has cancelled, through any of the tenant's destinations.

        Halting a resend, unsubscribing and removing a destination also cancel deliveries. Resuming, subscribing and
        adding it again undo those decisions.
        """
        cancelled = set[int]()
        for row in (self._destination, *(sibling.row for sibling in self._siblings if sibling.has_same_url)):
            params = (int_array(self._tx, event_seqs), row.destination_id, row.disabled_at if row.removed else None)
            cancelled.update(seq for (seq,) in self._tx.rows(sql("withdrawal_cancelled_events"), params))
        return cancelled

    def verdicts(self, events: Collection[str]) -> dict[str, EffectVerdict]:
        """Return whether another destination (sibling) sent each event, given by ``evt_`` ID, to the same URL.

        A pending delivery counts as sent. The strongest verdict among an event's deliveries wins.
        """
        event_by_id = {from_text("evt", event): event for event in events}
        verdicts = dict.fromkeys(events, EffectVerdict.NONE)
        for sibling in self._siblings:
            tenant, destination_id = sibling.row.tenant, sibling.row.destination_id
            ids = b"".join(raw_id + webhook_delivery_id(tenant, raw_id, destination_id) for raw_id in event_by_id)
            rows = self._tx.rows(sql("resend_receipts"), (ids, destination_id))
            effects = _effects(self._tx, {seq: disposition for _, seq, disposition, _ in rows})
            for raw_id, seq, disposition, attempted_at in rows:
                verdict = sibling.verdict(effects[seq], disposition, attempted_at)
                event = event_by_id[bytes(raw_id)]
                verdicts[event] = max(verdicts[event], verdict, key=_STRENGTHS.index)
        return verdicts
