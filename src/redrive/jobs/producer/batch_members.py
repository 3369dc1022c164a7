"""Record the jobs that an enqueue created or matched as the members of a batch."""

import json
from collections.abc import Sequence
from typing import NamedTuple

from redrive.domain.delivery import AcceptResult, Disposition, EnqueueResult, MatchedJob, NewDelivery
from redrive.domain.identity import from_text, to_text
from redrive.errors import Conflict
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class _MemberRow(NamedTuple):
    seq: int
    delivery_id: bytes
    handler: str
    is_adopted: bool
    """Whether the job, or one that it replaced, existed before this enqueue."""


def add_members(tx: Tx, batch: int, enqueued: Sequence[tuple[NewDelivery, EnqueueResult]]) -> int:
    """Add the jobs of one enqueue to a batch, and return the number that were not members yet."""
    members = _member_rows(tx, enqueued)
    if any(member.is_adopted for member in members):
        members = _keep_existing(tx, batch, members)
    if tx.dialect == "sqlite":
        return tx.many(sql("batch_member_insert"), [(batch, *member) for member in members])
    columns = (
        int_array(tx, (member.seq for member in members)),
        b"".join([member.delivery_id for member in members]),
        json.dumps([member.handler for member in members]),
        int_array(tx, (int(member.is_adopted) for member in members)),
    )
    return tx.run(sql("batch_members_insert"), (batch, *columns))


def _member_rows(tx: Tx, enqueued: Sequence[tuple[NewDelivery, EnqueueResult]]) -> list[_MemberRow]:
    """Return the newest job of each key, in the order in which the keys first appear."""
    members: list[_MemberRow] = []
    positions: dict[bytes, int] = {}
    for item, result in enqueued:
        replaced = result.replaced if isinstance(result, MatchedJob) else None
        position = positions[result.delivery_id] = positions.get(replaced or result.delivery_id, len(members))
        if position == len(members):
            is_adopted = replaced is not None or result.decided is not AcceptResult.CREATED
            member = _MemberRow(result.seq, result.delivery_id, item.handler, is_adopted)
            is_dead = isinstance(result, MatchedJob) and result.existing is Disposition.DEAD
            members.append(_latest_correction(tx, member) if is_dead else member)
        elif replaced:
            members[position] = members[position]._replace(seq=result.seq, delivery_id=result.delivery_id)
    return members


def _latest_correction(tx: Tx, member: _MemberRow) -> _MemberRow:
    """Return the job that has taken a dead job's place, or the dead job if it has not been corrected."""
    for (correction,) in tx.rows(sql("successor_correction"), (member.seq,)):
        delivery_id = from_text("dlv", correction)
        seq = next((seq for seq, _ in tx.rows(sql("successor_seqs"), (delivery_id,))), 0)  # 0 if it was deleted
        return _latest_correction(tx, member._replace(seq=seq, delivery_id=delivery_id))
    return member


def _keep_existing(tx: Tx, batch: int, members: Sequence[_MemberRow]) -> list[_MemberRow]:
    """Lock the jobs against retention, and return those that still exist.

    Raises :class:`Conflict` if a job that is not yet a member has been deleted, because its outcome is unknown.
    """
    seqs = int_array(tx, (member.seq for member in members))
    existing = {seq for (seq,) in tx.rows(sql("batch_deliveries_keep"), (seqs,))}
    for member in members:
        if member.seq not in existing and tx.rows(sql("batch_member_find"), (batch, member.delivery_id))[0][0] is None:
            raise Conflict(
                f"job {to_text('dlv', member.delivery_id)} has the same key as a member, "
                "but ledger retention has deleted its outcome",
                param="key",
                hint="nothing was enqueued; give the member a new key, or leave it out",
            )
    return [member for member in members if member.seq in existing]
