"""``worker versions``: show the payload versions in use and the workers that decode them."""

from collections.abc import Set as AbstractSet
from typing import Any

from redrive.cli.command import command
from redrive.cli.output import format_ago, plural
from redrive.cli.session import CliSession
from redrive.ledger.stats.fleet import Envelopes, EnvelopeView


@command("worker versions", ledger_wide=True)
def list_(session: CliSession) -> None:
    """Count unfinished deliveries by handler, payload (envelope) version and policy version.

    Also shows the workers that decode each version. You can remove a decoder once no unfinished delivery uses its
    version and you will not replay dead letters of that version.

    Example: redrive worker versions
    """
    view = session.operations.envelopes()
    output = session.out
    if not output.is_table:
        document = view.as_dict()
        output.records(document.pop("items"), document)
        return
    if not view.items:
        output.note("there are no unfinished deliveries, and no worker is running")
        return
    pauses = session.backend().list_pauses()
    paused_handlers = {pause.name for pause in pauses if pause.kind in ("all", "handler")}  # "" is the global pause.
    headers = ("HANDLER", "ENVELOPE", "POLICY", "WAITING", "LEASED", "HELD", "OLDEST", "DECODED BY")
    output.table(
        headers,
        [_table_row(item, paused_handlers, view.now_at) for item in view.items],
        right=("WAITING", "LEASED", "HELD"),
    )
    if not view.complete:
        output.warn("too many unfinished deliveries to scan: versions may be missing from this list")
    elif unused := _unused_versions(view):
        output.note(
            f"no unfinished delivery needs these decoders: {', '.join(unused)}; replayed dead letters still might"
        )


def _table_row(item: EnvelopeView, paused_handlers: AbstractSet[str], now: int) -> tuple[Any, ...]:
    waiting, decoded_by = str(item.waiting), "no live worker"
    if item.waiting.count and not paused_handlers.isdisjoint(("", item.handler)):
        waiting += " (paused)"
    if item.workers:
        decoded_by = f"{plural(item.workers, 'worker')} ({', '.join(item.worker_versions)})"
    return (
        item.handler,
        f"v{item.envelope_version}",
        item.policy_version or "-",
        waiting,
        str(item.leased),
        str(item.held),
        "-" if item.oldest_at is None else format_ago(item.oldest_at, now),
        decoded_by,
    )


def _unused_versions(view: Envelopes) -> list[str]:
    """List the payload versions that workers can decode but no unfinished delivery uses, as in ``email v1``.

    A handler's only version is excluded, because that handler is merely idle.
    """
    decodable_versions: dict[str, set[int]] = {}
    for item in view.items:
        if item.workers:
            decodable_versions.setdefault(item.handler, set()).add(item.envelope_version)
    return [
        f"{item.handler} v{item.envelope_version}"
        for item in view.items
        if item.policy_version is None and len(decodable_versions[item.handler]) > 1
    ]
