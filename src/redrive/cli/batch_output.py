"""The output of ``redrive show`` for a batch."""

from typing import Final

from redrive.cli.output import format_time
from redrive.cli.session import CliSession
from redrive.domain.recovery import RecoveryOption

_MAX_DEAD_LETTERS: Final = 10


def show_batch(session: CliSession, batch_id: str) -> None:
    """Print a batch's state, its callbacks and its first dead members."""
    batches = session.backend().batches
    view, now = batches.show(batch_id), session.now()
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return
    counts = {name: getattr(view, name) for name in ("succeeded", "waiting", "running", "dead", "cancelled")}
    breakdown = ", ".join(f"{count:,} {name}" for name, count in counts.items() if count)
    can_recover = view.state == "failed" and view.closed_at is None
    fields = [
        ("batch", view.id),
        ("state", view.state + (" (succeeds if its dead letters are replayed)" if can_recover else "")),
        ("tenant", view.tenant),
        ("handler", view.handler or "-"),
        ("key", view.key or "-"),
        ("members", f"{view.total:,}" + (f": {breakdown}" if breakdown else "")),
        ("created", format_time(view.created_at, now)),
        ("completed", "-" if view.completed_at is None else format_time(view.completed_at, now)),
    ]
    if view.cancelled_at is not None:
        fields.append(
            ("cancelled", f"{format_time(view.cancelled_at, now)} by {view.cancelled_by}: {view.cancel_reason}")
        )
    for callback in view.callbacks:
        job = f"{callback.delivery} ({callback.state or 'deleted'})" if callback.delivery else "not enqueued"
        fields.append((callback.name, f"{callback.handler}, {job}"))
    if view.dead:
        dead_members = batches.members(view.id, state="dead", limit=_MAX_DEAD_LETTERS).items
        fields += [("dead member", f"{member.delivery} ({member.handler})") for member in dead_members]
        if can_recover:
            fields += _recovery_commands(session, [member.delivery for member in dead_members])
    session.out.print_fields(fields)


def _recovery_commands(session: CliSession, delivery_ids: list[str]) -> list[tuple[str, str]]:
    """Return a labelled command for each option that these dead letters need."""
    ids_by_option: dict[RecoveryOption, list[str]] = {}
    for delivery_id in delivery_ids:
        option = RecoveryOption.in_command(session.insight.explain(delivery_id).command)
        ids_by_option.setdefault(option, []).append(delivery_id)
    return [
        (
            "if safe to rerun" if option is RecoveryOption.ALLOW_IN_DOUBT else "to recover",
            f"redrive recover {' '.join(ids)}{option} --reason REASON",
        )
        for option, ids in ids_by_option.items()
    ]
