"""Words that are stored by value or number: what is on a ledger today must read the same tomorrow."""

import dataclasses
import re

import pytest

from redrive.domain import outcome
from redrive.domain.delivery import (
    AcceptResult,
    AttemptCompletion,
    CompletionStatus,
    DeadLetterCause,
    DeadLetterState,
    Disposition,
    EnqueueResult,
    EventToInsert,
    HoldReason,
    Lane,
    NewDelivery,
    PublishResult,
)
from redrive.domain.outcome import CONFIRMED, Category, Flag, Outcome, OutcomeKind, outcome_from_confirmation
from redrive.domain.policy import JOBS

KINDS = ("delivered", "no_op", "retryable", "permanent", "unknown", "interrupted", "deferred")
CATEGORIES = {
    *("ok", "nothing_to_do", "receiver_duplicate", "confirmed"),
    *("dns", "connect", "tls", "proxy", "timeout_unsent", "forbidden_address"),
    *("timeout_sent", "connection_lost", "bad_response"),
    *("http_gateway", "http_429", "http_5xx", "http_4xx", "http_3xx", "gone", "credential_refused"),
    *("payload_invalid", "policy", "rejected", "handler_error", "handler_timeout", "retry_requested"),
    *("confirm_failed", "undecodable", "unknown_handler"),
    *("worker_lost", "shutdown", "destination_disabled", "throttled", "own_fault", "age", "expired"),
    *("consumer_rejected", "delivery_limit", "message_expired", "queue_overflow", "job_failed", "unspecified"),
    "possible_copy",
}
CONTRACT_CATEGORIES = {
    *("dns", "connect", "tls", "timeout_unsent", "timeout_sent", "http_429", "http_5xx", "http_4xx"),
    *("http_3xx", "gone", "forbidden_address", "payload_invalid", "policy", "handler_error", "worker_lost"),
    *("undecodable", "unknown_handler"),
}


def test_outcome_kinds_have_the_expected_string_values() -> None:
    assert tuple(kind.value for kind in OutcomeKind) == KINDS


@pytest.mark.promise("errors-carry-no-data")
def test_outcome_categories_are_a_fixed_set_of_stable_names() -> None:
    """A category may be added (here too); one that was ever stored may not go or change."""
    assert {category.value for category in Category} == CATEGORIES
    assert CONTRACT_CATEGORIES <= CATEGORIES
    assert all(re.fullmatch("[a-z][a-z0-9_]{1,23}", value) for value in CATEGORIES), "safe as a metric label"
    with pytest.raises(ValueError, match="not a valid Category"):
        Category("connection refused by 10.0.0.1")


def test_stored_integer_enum_values_are_stable() -> None:
    assert {d.name: d.value for d in Disposition} == {
        "WAITING": 0,
        "LEASED": 1,
        "DELIVERED": 2,
        "NO_OP": 3,
        "DEAD": 4,
        "CANCELLED": 5,
    }
    assert {lane.name: lane.value for lane in Lane} == {"FRESH": 0, "RETRY": 1, "REDRIVE": 2}
    assert {hold.name: hold.value for hold in HoldReason} == {
        "NONE": 0,
        "DESTINATION_DISABLED": 1,
        "OPERATOR": 2,
        "BLOCKED": 3,
    }
    assert {flag.name: flag.value for flag in Flag} == {
        "LATE": 1,
        "RECEIVER_DUPLICATE": 2,
        "RESPONSE_TRUNCATED": 4,
        "CONFIRMED": 8,
        "CLOSED_IN_HANDLER": 16,
        "RULED_OUT": 32,
        "TOLD_TO_WAIT": 64,
        "SNOOZED": 128,
        "FINAL": 256,
    }


def test_stored_string_enum_values_are_stable() -> None:
    assert [cause.value for cause in DeadLetterCause] == [
        "attempts_exhausted",
        "age_exhausted",
        "permanent",
        "worker_lost",
        "ambiguous",
        "imported",
    ]
    assert [state.value for state in DeadLetterState] == ["open", "redriven", "discarded"]
    assert [decided.value for decided in AcceptResult] == ["created", "duplicate", "conflict", "refused"]
    assert [closed.value for closed in CompletionStatus] == [
        "applied",
        "already",
        "late_accepted",
        "evidence",
        "missing",
        "later",
        "unknown_lease",
    ]


def test_delivery_states_have_the_expected_names_and_only_waiting_and_leased_are_not_terminal() -> None:
    assert [d.label for d in Disposition] == ["waiting", "leased", "delivered", "no_op", "dead", "cancelled"]
    assert [d for d in Disposition if not d.terminal] == [Disposition.WAITING, Disposition.LEASED]


def test_combined_flags_round_trip_through_int() -> None:
    flags = Flag.LATE | Flag.RECEIVER_DUPLICATE | Flag.CLOSED_IN_HANDLER
    assert Flag(int(flags)) == flags
    assert int(flags) == 19
    assert Flag.CONFIRMED not in flags


def test_outcome_has_empty_defaults_and_is_frozen() -> None:
    plain = Outcome(OutcomeKind.RETRYABLE, Category.DNS)
    assert dataclasses.asdict(plain) == {
        "kind": "retryable",
        "category": "dns",
        "status": None,
        "retry_after_us": None,
        "flags": Flag.NONE,
        "excerpt": None,
        "disable_destination": False,
        "block_destination": False,
        "error": None,
        "location": None,
        "message": None,
        "result": None,
        "stack": None,
        "is_outage": False,
        "may_be_running": False,
        "exception_text": None,
        "writes": None,
    }
    with pytest.raises(dataclasses.FrozenInstanceError):
        plain.status = 500  # type: ignore[misc]


@pytest.mark.promise("unknown-confirm")
@pytest.mark.parametrize(("returned", "expected"), [(True, CONFIRMED), (1, CONFIRMED), (False, None), (0, None)])
def test_side_effect_check_callback_may_return_booleans_zero_or_one(returned: object, expected: Outcome | None) -> None:
    assert outcome_from_confirmation(returned) is expected


@pytest.mark.promise("unknown-confirm")
@pytest.mark.parametrize("returned", [-1, 2, 200, 1.0, "", "no", (), [1]], ids=repr)
def test_confirm_callback_result_that_is_merely_truthy_or_falsy_raises_type_error(returned: object) -> None:
    with pytest.raises(TypeError, match="True, False or None"):
        outcome_from_confirmation(returned)


def test_outcome_constants_have_the_expected_kind_and_category() -> None:
    constants = (outcome.DELIVERED, outcome.NO_OP, outcome.WORKER_LOST, outcome.INTERRUPTED)
    assert [(o.kind.value, o.category.value) for o in constants] == [
        ("delivered", "ok"),
        ("no_op", "nothing_to_do"),
        ("unknown", "worker_lost"),
        ("interrupted", "shutdown"),
    ]


def test_records_passed_to_enqueue_and_publish_cannot_preset_attempt_count_or_delivery_state() -> None:
    for record in (NewDelivery, EventToInsert):
        assert not set(record._fields) & {
            "attempt",
            "attempts",
            "generation",
            "fence",
            "disposition",
            "deadline_at",
        }


def test_enqueue_and_publish_inputs_and_results_are_immutable_and_have_empty_defaults() -> None:
    new = NewDelivery(b"d" * 16, "invoice", "acme", "", JOBS, b"h" * 32, b"{}")
    assert (new.envelope_version, new.delay_us, new.available_at, new.hold) == (1, 0, None, HoldReason.NONE)
    for record, name in (
        (new, "delay_us"),
        (EventToInsert(b"e" * 16, "e", "order.paid", "acme", b"{}", b"h" * 32, "application/json"), "payload"),
        (EnqueueResult(1, b"d" * 16, AcceptResult.CREATED), "seq"),
        (PublishResult(b"e" * 16, AcceptResult.CREATED), "decided"),
    ):
        with pytest.raises(AttributeError):
            setattr(record, name, None)
    assert PublishResult(b"e" * 16, AcceptResult.CREATED).deliveries == ()
    assert AttemptCompletion._field_defaults == {"delivery_id": b"", "lease": None, "receipt": None}
