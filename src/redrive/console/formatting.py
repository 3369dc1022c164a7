"""Display formatting for times, counts and status badges."""

import re
import shlex
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from jinja2 import pass_context
from jinja2.runtime import Context

from redrive.domain.effect import Ambiguity
from redrive.domain.error_text import missing_message_hint
from redrive.domain.outcome import Category
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.domain.text import event_types_text, tenants_text
from redrive.domain.text import plural as plural
from redrive.domain.units import DAY
from redrive.health.explanation import describe_failure as describe_failure
from redrive.health.situation import HealthLevel
from redrive.ledger.records import Count
from redrive.ledger.times import format_iso, format_span, format_whole_seconds

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_INSTANT: Final = re.compile(r"(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)(:\d\d)(?:\.\d+)?Z")


class Badge(NamedTuple):
    """A status badge: icon, colour class and label."""

    icon: str
    tone: str
    word: str


AMBIGUITIES: Final[Mapping[str | None, Badge]] = {
    Ambiguity.NO_RESPONSE: Badge("unsure", "warn", "unknown outcome"),
    Ambiguity.IMPORTED: Badge("unsure", "warn", "unknown outcome"),
    Ambiguity.EXCEPTION: Badge("unsure", "warn", "may have partly run"),
    Ambiguity.ERROR_RESPONSE: Badge("unsure", "off", "error response"),
    Ambiguity.CHECKPOINT: Badge("unsure", "off", "ran up to a checkpoint"),
    Ambiguity.IDEMPOTENT: Badge("yes", "off", "idempotent"),
}
DISPOSITIONS: Final[Mapping[str, Badge]] = {
    "waiting": Badge("wait", "", "waiting"),
    "leased": Badge("run", "run", "running"),
    "held": Badge("pause", "warn", "held"),
    "delivered": Badge("ok", "off", "delivered"),
    "no_op": Badge("noop", "off", "no_op"),
    "dead": Badge("dead", "bad", "dead"),
    "cancelled": Badge("off", "off", "cancelled"),
}
HEALTH_BADGES: Final[Mapping[HealthLevel, Badge]] = {
    HealthLevel.WORKS: Badge("ok", "off", "healthy"),
    HealthLevel.BLOCKED: Badge("wait", "warn", "rate limited"),
    HealthLevel.PAUSED: Badge("pause", "warn", "paused"),
    HealthLevel.DISABLED: Badge("off", "warn", "disabled"),
    HealthLevel.BREAKER: Badge("breaker", "warn", "circuit open"),
    HealthLevel.FAILS: Badge("dead", "bad", "failing"),
}
REJECTING_BADGE: Final = Badge("dead", "bad", "rejecting all")
REJECTION_CATEGORIES: Final = frozenset(
    {Category.CREDENTIAL_REFUSED, Category.HTTP_4XX, Category.HTTP_3XX, Category.REJECTED}
)
REPLAY_BADGES: Final[Mapping[ReplayState, Badge]] = {
    ReplayState.PLANNED: Badge("plan", "", "planned"),
    ReplayState.REJECTED: Badge("off", "off", "rejected"),
    ReplayState.RELEASING: Badge("go", "run", "running"),
    ReplayState.HALTED: Badge("halt", "bad", "halted"),
    ReplayState.DONE: Badge("ok", "off", "done"),
    ReplayState.ENDED: Badge("off", "off", "ended"),
    ReplayState.EXPIRED: Badge("off", "off", "expired"),
}
AWAITING_APPROVAL_BADGE: Final = Badge("todo", "warn", "awaiting approval")
EXCLUSION_LABELS: Final[Mapping[str, tuple[str, str]]] = {
    ExclusionReason.DESTINATION_REMOVED: ("Destination was removed", "Backfill another destination if needed"),
    ExclusionReason.BATCH_CANCELLED: ("Batch was cancelled", "Cancel the dead letters"),
    ExclusionReason.WAS_HELD: ("On hold when dead-lettered", "Check why, then recover each one from its own page"),
    ExclusionReason.NOT_DELIVERED: ("Not delivered, or failed in an earlier resend", "Recover the delivery instead"),
    ExclusionReason.UNSUBSCRIBED: (
        "Destination does not subscribe to the event type",
        "Change its subscriptions if needed",
    ),
    ExclusionReason.ALREADY_SENT: ("Destination already has a delivery of the event", "No action needed"),
    ExclusionReason.ALREADY_RECEIVED: (
        "Sent to the same URL through another destination",
        "Include them if they were lost",
    ),
    ExclusionReason.NOT_DUE: ("Delayed event that is not due yet", "Backfill again when it is due"),
    ExclusionReason.PAYLOAD_DELETED: ("Payload erased or deleted", "Publish it again with a new event ID"),
    ExclusionReason.APPLIED: ("Already took effect", "No action needed"),
    ExclusionReason.IN_DOUBT: (
        "May have taken effect, so held for review",
        "Check with the receiver, then include them",
    ),
    ExclusionReason.ELSEWHERE: ("Already in another replay", "Follow that replay on the Replays page"),
    ExclusionReason.DESTINATION_DISABLED: ("Destination is disabled", "Resume the destination"),
    ExclusionReason.PAUSED: ("Blocked by a pause", "Resume once the problem is fixed"),
    ExclusionReason.GENERATIONS_SPENT: (
        "Already replayed 3 times without success",
        "Ask an admin to allow another replay",
    ),
    ExclusionReason.NO_WORKER: (
        "No running worker supports the handler or payload version",
        "Start a worker that does",
    ),
    ExclusionReason.UNDER_WAY: ("Still waiting or running", "No action needed"),
    ExclusionReason.DELIVERED: ("Already delivered", "No action needed"),
    ExclusionReason.EXPIRED: ("Expired before they started", "Enqueue them again if still needed"),
    ExclusionReason.CLOSED: ("Cancelled or discarded", "Publish or enqueue them again if still needed"),
    ExclusionReason.POSSIBLE_COPY: (
        "May have been imported twice",
        "To replay them, filter by the error possible_copy",
    ),
    ExclusionReason.ARGUMENTS_NOT_STORED: ("Celery task whose arguments could not be stored", "Send the task again"),
    ExclusionReason.NO_CELERY_SENDER: (
        "No running worker can send Celery tasks",
        "Run redrive worker --app MODULE:ATTR, with the module that calls capture()",
    ),
    ExclusionReason.DUPLICATE: (
        "Duplicate of a task or job that is replayed once, through another dead letter",
        "Cancel any that remain after that replay",
    ),
    ExclusionReason.MAY_BE_QUEUED: (
        "Celery's broker may still deliver the task, so it could run twice",
        "Wait for the queue to drain and its visibility timeout to pass, then replay each task from its own page",
    ),
    ExclusionReason.POSSIBLE_DUPLICATE: (
        "Same name and ID as another replayed Celery task, but a different message",
        "Cancel it, or recover it from its own page if it is separate work",
    ),
    ExclusionReason.TASK_EXPIRED: ("Expired task, which Celery would discard", "Send the task again if still needed"),
    ExclusionReason.UNKNOWN_ORIGIN: (
        "Failed in an unknown or unconfigured queue",
        "Update [queues] and import again, or choose a target queue",
    ),
    ExclusionReason.IN_FLOW: ("Part of a BullMQ flow", "Replay them without a target queue"),
    ExclusionReason.NOT_IMPORTED: ("Not imported from a broker", "Replay them without a target queue"),
    ExclusionReason.TOO_LARGE: ("Larger than the target queue allows", "Choose another queue"),
}
SKIP_LABELS: Final[Mapping[str, str]] = {
    "duplicate": "replayed through another dead letter of the same task",
    "took_effect": "already took effect",
    "batch_cancelled": "its batch was cancelled",
    "brought_back": "already sent by another replay",
    "elsewhere": "belongs to an earlier or halted replay",
    "closed": "discarded after the plan was created",
    "cancelled": "cancelled after the plan was created",
    "was_held": "on hold when it died, and not selected by ID",
    "held": "held by an operator when the replay was halted or ended",
    "expired": "reached max_age before its first attempt; still a dead letter",
    "purged": "deleted by ledger retention, along with its outcome",
}


def clock(us: int, now: int, digits: int = 0) -> str:
    """Format a time as ``03:16:04`` with ``digits`` decimals, or as ``2026-08-19 09:12`` if not today."""
    text = format_iso(us)
    if us // DAY != now // DAY:
        return text[:16].replace("T", " ")
    return text[11:19] + (f".{text[20 : 20 + digits]}" if digits else "")


def format_timestamp(us: int, now: int) -> str:
    """Format a timeline time to the millisecond, or as ``30 Jul 22:41`` if not today."""
    if us // DAY == now // DAY:
        return clock(us, now, 3)
    moment = _EPOCH + timedelta(microseconds=us)
    return f"{moment.day} {moment:%b %H:%M}"


def shorten_timestamps(text: str, now: int) -> str:
    """Shorten the timestamps in a message, omitting today's date."""
    today = format_iso(now)[:10]
    return _INSTANT.sub(lambda match: match[2] + match[3] if match[1] == today else f"{match[1]} {match[2]}", text)


def format_minute(us: int, now: int) -> str:
    """Format a time as ``01:52 UTC``."""
    text = clock(us, now)
    return f"{text[:5]} UTC" if len(text) == 8 else f"{text} UTC"


def format_relative_time(us: int, now: int) -> str:
    """Format a time as ``21 min ago``, ``in 51 s`` or ``just now``."""
    distance_us = abs(us - now)
    if distance_us < 1_000_000:
        return "now" if us > now else "just now"
    return f"in {format_whole_seconds(distance_us)}" if us > now else f"{format_whole_seconds(distance_us)} ago"


def format_next_attempt(us: int, now: int) -> str:
    """Describe when a blocked destination gets its next trial delivery."""
    return (
        f"A trial delivery will be sent {format_relative_time(us, now)}"
        if us > now
        else "The next delivery will be sent as a trial"
    )


def format_iso_time(us: int) -> str:
    """Format a time as ISO 8601 with milliseconds."""
    return f"{format_iso(us)[:23]}Z"


def format_number(value: int | Count) -> str:
    """Format a count as ``1,236``, or ``100,000+`` for a lower bound."""
    return str(value) if isinstance(value, Count) else f"{value:,}"


def format_duration(us: int) -> str:
    """Format a duration, dropping fractions of a second from 10 seconds up."""
    return format_span(us if us < 10_000_000 else us - us % 1_000_000)


def shell_quote(text: object) -> str:
    """Quote a shell argument."""
    return shlex.quote(str(text))


def capitalize_first(text: str, name: str | None = None) -> str:
    """Capitalize the first letter, unless the text starts with ``name`` or with an identifier such as ``dlv_01``."""
    if re.match(r"[\w-]*(\d|_|[./@=]\w)", text) or (name and text.startswith(f"{name} ")):
        return text
    return text[:1].upper() + text[1:]


@pass_context
def _sentence(context: Context, text: str) -> str:
    """Capitalize a template's text. A refusal can start with the name of the signed-in user."""
    return capitalize_first(text, context.get("actor"))


FILTERS: Final = {
    "machine": format_iso_time,
    "n": format_number,
    "span": format_duration,
    "quoted": shell_quote,
    "sentence": _sentence,
    "pair": lambda value: (value, value),
    "without": lambda query, name: {key: value for key, value in query.items() if key != name},
}
"""Jinja filters. Formatters that need the current time are macros in ``parts.html``."""
FUNCTIONS: Final = {
    "missing_message_hint": missing_message_hint,
    "clock": clock,
    "stamp": format_timestamp,
    "minute": format_minute,
    "ago": format_relative_time,
    "dated": shorten_timestamps,
    "plural": plural,
    "said": describe_failure,
    "event_types_text": event_types_text,
    "tenants_text": tenants_text,
}
