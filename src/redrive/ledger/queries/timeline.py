"""A delivery's full history in chronological order: enqueues, attempts, deferrals and operator actions.

The timeline is derived from existing ledger rows; nothing is stored just for display. Every entry's ``facts`` include
its ``generation``. A replay adds a generation and leaves earlier ones unchanged.
"""

from collections import Counter
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import EXPIRED_UNSTARTED, Disposition, ReasonCode
from redrive.domain.effect import ambiguity_of
from redrive.domain.handlers import has_registered_destinations, is_http_job
from redrive.domain.identity import from_text, to_text
from redrive.domain.outcome import UNSTARTED, Category
from redrive.domain.pending import REPLACES
from redrive.domain.services import GATEWAY_TIMEOUTS
from redrive.errors import NotFound
from redrive.ledger.limits import pauses
from redrive.ledger.limits.admission import OVER_CEILING
from redrive.ledger.queries.ambiguity import IMPORTED, attempt_evidence, with_effects
from redrive.ledger.queries.own_reasons import readable_pause, readable_reason
from redrive.ledger.queries.parents import describe_parent
from redrive.ledger.records import AttemptView, DeliveryView, TimelineEntry, format_iso, format_span, hold_word
from redrive.ledger.statements import sql
from redrive.ledger.tables import pools
from redrive.ledger.tables.history import hold_reason
from redrive.ledger.tx import Row, Tx

_TRANSITION_TEXT: Final = {
    "callback_enqueued": "failure callback {category} enqueued as job {reason}",
    "callback_skipped": "failure callback {category} not enqueued: {reason}",
    "deferred": "deferred without using an attempt: {category}",
    "interrupted": "requeued before it started, without using an attempt: {category}",
    "expired": "reached its maximum age while waiting: {category}",
    "cancel_requested": "cancel requested{by_actor}{reason_text}; the running attempt may still succeed",
    "task_failed": "another run failed{reason_text}",
    "confirmed": "closed{by_actor}: it took effect{reason_text}",
    "withdrawn": "returned to the dead-letter queue without an attempt{by_actor}{reason_text}",
    "discarded": "closed{by_actor} without another attempt{reason_text}",
    "corrected": "corrected{by_actor}{reason_text}; the new delivery is {category}",
    "repeats": "has the same payload as {category}, and counts as a replay of it",
    "resend": "created in resend {category}{by_actor}{reason_text}",
    "copy_of": "a copy of {category}{by_actor}{reason_text}",
    "resent": "sent again as {category}{by_actor}{reason_text}",
    OVER_CEILING: "accepted above the queue depth limit{reason_text}",
    REPLACES: "replaces {reason} and continues its retry budget",
}
"""Wording of transitions by kind. For a correction, resend or copy, the category is the ID of the linked object."""
_OPERATOR_CODES: Final = (ReasonCode.OTHER, ReasonCode.REPLAY_STOPPED)
"""Codes of the transitions whose reason an operator may have written."""
_LATE_OUTCOME_TEXT: Final = {"late_": "accepted", "evidence_": "kept only as evidence"}
"""The use made of an outcome that was reported late, by the prefix of the transition's kind."""
PURGED_HINT: Final = "retention deleted it and kept only its ID, for deduplication"
"""The error hint for a purged delivery."""
_FLAG_TEXT: Final = {
    "late": "after its lease had expired",
    "receiver_duplicate": "receiver reported duplicate",
    "response_truncated": "response body truncated",
    "confirmed": "confirmed without sending",
    "closed_in_handler": "recorded in the handler's own transaction",
    "ruled_out": "no earlier attempt had taken effect",
    "told_to_wait": "rate limited, does not count as an attempt",
    "snoozed": "snoozed, does not count as an attempt",
}


class _Transition(NamedTuple):
    """A row of the statement ``transitions``."""

    number: int
    at: int
    kind: str
    generation: int
    fence: int
    category: str | None
    actor: str | None
    reason: str | None
    amount: Any
    """The new due time of a ``rescheduled`` delivery, or the microseconds by which its age was extended."""
    code: str


def resolve_seq(tx: Tx, text_id: str) -> int:
    """Resolve a delivery ID (``dlv_...``) to its seq.

    Raises :class:`~redrive.errors.NotFound` for an unknown ID and :class:`~redrive.errors.InvalidInput` for a malformed
    one.
    """
    rows = tx.rows(sql("identity_find"), (from_text("dlv", text_id.strip()),))
    if not rows:
        raise not_found_error(text_id)
    return int(rows[0][0])


def not_found_error(text_id: str) -> NotFound:
    """Build the error for a delivery that does not exist or that the caller may not see."""
    return NotFound(
        f"no delivery {text_id.strip()} on this ledger",
        param="id",
        hint="check the ledger, environment and tenant; to see deliveries, run: redrive delivery list",
    )


def load_delivery(tx: Tx, seq: int) -> DeliveryView:
    """Return a delivery's current state. Raises :class:`~redrive.errors.NotFound` if it was purged."""
    rows = tx.rows(sql("show"), (seq,))
    if not rows:
        raise NotFound("the delivery is no longer on the ledger", param="id", hint=PURGED_HINT)
    return with_effects(tx, [(seq, DeliveryView.from_row(rows[0]))])[0]


def load_attempts(tx: Tx, seq: int) -> list[AttemptView]:
    """Return a delivery's completed attempts from all generations, oldest first."""
    id_rows = tx.rows(sql("delivery_named"), (seq,))
    if not id_rows:
        load_delivery(tx, seq)  # raises NotFound
    return [AttemptView.from_row(id_rows[0][0], row) for row in tx.rows(sql("attempts"), (seq,))]


def timeline(tx: Tx, seq: int, *, sees_all: bool = True) -> list[TimelineEntry]:
    """Return a delivery's history, sorted by time and then by ledger order.

    Unless ``sees_all``, omit dead letter and pause numbers, which reveal totals across tenants, and the reasons for
    actions on several tenants. Raises :class:`~redrive.errors.NotFound` if the delivery was purged.
    """
    return _Timeline(tx, seq, sees_all=sees_all).entries()


def result_text(category: str, status: int | None, error: str | None, location: str | None = None) -> str:
    """Format an attempt's result: ``http_5xx, 503`` or ``handler_error (KeyError) at jobs.py:42 in charge``."""
    text = category + ("" if status is None else f", {status}") + ("" if error is None else f" ({error})")
    return text if location is None else f"{text} at {location}"


def quoted_text(attempt: AttemptView) -> str:
    """Format an attempt's stored response excerpt or exception message as a suffix, which may be empty."""
    if attempt.excerpt is not None:
        return f'; response: "{attempt.excerpt}"'
    return "" if attempt.message is None else f'; message: "{attempt.message}"'


class _Timeline:
    def __init__(self, tx: Tx, seq: int, *, sees_all: bool) -> None:
        """Load a delivery's history. A generation is its original run (0) or one replay."""
        self.tx, self.seq, self.sees_all = tx, seq, sees_all
        self.requests = Counter[int]()
        """Attempts listed so far in each generation, including throttled ones."""
        self.now = tx.rows(sql("clock_read"))[0][0]
        self.view = load_delivery(tx, seq)
        self.attempts = load_attempts(tx, seq)
        self.first = tx.rows(sql("first_budget"), (seq,))[0]
        """The original attempt limit, deadline, hold and retry policy version."""
        self.generations = tx.rows(sql("generations"), (seq,))
        self.transitions = [_Transition(*row) for row in tx.rows(sql("transitions"), (seq,))]
        self.dead = tx.rows(sql("dead_letters"), (seq,))
        self.repeats = tx.rows(sql("repeats"), (seq,))
        """The first few times that the delivery was enqueued again. ``totals`` counts all (duplicates, conflicts)."""
        self.totals = next(iter(tx.rows(sql("repeats_of"), (seq,))), (0, 0))
        self.budgets = {0: self.first[0], **{row[0]: row[3] for row in self.generations}}
        """The attempt limit of each generation."""
        self._keyed_entries: list[tuple[tuple[int, int, int], TimelineEntry]] = []

    def add(self, at: int, kind: str, text: str, *, fence: int, rank: int, generation: int, **facts: Any) -> None:
        """Add an entry. Entries with equal times sort by fencing token, then by ``rank`` within one lease."""
        all_facts = {"generation": generation, "fence": fence or None, **facts}
        entry = TimelineEntry(at, kind, text, {key: value for key, value in all_facts.items() if value is not None})
        self._keyed_entries.append(((at, fence, rank), entry))

    def entries(self) -> list[TimelineEntry]:
        """Build all of the delivery's timeline entries, oldest first."""
        self._add_accepted()
        self._add_duplicates()
        for attempt in self.attempts:
            self._add_attempt(attempt)
        self._add_running_attempt()
        deferral_counts = self._deferral_counts()
        # Of the reschedules caused by debouncing, show only the last, with their count.
        debounced = [row.number for row in self.transitions if row.code == ReasonCode.DEBOUNCED]
        counts, superseded = deferral_counts | dict.fromkeys(debounced[-1:], len(debounced)), set(debounced[:-1])
        for transition in self.transitions:
            if transition.number not in superseded:
                self._add_transition(transition, counts.get(transition.number))
        for dead_letter in self.dead:
            self._add_dead_letter(dead_letter)
        for generation in self.generations:
            self._add_generation(generation)
        replay_rows = self.tx.rows(sql("replay_of"), (self.seq,)) if self.generations else ()
        for row in {row[1]: row for row in reversed(replay_rows)}.values():  # a halted replay can release it repeatedly
            self._add_replay(row)
        self._add_pauses()
        self._keyed_entries.sort(key=lambda pair: pair[0])
        return [entry for _, entry in self._keyed_entries]

    def _add_accepted(self) -> None:
        """Add the timeline entry for the original enqueue, with its retry budget and deadline."""
        view, (budget, deadline, first_hold, policy) = self.view, self.first
        source = f" for event {view.event_type}" if view.event_type else ""
        due_text = f", due {format_iso(view.first_due_at)}" if view.first_due_at > view.first_queued_at else ""
        hold = hold_word(first_hold)
        hold_text = f", held ({hold})" if hold else ""
        origin, parent = describe_parent(self.tx, self.seq, all_tenants=self.sees_all)
        is_imported = any(entry.kind == IMPORTED for entry in self.transitions)
        budget_text = "" if is_imported else f": up to {_format_attempts(budget)} until {format_iso(deadline)}"
        self.add(
            view.first_queued_at,
            "accepted",
            f"accepted{source}{budget_text}{due_text}{hold_text}{origin}",
            fence=0,
            rank=0,
            generation=0,
            event_id=view.event_id,
            event_type=view.event_type,
            max_attempts=budget,
            deadline_at=format_iso(deadline),
            first_due_at=format_iso(view.first_due_at),
            hold=hold,
            policy_version=str(policy),
            **parent,
        )

    def _add_duplicates(self) -> None:
        """Add an entry for each recorded duplicate enqueue, and one that sums up the others."""
        for number, at, decided, path, producer in self.repeats:
            text = (
                "enqueued again with the same payload: ignored as a duplicate"
                if decided == "duplicate"
                else "enqueued again with a different payload: rejected as a conflict"
            )
            self.add(
                at,
                decided,
                f"{text} ({path}, {producer})",
                fence=0,
                rank=number,
                generation=0,
                number=number,
                path=path,
                producer=producer,
            )
        unlisted_count = sum(self.totals) - len(self.repeats)
        if unlisted_count > 0:
            duplicates = self.totals[0] - sum(row[2] == "duplicate" for row in self.repeats)
            self.add(
                self.repeats[-1][1] if self.repeats else self.view.first_queued_at,
                "repeats",
                f"and {unlisted_count:,} more: {duplicates:,} with the same payload, "
                f"{unlisted_count - duplicates:,} conflicts",
                fence=0,
                rank=1_000_000,
                generation=0,
                duplicates=duplicates,
                conflicts=unlisted_count - duplicates,
            )

    def _add_imported_failure(self, attempt: AttemptView) -> None:
        """Add the failure of an imported message in its consumer, which precedes the import."""
        detail = result_text(attempt.category, None, attempt.error, attempt.location)
        self.add(
            attempt.ended_at,
            "attempt",
            f"failed in its consumer: {detail}{quoted_text(attempt)}",
            fence=0,
            rank=-1,
            generation=0,
            number=attempt.number,
            attempt=attempt.id,
            outcome=attempt.outcome,
            category=attempt.category,
            error=attempt.error,
            location=attempt.location,
            message=attempt.message,
        )

    def _add_attempt(self, attempt: AttemptView) -> None:
        if attempt.fence == 0:
            self._add_imported_failure(attempt)
            return
        budget = self.budgets.get(attempt.generation, self.view.max_attempts)
        self.requests[attempt.generation] += 1
        request = self.requests[attempt.generation]
        label = f"attempt {attempt.number} of {budget}" + (f" (request {request})" if request > attempt.number else "")
        worker_text = f" by {attempt.worker}" if attempt.worker else ""
        common = {"generation": attempt.generation, "fence": attempt.fence, "number": attempt.number}
        self.add(
            attempt.started_at,
            "reserved",
            f"{label} started{worker_text}",
            rank=0,
            attempt=attempt.id,
            worker=attempt.worker,
            **common,
        )
        notes = [
            _FLAG_TEXT.get(flag, flag)
            for flag in attempt.flags
            if flag != "told_to_wait" or "snoozed" not in attempt.flags
        ]
        if at_checkpoint := attempt.category == Category.SHUTDOWN and "snoozed" in attempt.flags:
            notes = ["stopped at a checkpoint, does not count as an attempt"]
        elif attempt.category in UNSTARTED and "told_to_wait" in attempt.flags:
            notes = ["never started, does not count as an attempt"]
        notes_text = f" ({', '.join(notes)})" if notes else ""
        detail = result_text(attempt.category, attempt.status, attempt.error, attempt.location)
        self.add(
            attempt.ended_at,
            "attempt",
            f"{label} ended {attempt.outcome}: {detail}, "
            f"after {format_span(attempt.duration_us)}{notes_text}{quoted_text(attempt)}",
            rank=2,
            attempt=attempt.id,
            outcome=attempt.outcome,
            category=attempt.category,
            status=attempt.status,
            duration_us=attempt.duration_us,
            worker=attempt.worker,
            flags=list(attempt.flags) or None,
            excerpt=attempt.excerpt,
            error=attempt.error,
            location=attempt.location,
            message=attempt.message,
            **common,
        )
        if attempt.next_at is not None:
            retry_after_text = ""
            if attempt.retry_after_us is not None and not at_checkpoint:
                may_be_running = attempt.status in GATEWAY_TIMEOUTS and is_http_job(self.view.handler)
                wait_label = "which may still run for" if may_be_running else "Retry-After"
                retry_after_text = f", {wait_label} {format_span(attempt.retry_after_us)}"
            reason = f"http_{attempt.status}" if attempt.status is not None else attempt.category
            self.add(
                attempt.ended_at,
                "retry",
                f"next attempt at {format_iso(attempt.next_at)} because {reason}, {label}{retry_after_text}",
                rank=3,
                next_at=format_iso(attempt.next_at),
                because=reason,
                retry_after_us=attempt.retry_after_us,
                **common,
            )

    def _add_running_attempt(self) -> None:
        view = self.view
        if view.started_at is None or view.lease_expires_at is None:
            return
        worker_text = f" by {view.worker}" if view.worker else ""
        self.add(
            view.started_at,
            "leased",
            f"attempt {view.attempt} of {view.max_attempts} started{worker_text}, still running; "
            f"its lease expires at {format_iso(view.lease_expires_at)}",
            fence=view.fence,
            rank=0,
            generation=view.generation,
            number=view.attempt,
            worker=view.worker,
            lease_expires_at=format_iso(view.lease_expires_at),
        )

    def _deferral_counts(self) -> dict[int, int]:
        """Map each recorded deferral (a lease returned without an attempt) to the number of deferrals it stands for.

        Consecutive deferrals share one row. Every lease increments the fencing token (``fence``), so their count is the
        gap to the token of the next recorded deferral or attempt.
        """
        deferrals = [(row.fence, row.number) for row in self.transitions if row.kind in ("deferred", "interrupted")]
        end_fences = sorted({fence for fence, _ in deferrals} | {attempt.fence for attempt in self.attempts})
        open_lease = self.view.disposition == Disposition.LEASED.label
        end_fences.append(self.view.fence + (0 if open_lease else 1))
        return {number: next(end for end in end_fences if end > fence) - fence for fence, number in deferrals}

    def _add_transition(self, transition: _Transition, count: int | None) -> None:
        """Add the entry for a transition. ``count`` is the number of deferrals or reschedules that it stands for."""
        is_replay_stop = transition.kind == "withdrawn" or transition.code == ReasonCode.REPLAY_STOPPED
        if is_replay_stop and transition.actor == pauses.SYSTEM_ACTOR and not self.sees_all:
            # The reason for an automatic halt counts the failures of every tenant in the replay.
            transition = transition._replace(reason="its replay halted automatically")
        elif transition.code in _OPERATOR_CODES and transition.kind != IMPORTED:
            transition = transition._replace(reason=self._readable(transition.actor, transition.reason))
        number, at, kind, generation, fence, category, actor, reason, amount, _code = transition
        text = _transition_text(transition)
        if count is not None and count > 1:
            text += f" ({count} times)"
        rank = 1 if kind == "cancel_requested" else 10 + number  # requested during the attempt
        if kind.startswith("callback_"):
            rank += 1 << 61  # after its dead letter
        if kind == "rescheduled" and any((row[0], row[5]) == (generation, at) for row in self.generations):
            rank += 1 << 62  # after the entry of the generation that it schedules
        self.add(
            at,
            kind,
            text,
            fence=fence,
            rank=rank,
            generation=generation,
            category=category,
            actor=actor,
            reason=reason,
            count=count,
            hold=hold_word(hold_reason(category)) if kind == "held" else None,
            extended_us=amount if kind == "age_extended" else None,
            next_at=format_iso(amount) if kind == "rescheduled" else None,
        )

    def _readable(self, actor: str | None, reason: str | None) -> str | None:
        return reason if self.sees_all else readable_reason(self.tx, self.view.tenant, actor, reason)

    def _add_pauses(self) -> None:
        """Add the pauses that applied while the delivery was waiting. Pauses do not affect running attempts."""
        view = self.view
        intervals = self._waiting_intervals()
        registered = has_registered_destinations(view.handler)
        destination_rows = self.tx.rows(sql("why_destination"), (view.destination,)) if registered else []
        pool = None if registered else pools.pool_of(self.tx, self.seq)
        for stored in pauses.pauses_for_delivery(self.tx, view.handler, view.destination, view.tenant, pool):
            end = stored.over_at
            overlaps = [
                (max(start, stored.paused_at), until)
                for start, until in intervals
                if (until is None or until > stored.paused_at) and (end is None or end > start)
            ]
            if not overlaps:
                continue
            pause = stored if self.sees_all else readable_pause(self.tx, view.tenant, stored)
            scope_facts = {
                "pause": pause.number if self.sees_all else None,
                "gate": pause.kind,
                "name": pause.name or None,
            }
            scope_name = (
                f"destination {destination_rows[0][1]}"
                if destination_rows and pause.kind == "destination"
                else pauses.limit_scope_of(pause)
            )
            summary = f"{scope_name} paused by {pause.actor} since {format_iso(pause.paused_at)}"
            summary += " until resumed" if pause.until_at is None else f" until {format_iso(pause.until_at)}"
            age_note = "; paused time does not count towards the maximum age" if pause.age == "stop" else ""
            self._add_external_event(
                overlaps[0][0],
                "paused",
                f"{summary}: {pause.reason}{age_note}",
                actor=pause.actor,
                reason=pause.reason,
                since_at=format_iso(pause.paused_at),
                until_at=None if pause.until_at is None else format_iso(pause.until_at),
                age=pause.age,
                **scope_facts,
            )
            until = overlaps[-1][1]
            if end is not None and end <= self.now and (until is None or until >= end):
                by_actor = f" by {pause.ended_by}" if pause.ended_by not in (None, pauses.SYSTEM_ACTOR) else ""
                end_reason = pause.ended_why or pauses.EXPIRED_REASON
                text = f"{scope_name} resumed{by_actor}: {end_reason}"
                self._add_external_event(end, "resumed", text, actor=pause.ended_by, reason=end_reason, **scope_facts)

    def _add_external_event(self, at: int, kind: str, text: str, **facts: Any) -> None:
        """Add a timeline entry for an external event, such as a pause, after all other entries with the same time."""
        generation = max((row[0] for row in self.generations if row[5] <= at), default=0)
        all_facts = {"generation": generation, **{name: value for name, value in facts.items() if value is not None}}
        self._keyed_entries.append(((at, 1 << 62, len(self._keyed_entries)), TimelineEntry(at, kind, text, all_facts)))

    def _waiting_intervals(self) -> list[tuple[int, int | None]]:
        """Return the (start, end) intervals in which the delivery waited. The end is None if it is still waiting."""
        # Each event is (time, order among equal times, whether the delivery waits from then on).
        events = [(self.view.first_queued_at, 0, True)]
        events += [(row[5], 2, True) for row in self.generations]  # when each replay requeued it
        for attempt in self.attempts:
            events.append((attempt.started_at, 1, False))
            events.append((attempt.ended_at, 2, attempt.next_at is not None))
        events += [(dead_letter[6], 3, False) for dead_letter in self.dead]
        final_kinds = ("cancelled", "withdrawn", EXPIRED_UNSTARTED)
        events += [
            (row.at, 3, False) for row in self.transitions if row.kind in final_kinds or row.kind.startswith("late_")
        ]
        if self.view.started_at is not None:
            events.append((self.view.started_at, 3, False))
        events.sort()
        intervals: list[tuple[int, int | None]] = []
        since: int | None = None
        for at, _, is_waiting in events:
            if is_waiting and since is None:
                since = at
            elif not is_waiting and since is not None:
                intervals.append((since, at))
                since = None
        return intervals if since is None else [*intervals, (since, None)]

    def _add_dead_letter(self, row: Row) -> None:
        number, generation, state, cause, category, count, died_at, _ = row
        # Only the attempts before this dead letter count, so that no later replay, deploy or 410 changes the entry.
        earlier = [attempt for attempt in self.attempts if attempt.generation <= generation]
        is_imported = any(entry.kind == IMPORTED for entry in self.transitions)
        ambiguous = ambiguity_of(map(attempt_evidence, earlier), imported=is_imported) is not None
        ambiguity_note = "; it may still have taken effect" if ambiguous else ""
        was_disabled = False
        if category == Category.GONE and earlier:  # a worker disables the destination before it records the response
            params = (self.view.destination, earlier[-1].started_at, died_at)
            was_disabled = bool(self.tx.rows(sql("destination_gone"), params)[0][0])
        disabled_note = "; 410 Gone disabled its destination" if was_disabled else ""
        label = f"dead letter {number}" if self.sees_all else "dead letter"
        self.add(
            died_at,
            "dead_letter",
            f"{label}: {cause} after {_format_attempts(count)}, last {category}{disabled_note}{ambiguity_note}",
            fence=self._last_fence(generation),
            rank=1 << 61,
            generation=generation,
            dead_letter=number if self.sees_all else None,
            state=state,
            cause=cause,
            category=category,
            attempts=count,
            ambiguous=ambiguous,
            destination_disabled=True if was_disabled else None,
        )

    def _add_generation(self, row: Row) -> None:
        """Add the entry for a replay that requeued the delivery with a new retry budget (a ``generation``)."""
        generation, replay_id, parent, budget, deadline, opened_at, policy = row
        self.add(
            opened_at,
            "generation",
            f"replayed as generation {generation}: up to {_format_attempts(budget)} until {format_iso(deadline)}",
            fence=self._last_fence(generation - 1),
            rank=1 << 62,
            generation=generation,
            parent=parent,
            replay_id=to_text("gen", replay_id),
            max_attempts=budget,
            deadline_at=format_iso(deadline),
            policy_version=str(policy),
        )

    def _add_replay(self, row: Row) -> None:
        """Add entries for the planning, approval and release of a replay."""
        (
            generation,
            redrive,
            planned_at,
            author,
            plan_reason,
            approved_at,
            approver,
            approval_reason,
            started_at,
            starter,
        ) = row
        plan_reason, approval_reason = self._readable(author, plan_reason), self._readable(approver, approval_reason)
        for kind, at, actor, reason, text in (
            ("planned", planned_at, author, plan_reason, f"added to replay {redrive} by {author}: {plan_reason}"),
            (
                "approved",
                approved_at,
                approver,
                approval_reason,
                f"replay {redrive} approved by {approver}: {approval_reason}",
            ),
            ("released", started_at, starter, None, f"replay {redrive} released by {starter}"),
        ):
            if at is not None:
                self.add(
                    at,
                    kind,
                    text,
                    fence=self._last_fence(generation - 1),
                    rank=(1 << 61) + 1,
                    generation=generation - 1,
                    redrive=redrive,
                    actor=actor,
                    reason=reason,
                )

    def _last_fence(self, generation: int) -> int:
        """Return the last fencing token (lease number) of the delivery's original run or of one of its replays.

        The timeline uses it to sort the end of that run after its attempts.
        """
        later_fences = [
            attempt.fence - attempt.deferrals for attempt in self.attempts if attempt.generation > generation
        ]
        return min(later_fences, default=self.view.fence + 1) - 1


def _transition_text(transition: _Transition) -> str:
    kind, category, reason = transition.kind, transition.category, transition.reason
    by_actor = f" by {transition.actor}" if transition.actor else ""
    reason_text = f": {reason}" if reason else ""
    if kind == "resend" and category is None:
        return f"created{by_actor}{reason_text}"
    if template := _TRANSITION_TEXT.get(kind):
        return template.format(category=category, reason=reason, by_actor=by_actor, reason_text=reason_text)
    if kind == "rescheduled":
        return f"next attempt moved to {format_iso(transition.amount)}{by_actor}{reason_text}"
    if kind == EXPIRED_UNSTARTED:
        return f"expired: it had not started by {format_iso(transition.amount)}"
    if kind == "age_extended":
        cause = "the later start" if category else "time spent paused, held or disabled"
        return f"deadline extended by {format_span(transition.amount)} for {cause}"
    for prefix, use in _LATE_OUTCOME_TEXT.items():
        if kind.startswith(prefix):
            return f"outcome reported after the lease ended, and {use}: {kind.removeprefix(prefix)} ({category})"
    return f"{kind.replace('_', ' ')}{by_actor}{reason_text}"  # such as cancelled, held and released


def _format_attempts(count: int) -> str:
    return f"{count} attempt{'' if count == 1 else 's'}"
