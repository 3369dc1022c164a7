"""The limit on new retry budgets for the same work.

Replays, endpoints' recoveries and corrections that keep the payload all count towards one total. Jobs and hooks cannot
exceed it without evidence of a fix, because they would otherwise retry a failure forever.
"""

from collections import Counter, defaultdict
from collections.abc import Collection
from typing import Final

from redrive.domain.message import decode
from redrive.domain.payload import is_same_body
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.domain.sensitive import is_encrypted
from redrive.errors import Conflict
from redrive.ledger.lifecycle.transitions import record_repeat
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tx import Tx, int_array
from redrive.operations.replays.evidence import FailureBaseline, collect_evidence, without_change
from redrive.process.running_job import RUNNING_HOOK
from redrive.worker.context import HANDLER

REMEDY: Final = (
    "have a person repeat the call, or first provide evidence of a fix: "
    "change the destination, test it successfully, or deploy a new app_version"
)


def automatic_caller() -> str | None:
    """Name the calling job or hook, if any. Call this before a transaction, which may run in another thread."""
    if handler := HANDLER.get():
        return f"handler {handler}"
    return f"hook {hook}" if (hook := RUNNING_HOOK.get()) else None


def count_replays(tx: Tx, seqs: Collection[int]) -> dict[int, int]:
    """Count the new retry budgets of each delivery and of those that it repeats, apart from an import's replays.

    A replay does not count if it was halted or ended before the delivery was attempted.
    """
    counts = Counter(dict.fromkeys(seqs, 0))
    for statement in ("replay_returns", "replay_inherited") if counts else ():
        counts.update(dict(tx.rows(sql(statement), (int_array(tx, seqs),))))
    return counts


def find_exhausted(tx: Tx, now: int, seqs: Collection[int], caller: str | None) -> set[int]:
    """Return the dead letters to which ``caller``, a result of :func:`automatic_caller`, may not give a new budget."""
    if caller is None or not seqs:
        return set()
    counts = count_replays(tx, seqs)
    for seq, imported in foreign_letters.find(tx, list(seqs)).items():
        counts[seq] += imported.replays
    at_limit = [seq for seq, count in counts.items() if count >= MAX_GENERATIONS]
    died_at_by_destination: dict[str, dict[int, int]] = defaultdict(dict)
    for seq, destination, died_at, _ in tx.rows(sql("replay_open_letters"), (int_array(tx, at_limit),)):
        died_at_by_destination[destination][seq] = died_at
    exhausted = set[int]()
    for destination, died_at_by_seq in died_at_by_destination.items():
        failed_in: dict[str, list[str | None]] = defaultdict(list)
        for handler, version in tx.rows(sql("replay_versions"), (int_array(tx, died_at_by_seq),)):
            failed_in[handler].append(version)
        baseline = FailureBaseline(destination, destination, max(died_at_by_seq.values()), failed_in)
        if without_change([destination], collect_evidence(tx, now, [baseline]), restart_counts=False):
            exhausted.update(died_at_by_seq)
    return exhausted


def check_renewable(tx: Tx, now: int, seq: int, delivery_id: str, caller: str | None) -> None:
    """Raise :class:`Conflict` if :func:`find_exhausted` finds the dead letter."""
    if find_exhausted(tx, now, [seq], caller):
        raise Conflict(
            f"{caller} cannot send {delivery_id} again, because its payload has already failed in "
            f"{MAX_GENERATIONS} replays or corrections",
            param="id",
            hint=REMEDY,
        )


def count_correction(tx: Tx, now: int, seq: int, delivery_id: str, new_seq: int, caller: str | None) -> None:
    """Count the correction ``new_seq`` as a replay if its payload is unchanged. The original must still be open."""
    if is_same_body(_read_body(tx, seq), _read_body(tx, new_seq)):
        check_renewable(tx, now, seq, delivery_id, caller)
        record_repeat(tx, now, new_seq, delivery_id, count_replays(tx, [seq])[seq] + 1)


def _read_body(tx: Tx, seq: int) -> bytes:
    """Return a delivery's payload or, for a broker's message, its body. A sensitive payload's keyed hash stands in."""
    ((content_type, payload),) = tx.rows(sql("payload"), (seq,))
    if is_encrypted(content_type):  # equal payloads have different ciphertexts
        return bytes(tx.rows(sql("payload_stored_hash"), (seq,))[0][0])
    return decode(bytes(payload), content_type).body if payload else b""
