"""The steps that stop the work which a copied ledger has inherited. Each can be interrupted and repeated."""

import json
import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.domain.release import ReplayState
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import halt, reservations
from redrive.ledger.lifecycle.reap import abandon
from redrive.ledger.limits.destination_state import close_breaker
from redrive.ledger.maintenance.sensitive import erase_page
from redrive.ledger.maintenance.sweep_outcomes import forget_outcomes
from redrive.ledger.maintenance.swept_databases import forget_databases, read_databases
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats.duties import ALERT_REVIEW
from redrive.ledger.tables import batches, destinations, replay_plans
from redrive.ledger.tx import Tx
from redrive.operations.dead_letters.service import DISCARDED, close_dead_letters
from redrive.operations.replays.driver import ReplayDriver
from redrive.operations.replays.steps import set_state
from redrive.webhooks.job_deaths import update_subscribers
from redrive.webhooks.payload_cipher import HASH_KEY_OWNER

PAGE_SIZE: Final = 2000
"""Number of deliveries or batches per transaction."""

_TENANTS_REASON: Final = "the ledger was adopted"
"""Stored on tenants' own objects instead of the operator's reason, which is about the whole ledger."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Adoption:
    """A copied ledger that is open under its previous environment, and the attribution of the changes to it."""

    ledger: Ledger
    actor: str
    reason: str

    def write[T](self, operation: Callable[[Tx, int], T]) -> T:
        """Run one transaction, whose statements may take as long as the size of the ledger requires."""

        def without_timeout(tx: Tx, now: int) -> T:
            lift_statement_timeout(tx)
            return operation(tx, now)

        return self.ledger.transact_sync(without_timeout, "maintenance")

    def write_pages(self, query: str, change: Callable[[Tx, int, Sequence[int]], None]) -> None:
        """Call ``change`` in one transaction for each page of the ascending keys that ``query`` selects."""

        def change_page(after: int, tx: Tx, now: int) -> int | None:
            prefer_index_scans(tx)
            keys: list[int] = [key for (key,) in tx.rows(query, (after, PAGE_SIZE))]
            change(tx, now, keys)
            return max(keys, default=None)

        last_key: int | None = 0
        while last_key is not None:
            last_key = self.write(partial(change_page, last_key))


def lift_statement_timeout(tx: Tx) -> None:
    """Let the rest of the transaction scan large tables."""
    if tx.dialect == "postgres":
        tx.rows(sql("no_statement_timeout"))


def count_active_records(tx: Tx) -> dict[str, int]:
    """Count, by kind, the ledger's records that the steps would stop."""
    lift_statement_timeout(tx)
    return dict(tx.rows(sql("adoption_counts"), (f"%{destinations.REMOVED_SUFFIX}%",)))


def revoke_tokens(adoption: Adoption) -> None:
    """Revoke every token, sign-in link and session, including those of the portal."""
    adoption.write(lambda tx, now: tx.run(sql("adoption_revoke_tokens"), (now, str(adoption.actor))))


def stop_schedules(adoption: Adoption) -> None:
    """Pause the run-time schedules. Declared ones start anew with the next worker, without missed or requested runs."""

    def stop(tx: Tx, now: int) -> None:
        tx.run(sql("adoption_pause_schedules"), (now, str(adoption.actor), _TENANTS_REASON, secrets.randbits(62)))
        tx.run(sql("adoption_withdraw_runs"), (now,))
        tx.run(sql("adoption_forget_schedules"))
        tx.run(sql("deployments_clear"))  # their workers do not use this copy

    adoption.write(stop)


def remove_destinations(adoption: Adoption) -> None:
    """Remove every webhook destination. Unlike a disabled one, it cannot be enabled, probed, tested or replayed to."""

    def remove(tx: Tx, now: int) -> None:
        rows = destinations.list_destinations(tx, None)
        names: dict[str, set[str]] = {}
        for row in rows:
            names.setdefault(row.tenant, set()).add(row.name)
        # updated_at stays. Otherwise, workers would search each destination for pending deliveries for a day.
        renamed = [
            row._replace(name=destinations.removed_name(row, names[row.tenant].__contains__))
            for row in rows
            if not row.removed
        ]
        prefer_index_scans(tx)
        destinations.remove_many(tx, now, renamed, _TENANTS_REASON)
        update_subscribers(tx, now)
        tx.run(sql("adoption_clear_services_in_use"))

    adoption.write(remove)


def end_replays(adoption: Adoption) -> None:
    """End every plan, replay, resend and recovery. Their unattempted deliveries become dead letters again."""

    def end(replay_id: str, tx: Tx, now: int) -> None:
        replay = replay_plans.lock_replay(tx, replay_id)
        set_state(tx, now, replay, ReplayState.ENDED, adoption.actor, adoption.reason, "redrive.end")
        halt.withdraw(tx, now, replay, ReplayState.ENDED, adoption.actor, adoption.reason)
        tx.run(sql("replay_end"), (replay.number, ReplayState.ENDED, now))

    adoption.write(lambda tx, now: tx.run(sql("replay_abandon"), (replay_plans.MAX_NUMBER,)))
    for (replay_id,) in adoption.ledger.peek_sync(lambda tx: tx.rows(sql("adoption_open_replays"))):
        adoption.write(partial(end, replay_id))
        reservations.settle(adoption.ledger, replay_id)


def cancel_deliveries(adoption: Adoption) -> None:
    """Cancel every unfinished delivery, whether it is due, delayed, held, blocked or running."""
    cancel = partial(abandon, actor=adoption.actor, reason=adoption.reason)
    adoption.write_pages(sql("adoption_unfinished_deliveries"), cancel)


def close_batches(adoption: Adoption) -> None:
    """Cancel every open batch without enqueuing its callbacks. Its members must have ended."""

    def close(tx: Tx, now: int, numbers: Sequence[int]) -> None:
        counts = {number: json.dumps(batches.summarize(batches.count_members(tx, number))) for number in numbers}
        cancellation = (now, str(adoption.actor), _TENANTS_REASON)
        tx.many(sql("adoption_close_batch"), [(number, *cancellation, counts[number]) for number in numbers])
        for statement in ("batch_callbacks_drop", "batch_watch_delete"):
            tx.many(sql(statement), [(number,) for number in numbers])

    adoption.write_pages(sql("adoption_open_batches"), close)


def erase_sensitive_data(adoption: Adoption) -> None:
    """Discard the sensitive dead letters, and erase all sensitive data. The copy may have the source's keys."""

    def discard(tx: Tx, now: int, numbers: Sequence[int]) -> None:
        close_dead_letters(tx, numbers, (DISCARDED, now, None, str(adoption.actor), adoption.reason))

    adoption.write_pages(sql("adoption_sensitive_dead_letters"), discard)
    while adoption.write(partial(erase_page, early=True)):
        pass
    adoption.write(lambda tx, now: tx.run(sql("stored_secret_clear"), (HASH_KEY_OWNER,)))


def stop_watches(adoption: Adoption) -> None:
    """Record the results of the ended replays, and stop watching brokers for the messages that they published."""
    driver = ReplayDriver(adoption.ledger)
    for replay_id, _ in adoption.ledger.peek_sync(lambda tx: tx.rows(sql("replay_live"))):
        while not driver.step(replay_id).pause_s:
            pass

    def skip_watched(tx: Tx, now: int) -> None:
        tx.run(sql("adoption_skip_watched_items"), (now,))
        tx.run(sql("adoption_count_watched_items"))
        tx.run(sql("adoption_clear_watches"))

    adoption.write(skip_watched)


def reset_health(adoption: Adoption) -> None:
    """Close the circuit breakers, and forget the open alerts, so that no notice resolves the source's incidents."""

    def reset(tx: Tx, now: int) -> None:
        for (destination,) in tx.rows(sql("adoption_open_breakers")):
            close_breaker(tx, now, destination)
        tx.run(sql("adoption_clear_breaker_windows"))
        tx.run(sql("failing_work_clear"))
        tx.run(sql("adoption_clear_failure_streaks"))
        tx.run(sql("failure_snapshot_delete"))
        tx.run(sql("adoption_clear_alerts"))
        tx.run(sql("adoption_clear_queue_stops"))
        tx.run(sql("maintenance_forget"), (ALERT_REVIEW,))

    adoption.write(reset)


def forget_swept_databases(adoption: Adoption) -> None:
    """Forget where cleanup policies have swept, unless that is the ledger's own database, and what workers found."""

    def forget_findings(tx: Tx, now: int) -> None:
        tx.run(sql("adoption_clear_overdue_erasures"))
        tx.run(sql("adoption_clear_reuse_checks"))

    elsewhere = [database for database in read_databases(adoption.ledger) if database.location is not None]
    forget_databases(adoption.ledger, elsewhere)
    forget_outcomes(adoption.ledger, lambda policy: True)
    adoption.write(forget_findings)
