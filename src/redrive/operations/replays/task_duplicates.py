"""Finds the dead letters in a preview whose Celery task or BullMQ job runs through another dead letter."""

from collections.abc import Mapping

from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.foreign_tasks import ForeignTask
from redrive.ledger.tx import Tx


class TaskDuplicates:
    """The duplicates on a preview's current page, by seq. Selecting a dead letter adds the others of its task."""

    def __init__(self) -> None:
        self._keys: dict[int, str] = {}
        self._selected_keys: set[str] = set()
        self._replayed_elsewhere: set[int] = set()

    def load_page(self, tx: Tx, now: int, ignored_replay: int, tasks: Mapping[int, ForeignTask]) -> None:
        """Start a page, given the task history of each dead letter that can have duplicates."""
        self._keys = {seq: task.key for seq, task in tasks.items()}
        open_keys = {letter.seq: task.key for task in tasks.values() for letter in task.open_letters}
        planned = replay_plans.other_replays(tx, now, ignored_replay, open_keys) if open_keys else []
        planned_keys = {open_keys[seq] for seq, _, _ in planned}
        self._replayed_elsewhere = {
            seq
            for seq, task in tasks.items()
            for letter in task.letters
            if letter.seq == seq and (task.key in planned_keys or task.is_replayed_elsewhere(letter))
        }

    def select(self, seq: int) -> None:
        """Record that the preview includes a dead letter."""
        if seq in self._keys:
            self._selected_keys.add(self._keys[seq])

    def __contains__(self, seq: int) -> bool:
        return seq in self._replayed_elsewhere or self._keys.get(seq) in self._selected_keys
