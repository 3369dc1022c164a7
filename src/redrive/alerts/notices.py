"""The content of alert notices, as JSON and as Slack messages."""

import html
import re
from collections.abc import Sequence
from typing import Any, Final, Literal, NotRequired, TypedDict

from redrive.domain.text import plural
from redrive.health.blockers.records import BlockerCode, WorkBlocker
from redrive.hints import current_hints
from redrive.ledger.times import format_iso

DIGEST: Final = "digest"
SURGE: Final = "surge"
_AFTER_HANG: Final = "if ending the hang paused the work, it stays paused until you resume it; list the pauses"
_NO_REMEDY: Final = "none is needed"
_MUTED: Final = " [too many notices: until {}, only status and the console show new incidents]"
_OUTCOMES: Final = {
    "acknowledged": "acknowledged (still open)",
    "cancelled": "cancelled or corrected",
    "recovered": "recovered",
}
MAX_LISTED: Final = 5
_MAX_SLACK_TEXT: Final = 4000
"""Slack splits a longer message, which would break its code blocks."""
_MAX_SLACK_SUMMARY: Final = 700
_MAX_SLACK_CAUSES: Final = 12
_MAX_SLACK_CAUSE: Final = 250
_REPEATED_BACKTICK: Final = re.compile(r"`(?=`)")


class AlertNotice(TypedDict):
    """The JSON object that a handler or URL receives. ``docs/reference/alerts.md`` describes the fields."""

    id: str
    status: Literal["opened", "resolved"]
    update: int
    confirmed: bool
    environment: str
    at: str
    code: str
    summary: str
    count: int
    waiting: int
    since_at: str
    remedy: str
    command: str
    blockers: list[dict[str, Any]]
    muted_until: str | None
    url: NotRequired[str | None]
    """Like ``message``, this is added when the notice is sent."""
    message: NotRequired[str | None]


def opened_notice(
    alert_id: str,
    blockers: Sequence[WorkBlocker],
    environment: str,
    now: int,
    update: int = 0,
    listed: int = MAX_LISTED,
) -> AlertNotice:
    """Describe an alert that has had ``update`` notices. The most important of the ``blockers`` comes first."""
    first, hints = blockers[0], current_hints()
    entries = [blocker.as_dict() for blocker in blockers[:listed]]
    return AlertNotice(
        id=alert_id,
        status="opened",
        update=update,
        confirmed=True,
        environment=environment,
        at=format_iso(now),
        code=entries[0]["code"],
        summary=first.summary + (f" (and {plural(len(blockers) - 1, 'more incident')})" if len(blockers) > 1 else ""),
        count=len(blockers),
        waiting=sum(blocker.waiting.count for blocker in blockers),
        since_at=format_iso(min(blocker.since_at for blocker in blockers)),
        remedy=hints.apply(first.remedy) + (f" ({hints.password_note})" if hints.password_note else ""),
        command=hints.apply(first.command or "redrive status"),
        blockers=[
            entry | {key: hints.apply(entry[key]) for key in ("remedy", "command") if entry[key]} for entry in entries
        ],
        muted_until=None,
    )


def muting_notice(notice: AlertNotice, until: int) -> AlertNotice:
    """Add the warning that this is the last notice for a while, so that the silence is not taken for good news."""
    muted_until = format_iso(until)
    return {**notice, "summary": notice["summary"] + _MUTED.format(muted_until), "muted_until": muted_until}


def resolved_notice(opened: AlertNotice, now: int, outcomes: Sequence[str], *, is_confirmed: bool) -> AlertNotice:
    """Describe the end of an alert, with the ``outcomes`` of its dead letters."""
    return {
        **opened,
        "status": "resolved",
        "confirmed": is_confirmed,
        "at": format_iso(now),
        "summary": _resolved_summary(opened, outcomes),
        "remedy": _AFTER_HANG if opened["code"] == BlockerCode.HANGING else _NO_REMEDY,
        "command": current_hints().apply("redrive status"),
        "blockers": [{**blocker, "remedy": _NO_REMEDY, "command": None} for blocker in opened["blockers"]],
        "muted_until": None,
    }


def _resolved_summary(opened: AlertNotice, outcomes: Sequence[str]) -> str:
    """Say how an alert ended, if that is known, and repeat what it was about."""
    earlier = _summary_before_muting(opened)
    if outcomes:
        qualifier = "partly " if len(outcomes) > 1 else ""
        endings = ", ".join(qualifier + _OUTCOMES[name] for name in outcomes)
        return f"dead letters were {endings}; earlier: {earlier}"
    if opened["code"] == SURGE:
        return f"the surge has ended; earlier: {earlier}"
    return earlier


def _summary_before_muting(notice: AlertNotice) -> str:
    """Undo :func:`muting_notice`. The ledger stores a notice as it was sent, with the warning in its summary."""
    muted_until = notice.get("muted_until")
    if muted_until is None:
        return notice["summary"]
    return notice["summary"].removesuffix(_MUTED.format(muted_until))


def shorten(text: str, limit: int) -> str:
    """Cut a text to ``limit`` characters, and mark the cut."""
    return text if len(text) <= limit else text[: limit - 1] + "…"


def slack_message(notice: AlertNotice) -> dict[str, str]:
    """Convert a notice to the body of a Slack incoming webhook. Summaries may be cut, but never a command."""
    status = "updated" if notice["status"] == "opened" and notice.get("update") else notice["status"]
    title = f"*redrive alert {status}* in {notice['environment']} ({notice['id']})"
    lines: list[str] = []
    others = [shorten(blocker["summary"], _MAX_SLACK_CAUSE) for blocker in notice["blockers"][1:]]
    parts = [f"<{_escape(url)}|Open in the console>"] if (url := notice.get("url")) else []
    if notice["status"] == "resolved":
        if notice["remedy"] == _AFTER_HANG:
            parts.append(f"{_AFTER_HANG.capitalize()}:\n{_code_block(notice['command'])}")
        if not notice["confirmed"]:
            parts.append("The incident is no longer seen, but the backlog is too large to examine completely.")
    elif notice["code"] == DIGEST:
        title = f"*redrive daily digest* for {notice['environment']}"
        listed = notice["blockers"][:_MAX_SLACK_CAUSES]
        lines += [f"- {shorten(blocker['summary'], _MAX_SLACK_CAUSE)}" for blocker in listed]
        lines += [f"- and {omitted:,} more"] if (omitted := notice["count"] - len(listed)) else []
        parts.append(f"See all of them:\n{_code_block(notice['command'])}")
    else:
        lines += [f"Message: {message}"] if (message := notice.get("message")) else []
        lines += [f"Remedy: {notice['remedy']}", *(f"Also: {summary}" for summary in others)]
        facts = f"Deliveries affected: {notice['waiting']:,}. Since {notice['since_at'][:16].replace('T', ' ')} UTC."
        parts.append(f"{facts} Run{' for the first incident' if others else ''}:\n{_code_block(notice['command'])}")
    parts = [part for part in parts if len(part) <= _MAX_SLACK_TEXT // 3]
    details = shorten(_escape(notice["summary"]), _MAX_SLACK_SUMMARY)
    room = _MAX_SLACK_TEXT - len("\n".join([title, _code_block(""), *parts]))
    for line in map(_escape, lines):
        if len(details) + len(line) < room:
            details += f"\n{line}"
    return {"text": "\n".join([title, f"```\n{details}\n```", *parts])}


def _code_block(text: str) -> str:
    return f"```\n{_escape(text)}\n```"


def _escape(text: str) -> str:
    """Escape text so that it cannot mention users, disguise a link or end a code block.

    Two single quotes separate backticks without changing the value of a shell-quoted argument.
    """
    return _REPEATED_BACKTICK.sub("`''", html.escape(text, quote=False))
