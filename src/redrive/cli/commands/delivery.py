"""``delivery list``, and the parts of ``show``, ``pause``, ``resume`` and ``cancel`` that act on deliveries."""

import base64
import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Annotated, Any, cast

import typer
from rich.text import Text

from redrive.cli.command import command
from redrive.cli.delivery_rows import Arguments, RowDetails, check_arguments_option, order_fields
from redrive.cli.filters import After, All, Limit, empty_result_message, iter_pages, print_pages, with_destination_name
from redrive.cli.limit_scopes import load_pauses
from redrive.cli.operation_options import operation_options
from redrive.cli.output import OutputMode, escape_controls, format_ago, format_time, format_utc, verbatim
from redrive.cli.session import CliSession
from redrive.cli.timeline_output import print_timeline
from redrive.domain.effect import Ambiguity
from redrive.domain.error_text import missing_message_hint
from redrive.domain.filters import DeliveryFilterOptions
from redrive.errors import ResultUnavailable
from redrive.health.explanation import last_result, request_count
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.records import DeliveryView, PauseView
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import to_delivery_filter

_MAX_NAMED_MATCHES = 10


@command("delivery list", settings=("actor",), options=operation_options(DeliveryFilterOptions))
def list_(
    session: CliSession,
    options: dict[str, Any],
    after: After = None,
    limit: Limit = 50,
    every: All = False,
    arguments: Arguments = False,
    search: Annotated[
        str | None,
        typer.Option(
            "--search",
            help="Find text in keys, arguments and payloads, such as 4711 or order_id=4711; the search is audited",
            metavar="TEXT",
        ),
    ] = None,
) -> None:
    """List deliveries, newest first. Use --all -o jsonl to stream all of them.

    Example: redrive delivery list --state waiting --destination orders
    """
    check_arguments_option(session, arguments)
    operations = session.operations
    filters = to_delivery_filter(cast("ManagementApis", session.backend()), options, session.actor)
    names, active_pauses = operations.destination_names(), load_pauses(session)
    pagination: dict[str, Any] = {}
    partial_ids: list[str] = []

    def read_page(cursor: str | None, count: int) -> object:
        if search is None:
            return operations.search(filters, after=cursor, limit=count)
        page = operations.find(search, filters, after=cursor, limit=count, actor=session.actor)
        partial_ids.extend(page.partial)
        pagination.update({name: value for name, value in page.as_dict().items() if name != "items"})
        pagination["partial"] = partial_ids
        return page

    def describe_empty() -> str:
        return "no matches so far" if pagination["next"] else empty_result_message(session, "delivery", filters)

    def to_json(view: DeliveryView) -> dict[str, Any]:
        return {**with_destination_name(view.as_dict(), names), "paused": bool(_pauses_of(view, active_pauses))}

    print_table = partial(_print_table, session, names=names, active_pauses=active_pauses, arguments=arguments)
    print_pages(session, iter_pages(read_page, after, limit, every), print_table, to_json, describe_empty, pagination)
    if search is not None:
        _report_coverage(session, pagination)


def _report_coverage(session: CliSession, pagination: Mapping[str, Any]) -> None:
    """Print how far a search got, unless the JSON output already has that."""
    if session.out.mode is OutputMode.JSON:
        return
    if reached_at := pagination["reached_at"]:
        hint = "" if session.out.is_table else f": pass --after {pagination['next']}, or --all"
        session.out.print_stderr(f"searched back to {reached_at}; older deliveries may also match{hint}")
    if partial_ids := pagination["partial"]:
        others = f" and {len(partial_ids) - _MAX_NAMED_MATCHES:,} more" if len(partial_ids) > _MAX_NAMED_MATCHES else ""
        named = ", ".join(partial_ids[:_MAX_NAMED_MATCHES])
        session.out.print_stderr(f"matched only inside a longer word or number: {named}{others}")
    if not pagination["payloads_searched"]:
        session.out.print_stderr("only keys were searched; searching payloads requires the operator role")


def _print_table(
    session: CliSession,
    items: list[DeliveryView],
    names: Mapping[str, str],
    active_pauses: ActivePauses,
    arguments: bool,
) -> None:
    details = RowDetails(session, {view.id: view for view in items}, arguments)
    output, now = session.out, session.now()
    if output.out.is_terminal:
        rows = []
        for view in items:
            label = _state_label(view, paused=bool(_pauses_of(view, active_pauses)))
            state = output.format_state(label).append(f"\n{escape_controls(_last_outcome_text(view))}", style="dim")
            delivery_cell = details.terminal_cell(
                view.id, view.event_type or view.handler, names.get(view.destination, view.destination)
            )
            labeled_time = _labeled_time(view)
            time_cell = Text(f"{labeled_time[0]} {format_ago(labeled_time[1], now)}").append(
                f"\n{format_utc(labeled_time[1])}", style="dim"
            )
            tries = f"{view.attempt}/{view.max_attempts}{request_count(view)}" if view.has_retry_budget else "-"
            rows.append((delivery_cell, state, tries, time_cell))
        output.table(("DELIVERY", "STATE", "TRIES", "WHEN"), rows)
        return
    headers = ("DELIVERY", "STATE", "TRIES", "LAST", "WHAT", "TO", "TENANT", "SCOPE", "WHEN", "UTC", "EFFECT", "ERROR")
    output.table(
        (*headers, *details.headers),
        [
            (
                view.id,
                _state_label(view, paused=bool(_pauses_of(view, active_pauses))),
                f"{view.attempt}/{view.max_attempts}",
                view.last_category or "-",
                subject_text(view),
                _destination_text(view, names),
                view.tenant,
                view.scope or "-",
                f"{_labeled_time(view)[0]} {format_ago(_labeled_time(view)[1], now)}",
                format_utc(_labeled_time(view)[1]),
                view.effect if view.disposition == "dead" else "-",
                view.last_error or "-",
                *details.piped_cells(view.id),
            )
            for view in items
        ],
    )


def _last_outcome_text(view: DeliveryView) -> str:
    """Describe the last outcome, noting if a dead-lettered delivery may have taken effect."""
    is_ambiguous = view.disposition == "dead" and view.ambiguous and view.ambiguity != Ambiguity.ERROR_RESPONSE
    warning = ", may have taken effect" if is_ambiguous else ""
    return f"{last_result(view)}{warning}" if view.last_category else ""


def _state_label(view: DeliveryView, *, paused: bool) -> str:
    if view.disposition != "waiting":
        return view.disposition
    if view.hold == "blocked":
        return "blocked"
    return "held" if view.hold else "paused" if paused else view.disposition


def subject_text(view: DeliveryView) -> str:
    if view.event_type is not None:
        return f"{view.event_type} {view.event_key}"
    return f"{view.handler} {view.key}"


def _destination_text(view: DeliveryView, names: Mapping[str, str]) -> str:
    return names.get(view.destination, view.destination) or "-"


def _subject_and_destination(view: DeliveryView, names: Mapping[str, str]) -> str:
    return f"{subject_text(view)} → {_destination_text(view, names)}" if view.destination else subject_text(view)


def _labeled_time(view: DeliveryView) -> tuple[str, int]:
    """Return the label and time to list for a delivery: due, started or accepted, depending on its state."""
    if view.disposition == "waiting":
        return "due", view.available_at
    if view.disposition == "leased" and view.started_at is not None:
        return "started", view.started_at
    return "accepted", view.first_queued_at


def show(session: CliSession, delivery: str) -> None:
    """Show a delivery's history and fields or, in the JSON modes, its current state."""
    view, names = session.operations.show(delivery), session.operations.destination_names()
    pauses = _pauses_of(view, load_pauses(session))
    if session.out.is_table:
        timeline(session, delivery)
        session.out.line("")
        _print_details(session, view, names, is_paused=bool(pauses))
        return
    document = with_destination_name(view.as_dict(), names)
    document |= {"paused": bool(pauses), "pauses": [pause.as_dict() for pause in pauses]}
    session.out.document({**document, "explanation": str(session.insight.explain(delivery))})


def _pauses_of(view: DeliveryView, active_pauses: ActivePauses) -> Sequence[PauseView]:
    """Return the pauses that keep a waiting delivery from starting."""
    is_waiting = view.disposition == "waiting"
    return active_pauses.for_delivery(view.handler, view.destination, view.tenant) if is_waiting else ()


def _print_details(session: CliSession, view: DeliveryView, names: Mapping[str, str], *, is_paused: bool) -> None:
    """Print a delivery's fields."""
    operations, now = session.operations, session.now()
    pairs: list[tuple[str, Any]] = [
        ("delivery", view.id),
        ("state", session.out.format_state(_state_label(view, paused=is_paused))),
        ("handler", view.handler),
        ("tenant", view.tenant + (f" / {view.scope}" if view.scope else "")),
        ("destination", _destination_text(view, names)),
        ("event" if view.event_id else "key", f"{view.event_type} {view.event_key}" if view.event_id else view.key),
        *([("payload version", str(view.event_version))] if view.event_version else []),
        *order_fields(view),
        ("generation", str(view.generation)),
        ("attempts", f"{view.attempt} of {view.max_attempts}{request_count(view)}"),
        ("accepted", format_time(view.first_queued_at, now)),
        ("due", format_time(view.available_at, now) if view.disposition == "waiting" else "-"),
        ("deadline", "suspended while blocked" if view.hold == "blocked" else format_time(view.deadline_at, now)),
        ("last", last_result(view)),
        ("effect", f"{view.effect}{f' ({view.ambiguity})' if view.ambiguity else ''}".replace("_", " ")),
        ("content type", view.content_type),
    ]
    if not view.has_retry_budget:
        pairs = [(label, "-" if label in ("attempts", "deadline") else text) for label, text in pairs]
    if view.disposition == "leased" and (progress := operations.progress(view.id)):
        pairs.append(("progress", str(progress)))
    session.out.print_fields(pairs)


def print_result(session: CliSession, delivery: str) -> None:
    """Print a job's return value."""
    job_result = session.operations.result(delivery, actor=session.actor)
    if not session.out.is_table:
        session.out.document(asdict(job_result))
    elif job_result.omitted or job_result.state not in ("delivered", "no_op"):
        raise ResultUnavailable(f"job {delivery} has no result: {job_result.omitted or f'it is {job_result.state}'}")
    else:
        session.out.raw(json.dumps(job_result.value))


def print_payload(session: CliSession, delivery: str) -> None:
    """Print a delivery's payload, unchanged unless stdout is a terminal."""
    content_type, body = session.operations.payload(delivery, actor=session.actor)
    if not session.out.is_table:
        session.out.document({"content_type": content_type, "payload_base64": base64.b64encode(body).decode()})
        return
    if sys.stdout.isatty():
        session.out.raw(escape_controls(body.decode("utf-8", "backslashreplace")))
        return
    sys.stdout.flush()
    sys.stdout.buffer.write(body)


def timeline(session: CliSession, delivery: str) -> None:
    """Show a delivery's state, next step and full history."""
    operations, output = session.operations, session.out
    view, history, names = operations.show(delivery), operations.timeline(delivery), operations.destination_names()
    explanation = str(session.backend().insight.explain(delivery))
    if not output.is_table:
        entries = [entry.as_dict() for entry in history]
        if output.mode == "jsonl":
            output.records(entries)
        else:
            document = {"delivery": with_destination_name(view.as_dict(), names), "explanation": explanation}
            output.document({**document, "entries": entries})
        return
    output.line(explanation, style="bold")
    labels = "".join(f"  {label} {name}" for label, name in [("tenant", view.tenant), *order_fields(view)])
    output.line(verbatim(f"{view.id}  {_subject_and_destination(view, names)}{labels}", "dim"))
    print_timeline(session, view.id, history)
    last_attempt = next((entry.facts for entry in reversed(history) if entry.kind == "attempt"), {})
    error, message, category = map(last_attempt.get, ("error", "message", "category"))
    if hint := missing_message_hint(view.handler, error, message, category):
        output.note(hint)
