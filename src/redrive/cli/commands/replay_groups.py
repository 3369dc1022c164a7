"""The table of a replay preview or plan: its dead letters by handler or destination, and by last failure."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from redrive.cli.session import CliSession
from redrive.operations.replays.preview_text import jobs_label

_COUNT_FIELDS: Final = {
    "MATCHING": "matches",
    "EXCLUDED": "left_out",
    "TO REPLAY": "again",
    "POSSIBLE EFFECT": "in_doubt",
}


def subject_names(
    session: CliSession, groups: Sequence[Mapping[str, Any]], eligible: Sequence[str], handler: str | None
) -> dict[str, str]:
    """Name the subject of each group, by destination ID: ``destination crm``, or ``handler mail`` if it has none.

    Args:
        session: The command's session.
        groups: The preview's groups, in their stored form.
        eligible: The preview's ``destinations``, which name the handlers of the jobs to replay, but not of others.
        handler: The handler in the selection's filters, if any.
    """
    jobs = "jobs"
    if handler is not None:
        jobs = f"handler {handler}"
    elif not any(group["left_out"] for group in groups if not group["destination"]):
        jobs = jobs_label(eligible)
    names = session.operations.naming.labels()
    return {
        destination: f"destination {names.get(destination, destination)}" if destination else jobs
        for destination in (group["destination"] for group in groups)
    }


def print_groups(
    session: CliSession,
    groups: Sequence[Mapping[str, Any]],
    subjects: Mapping[str, str],
    category_header: str,
    *,
    with_risk: bool = True,
) -> None:
    """Print one row per group. Exclusions and possible effects get columns only if there are any."""
    has_exclusions = any(group["left_out"] for group in groups)
    has_risk = with_risk and any(group["in_doubt"] for group in groups)
    is_shown = {"MATCHING": has_exclusions, "EXCLUDED": has_exclusions, "POSSIBLE EFFECT": has_risk}
    headers = [header for header in _COUNT_FIELDS if is_shown.get(header, True)]
    rows = [
        (
            subjects[group["destination"]],
            group["category"],
            *(f"{group[_COUNT_FIELDS[header]]:,}" for header in headers),
        )
        for group in groups
    ]
    session.out.table(("FAILED IN", category_header, *headers), rows, right=headers)
