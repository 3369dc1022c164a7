"""A sweep's report as a self-contained HTML file, in the style of the console."""

from __future__ import annotations

import heapq
from collections.abc import Iterable
from html import escape
from importlib.resources import files
from string import Template
from typing import Final

from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.report import ReceiptVerification, SweepView, TenantView
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.units import DAY
from redrive.ledger.times import iso, span

SHOWN: Final = 200
"""The number of tenants on the page. JSON output includes all of them."""
_COUNTS: Final = ("eligible", "deleted", "held", "narrowed", "failed", "remaining")
_STATES: Final = {
    "dead": ("bad", "dead", "dead"),
    "running": ("run", "run", "running"),
    "waiting": ("off", "wait", "waiting"),
    "cancelled": ("off", "off", "cancelled"),
    "blocked": ("bad", "wait", "incomplete: rows blocked"),
    "done": ("off", "ok", "complete"),
    "empty": ("off", "noop", "nothing to do"),
    "gone": ("off", "noop", "nothing to do: tenant deleted"),
    "held": ("off", "noop", "nothing to do: held"),
    "narrowed": ("off", "noop", "nothing to do: retention period lengthened"),
    "disabled": ("off", "noop", "skipped: policy disabled"),
}
"""The CSS class, icon and label of each state."""
_NOTE: Final = (
    "Retention extended: kept because the period grew during the sweep. Failed: not retried automatically. "
    "Hold version: the number of changes to the tenant's holds, as seen by the last batch."
)
_OWN_NOTE: Final = "Held: deliveries kept because they are unresolved dead letters."
_URGENT: Final = ("dead", "running", "waiting", "cancelled", "blocked")


def report(
    policy: RetentionPolicy,
    view: SweepView,
    tenants: Iterable[TenantView],
    proof: ReceiptVerification | None,
    environment: str,
    now: int,
) -> str:
    """Render the page as of ``now``, in microseconds UTC. ``proof`` is None for a ledger purge."""
    summed, total, off, dead = dict.fromkeys(_COUNTS, 0), 0, 0, list[TenantView]()
    first: list[tuple[int, int, int, TenantView]] = []
    for one in tenants:
        total += 1
        off += one.state == "disabled"
        summed = {name: count + getattr(one, name) for name, count in summed.items()}
        if one.state == "dead":
            dead.append(one)
        urgency = len(_URGENT) - _URGENT.index(one.state) if one.state in _URGENT else 0
        (heapq.heappush if len(first) < SHOWN else heapq.heappushpop)(first, (urgency, one.eligible, -total, one))
    sign, answer = _answer(view, total, off, dead)
    rest, own = total - len(first), view.policy == OWN_RETENTION
    everybody = "All" if own else f"All {total:,} tenants" if total != 1 else "1 tenant"
    return Template(_text("report.html")).substitute(
        sweep=escape(view.id),
        environment=escape(environment),
        made_at=_when(now),
        style=_text("report.css"),
        sign=sign,
        answer=escape(answer),
        lead=escape(_lead(policy, view, summed["held"])),
        next=_next(dead),
        facts="".join(
            f"        <dt>{name}</dt>\n        <dd>{value}</dd>\n" for name, value in _facts(policy, view, proof)
        ),
        by="By final state" if own else "By tenant",
        who="Deliveries" if own else "Tenant",
        rows="".join(_row(one) for _, _, _, one in sorted(first, reverse=True)),
        everybody=everybody,
        totals="".join(f'<td role="cell" class="n">{count:,}</td>' for count in summed.values()),
        note=_OWN_NOTE
        if own
        else _NOTE
        + (f" {rest:,} more tenants: <code>redrive sweep report {escape(view.id)} -o json</code>" if rest else ""),
    )


def _answer(view: SweepView, total: int, off: int, dead: list[TenantView]) -> tuple[str, str]:
    """Return the headline's icon and text. ``off`` counts the tenants skipped because the policy was disabled."""
    if dead:
        who = f"{dead[0].tenant} is" if len(dead) == 1 else f"{len(dead):,} are"
        return _sign("bad", "dead"), f"{total - len(dead):,} of {total:,} tenants have no failures; {who} incomplete"
    if view.cancelled_at is not None:
        return _sign("off", "off"), f"Cancelled by {view.cancelled_by}: {view.cancelled_why}"
    if view.problem is not None and not off:
        state = "Awaiting confirmation" if view.awaits_confirmation else "Incomplete"
        return _sign("bad", "wait"), f"{state}: {view.problem}"
    if view.policy == OWN_RETENTION:
        return _sign("off", "ok"), "Expired deliveries were deleted from the ledger"
    if view.ended_at is None:
        return _sign("run", "run"), f"{view.done:,} of {view.partitions:,} partitions are done"
    if off:
        why = "the policy was disabled or changed before the others finished"
        return _sign("off", "off"), f"{total - off:,} of {total:,} tenants were swept: {why}"
    return _sign("off", "ok"), f"All {total:,} tenants were swept" if total != 1 else "1 tenant was swept"


def _lead(policy: RetentionPolicy, view: SweepView, held: int) -> str:
    took = "" if view.duration_us is None else f" in {span(view.duration_us)}"
    if view.policy == OWN_RETENTION:
        stay = f" Unresolved dead letters kept: {view.held:,}." if view.held else ""
        gone = "1 delivery was" if view.deleted == 1 else f"{view.deleted:,} deliveries were"
        return f"{gone} deleted{took}.{stay}"
    what = "deleted" if policy.deletes else "anonymised" if policy.anonymise else "soft-deleted"
    age = "that had expired" if policy.expires or policy.periods else f"older than {_days(policy.keep_us)}"
    left = f" {held:,} are under a legal hold and were kept." if held else ""
    return f"{view.deleted:,} rows of {policy.table} {age} were {what}{took}.{left}"


def _next(dead: list[TenantView]) -> str:
    """Render the steps to recover a dead-lettered partition, if there is one."""
    if not dead:
        return ""
    one = dead[0]
    return (
        f'      <div class="next stack">\n        <h2>Next step: {escape(one.tenant)}</h2>\n'
        f"        <p>{one.remaining:,} of its rows remain: {escape(one.problem or 'its attempts failed')}.</p>\n"
        f"        <ol><li>Inspect the attempts: <code>redrive delivery timeline {one.delivery}</code></li>\n"
        "        <li>Fix the cause, then check: <code>redrive retention check</code></li>\n"
        f"        <li>Try again: <code>redrive replay {one.delivery} --reason TEXT</code></li></ol>\n      </div>\n"
    )


def _facts(policy: RetentionPolicy, view: SweepView, proof: ReceiptVerification | None) -> Iterable[tuple[str, str]]:
    if proof is None:
        yield "Policy", f"the setting <code>retention</code>, version <code>{view.policy_version}</code>"
        yield "Record", "an audit log entry; check it with <code>redrive audit verify</code>"
        return
    yield "Policy", f"{escape(policy.table)}, {_days(policy.keep_us)}, version <code>{view.policy_version}</code>"
    yield "Duration", "not finished" if view.duration_us is None else span(view.duration_us)
    yield "Cutoff", f"<time>{_when(view.cutoff_at)}</time>, set when the sweep began"
    if view.archive is not None:
        yield "Archive", escape("; ".join(view.archive.describe()))
    yield (
        "Hold sources",
        "none" if not policy.all_holds else f"{escape(', '.join(map(str, policy.all_holds)))}, read inside each batch",
    )
    sign = _sign("ok", "yes") if not proof.problems else _sign("bad", "dead")
    whole = "hash chain intact" if not proof.problems else escape(proof.problems[0])
    yield "Receipts", f"{sign}{proof.receipts:,} batches, {whole}"
    yield "Digest", f"<code>{proof.digest}</code>"


def _row(one: TenantView) -> str:
    colour, sign, words = _STATES.get(one.state, ("off", "wait", one.state))
    told = (*((name, getattr(one, name)) for name in _COUNTS), ("hold version", one.hold_version))
    cells = "".join(
        f'<td role="cell" class="n" data-of="{name}">{count:,}</td>'
        if count
        else '<td role="cell" class="n"><span class="z">·</span></td>'
        for name, count in told
    )
    took = '<span class="z">·</span>' if one.took_us is None else span(one.took_us)
    cells += f'<td role="cell" class="n" data-of="duration">{took}</td>'
    return (
        f'          <tr role="row"><th role="rowheader" scope="row">{escape(one.tenant)}</th>'
        f'<td role="cell"><span class="st {colour}">{_sign("", sign)}{escape(words)}</span></td>{cells}</tr>\n'
    )


def _sign(colour: str, name: str) -> str:
    return f'<svg class="i {colour}" aria-hidden="true"><use href="#{name}"/></svg> '


def _days(us: int) -> str:
    return f"{us // DAY:,} days" if us >= 2 * DAY and us % DAY == 0 else span(us)


def _when(us: int) -> str:
    return iso(us)[:19].replace("T", " ") + " UTC"


def _text(name: str) -> str:
    return (files("redrive.cleanup.page") / name).read_text(encoding="utf-8")
