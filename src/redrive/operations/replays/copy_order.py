"""Order a plan's originals by their sequences, so that each sequence's copies are created in order."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import batched
from typing import Final

from redrive.domain.identity import from_text, to_text
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array

_PAGE_SIZE: Final = 1000


def sort_originals(tx: Tx, seqs: Sequence[int]) -> list[int]:
    """Reorder the members of each sequence among themselves. They can have failed or been copied in another order."""
    sequence_of: dict[int, int] = {}
    members: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for page in batched(seqs, _PAGE_SIZE):
        for seq, key_id, place in tx.rows(sql("copy_sequence_places"), (int_array(tx, page),)):
            sequence_of[seq] = key_id
            members[key_id].append((place, seq))
    in_order = {key_id: iter(sorted(places)) for key_id, places in members.items()}
    return [next(in_order[sequence_of[seq]])[1] if seq in sequence_of else seq for seq in seqs]


def sort_original_ids(tx: Tx, delivery_ids: Sequence[str]) -> list[str]:
    """Reorder existing deliveries like :func:`sort_originals`, given their IDs."""
    ids: dict[int, str] = {}
    for batch in batched(delivery_ids, _PAGE_SIZE):
        page = b"".join(from_text("dlv", delivery_id) for delivery_id in batch)
        ids.update((seq, to_text("dlv", bytes(raw_id))) for seq, raw_id in tx.rows(sql("successor_seqs"), (page,)))
    return [ids[seq] for seq in sort_originals(tx, list(ids))]
