"""A sweep's report as a self-contained HTML file, in the style of the console."""

import heapq
from collections.abc import Iterable
from html import escape
from importlib.resources import files
from string import Template
from typing import Final

from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.units import DAY
from redrive.ledger.times import format_iso, format_span
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.report import ReceiptVerification, SweepView, TenantView

MAX_TENANTS_SHOWN: Final = 200
"""The number of tenants on the page. JSON output includes all of them."""
_COUNT_FIELDS: Final = ("eligible", "deleted", "held", "narrowed", "failed", "remaining")
_STATES: Final = {
    "dead": ("bad", "dead", "dead"),
    "running": ("run", "run", "running"),
    "waiting": ("off", "wait", "waiting"),
    "unconfirmed": ("off", "wait", "awaiting confirmation"),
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
_LEDGER_NOTE: Final = "Held: deliveries kept because they are unresolved dead letters."
_STATES_BY_URGENCY: Final = ("dead", "running", "waiting", "cancelled", "blocked")


def report(
    policy: RetentionPolicy | None,
    view: SweepView,
    tenants: Iterable[TenantView],
    proof: ReceiptVerification | None,
    environment: str,
    now: int,
) -> str:
    """Render the page as of ``now``, in microseconds UTC. ``proof`` is None for a ledger purge."""
    sums, total, disabled_count, dead_tenants = dict.fromkeys(_COUNT_FIELDS, 0), 0, 0, list[TenantView]()
    top_tenants: list[tuple[int, int, int, TenantView]] = []
    for tenant in tenants:
        total += 1
        disabled_count += tenant.state == "disabled"
        sums = {name: count + getattr(tenant, name) for name, count in sums.items()}
        if tenant.state == "dead":
            dead_tenants.append(tenant)
        urgency = (
            len(_STATES_BY_URGENCY) - _STATES_BY_URGENCY.index(tenant.state)
            if tenant.state in _STATES_BY_URGENCY and not tenant.is_only_waiting
            else 0
        )
        (heapq.heappush if len(top_tenants) < MAX_TENANTS_SHOWN else heapq.heappushpop)(
            top_tenants, (urgency, tenant.eligible, -total, tenant)
        )
    icon, headline = _headline(view, total, disabled_count, dead_tenants)
    if view.restored:
        headline += f". Restored since: {view.restored:,} of {view.deleted:,} deleted rows"
    hidden_count, is_ledger_purge = total - len(top_tenants), view.policy == OWN_RETENTION
    total_label = "All" if is_ledger_purge else f"All {total:,} tenants" if total != 1 else "1 tenant"
    return Template(_read_asset("report.html")).substitute(
        sweep=escape(view.id),
        environment=escape(environment),
        made_at=_format_time(now),
        style=_read_asset("report.css"),
        sign=icon,
        answer=escape(headline),
        lead=escape(_summary_text(policy, view, sums["held"])),
        next=_render_next_step(dead_tenants),
        facts="".join(
            f"        <dt>{name}</dt>\n        <dd>{value}</dd>\n" for name, value in _detail_rows(policy, view, proof)
        ),
        by="By final state" if is_ledger_purge else "By tenant",
        who="Deliveries" if is_ledger_purge else "Tenant",
        rows="".join(_render_row(tenant) for _, _, _, tenant in sorted(top_tenants, reverse=True)),
        everybody=total_label,
        totals="".join(f'<td role="cell" class="n">{count:,}</td>' for count in sums.values()),
        note=_LEDGER_NOTE
        if is_ledger_purge
        else _NOTE
        + (
            f" {hidden_count:,} more tenants: <code>redrive sweep report {escape(view.id)} -o json</code>"
            if hidden_count
            else ""
        ),
    )


def _headline(view: SweepView, total: int, disabled_count: int, dead_tenants: list[TenantView]) -> tuple[str, str]:
    """Return the headline's icon and text. ``disabled_count`` tenants were skipped while the policy was disabled."""
    if dead_tenants:
        dead_subject = f"{dead_tenants[0].tenant} is" if len(dead_tenants) == 1 else f"{len(dead_tenants):,} are"
        return _render_icon(
            "bad", "dead"
        ), f"{total - len(dead_tenants):,} of {total:,} tenants have no failures; {dead_subject} incomplete"
    if view.cancelled_at is not None:
        return _render_icon("off", "off"), f"Cancelled by {view.cancelled_by}: {view.cancelled_why}"
    if view.problem is not None and not disabled_count:
        state = "Awaiting confirmation" if view.awaits_confirmation else "Incomplete"
        return _render_icon("bad", "wait"), f"{state}: {view.problem}"
    if view.policy == OWN_RETENTION:
        return _render_icon("off", "ok"), "Expired deliveries were deleted from the ledger"
    if view.ended_at is None:
        return _render_icon("run", "run"), f"{view.done:,} of {view.partitions:,} partitions are done"
    if disabled_count:
        reason = "the policy was disabled or changed before the others finished"
        return _render_icon("off", "off"), f"{total - disabled_count:,} of {total:,} tenants were swept: {reason}"
    return _render_icon("off", "ok"), f"All {total:,} tenants were swept" if total != 1 else "1 tenant was swept"


def _summary_text(policy: RetentionPolicy | None, view: SweepView, held: int) -> str:
    duration_text = "" if view.duration_us is None else f" in {format_span(view.duration_us)}"
    if view.policy == OWN_RETENTION:
        kept_text = f" Unresolved dead letters kept: {view.held:,}." if view.held else ""
        deleted_text = "1 delivery was" if view.deleted == 1 else f"{view.deleted:,} deliveries were"
        return f"{deleted_text} deleted{duration_text}.{kept_text}"
    held_text = f" {held:,} are under a legal hold and were kept." if held else ""
    if policy is None:
        return f"{view.deleted:,} expired rows were swept{duration_text}.{held_text}"
    verb = "deleted" if policy.deletes else "anonymised" if policy.anonymise else "soft-deleted"
    age = "that had expired" if policy.expires or policy.periods else f"older than {_format_days(policy.keep_us)}"
    return f"{view.deleted:,} rows of {policy.table} {age} were {verb}{duration_text}.{held_text}"


def _render_next_step(dead_tenants: list[TenantView]) -> str:
    """Render the steps to recover a dead-lettered partition, if there is one."""
    if not dead_tenants:
        return ""
    tenant = dead_tenants[0]
    return (
        f'      <div class="next stack">\n        <h2>Next step: {escape(tenant.tenant)}</h2>\n'
        f"        <p>{tenant.remaining:,} of its rows remain: {escape(tenant.problem or 'its attempts failed')}.</p>\n"
        f"        <ol><li>Inspect the attempts: <code>redrive show {tenant.delivery}</code></li>\n"
        "        <li>Fix the cause, then check: <code>redrive sweep check</code></li>\n"
        # A partition commits its progress with each batch, so it is safe to run again after any failure.
        f"        <li>Try again: <code>redrive recover {tenant.delivery} --allow-in-doubt --reason TEXT</code>"
        "</li></ol>\n      </div>\n"
    )


def _detail_rows(
    policy: RetentionPolicy | None, view: SweepView, proof: ReceiptVerification | None
) -> Iterable[tuple[str, str]]:
    if proof is None:
        yield "Policy", f"the setting <code>retention</code>, version <code>{view.policy_version}</code>"
        yield "Record", "an audit log entry; check it with <code>redrive ledger audit verify</code>"
        return
    rule = "no longer configured" if policy is None else f"{escape(policy.table)}, {_format_days(policy.keep_us)}"
    yield "Policy", f"{rule}, version <code>{view.policy_version}</code>"
    yield "Duration", "not finished" if view.duration_us is None else format_span(view.duration_us)
    yield "Cutoff", f"<time>{_format_time(view.cutoff_at)}</time>, set when the sweep began"
    yield from ((outcome.capitalize(), escape(text)) for outcome, text in view.describe_remainder().items())
    if view.archive is not None:
        yield "Archive", escape("; ".join(view.archive.describe()))
    if policy is not None:
        sources = escape(", ".join(map(str, policy.all_holds)))
        yield "Hold sources", f"{sources}, read inside each batch" if sources else "none"
    icon = _render_icon("ok", "yes") if not proof.problems else _render_icon("bad", "dead")
    chain_status = "hash chain intact" if not proof.problems else escape(proof.problems[0])
    yield "Receipts", f"{icon}{proof.receipts:,} batches, {chain_status}"
    yield "Digest", f"<code>{proof.digest}</code>"


def _render_row(tenant: TenantView) -> str:
    colour, icon, label = _STATES.get(tenant.state, ("off", "wait", tenant.state))
    if tenant.is_only_waiting:
        colour, icon, label = "off", "wait", "complete: rows waiting"
    counts = (*((name, getattr(tenant, name)) for name in _COUNT_FIELDS), ("hold version", tenant.hold_version))
    cells = "".join(
        f'<td role="cell" class="n" data-of="{name}">{count:,}</td>'
        if count
        else '<td role="cell" class="n"><span class="z">·</span></td>'
        for name, count in counts
    )
    duration_html = '<span class="z">·</span>' if tenant.took_us is None else format_span(tenant.took_us)
    cells += f'<td role="cell" class="n" data-of="duration">{duration_html}</td>'
    return (
        f'          <tr role="row"><th role="rowheader" scope="row">{escape(tenant.tenant)}</th>'
        f'<td role="cell"><span class="st {colour}">{_render_icon("", icon)}{escape(label)}</span></td>{cells}</tr>\n'
    )


def _render_icon(colour: str, name: str) -> str:
    return f'<svg class="i {colour}" aria-hidden="true"><use href="#{name}"/></svg> '


def _format_days(us: int) -> str:
    return f"{us // DAY:,} days" if us >= 2 * DAY and us % DAY == 0 else format_span(us)


def _format_time(us: int) -> str:
    return format_iso(us)[:19].replace("T", " ") + " UTC"


def _read_asset(name: str) -> str:
    return (files("redrive.sweeps.page") / name).read_text(encoding="utf-8")
