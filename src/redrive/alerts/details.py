"""The fields that a notice gets when it is sent: its link to the console, and an exception message.

Neither is stored with the alert, so erasure and retention apply to a message in its attempt only.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from redrive.alerts.notices import DIGEST, SURGE, AlertNotice, shorten
from redrive.domain.identity import from_text
from redrive.insight.health.records import BlockerCode
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.ledger.statements import sql
from redrive.ledger.stats.failures import load_examples
from redrive.ledger.tx import Tx

_MAX_MESSAGE: Final = 200
_FAILURES: Final = (BlockerCode.FAILING, BlockerCode.DEAD_LETTERS, BlockerCode.SEQUENCE_STOPPED, SURGE)
_WORKER_FAULTS: Final = (BlockerCode.NO_WORKER, BlockerCode.UNSERVED)
_FILTER_OPTIONS: Final = {f"--{parameter.name}": parameter.name for parameter in PARAMETERS}


class NoticeSettings(NamedTuple):
    """The ``public_url`` and ``alert_error_message`` settings."""

    public_url: str | None = None
    includes_message: bool = False


def console_url(notice: AlertNotice, public_url: str | None) -> str | None:
    """Return the URL of the page on which to act on a notice, or None unless ``public_url`` is absolute."""
    if not public_url or public_url.startswith("/"):
        return None
    query: Mapping[str, str | None] = {}
    if notice["status"] == "resolved":
        path = "/pauses" if notice["code"] == BlockerCode.HANGING else "/"
    elif notice["code"] == DIGEST or not notice["blockers"]:
        path = "/failures"
    else:
        path, query = _find_page(notice["blockers"][0])
    params = urlencode({name: value for name, value in query.items() if value is not None})
    return public_url + quote(path) + (f"?{params}" if params else "")


def _find_page(blocker: Mapping[str, Any]) -> tuple[str, Mapping[str, str | None]]:
    code, scope, name, tenant = (blocker[field] for field in ("code", "scope", "name", "tenant"))
    command = blocker["command"] or ""
    if code in (BlockerCode.DEAD_LETTERS, BlockerCode.HELD) and scope != "all":
        return "/deliveries", {"state": "held" if code == BlockerCode.HELD else "dead", **_read_filters(command)}
    if code in _WORKER_FAULTS:
        return "/workers", {}
    if scope == "sequence" and code == BlockerCode.SEQUENCE_STOPPED:
        return f"/deliveries/{blocker['delivery']}" if blocker["delivery"] else "/redrives", {}
    if code == BlockerCode.SCHEDULE_STUCK:
        return "/schedules", {"tenant": tenant}
    if code == BlockerCode.REPLAY_HALTED:
        return "/redrives/" + next(word for word in command.split() if word.startswith("rdr_")), {}
    if scope == "policy":
        words = command.split()
        return f"/sweeps/{words[-1]}" if words[-2:-1] == ["show"] else "/sweeps", {}
    if scope == "handler" and tenant and code in _FAILURES:  # the handler's own page would recover every tenant's jobs
        return "/failures", {"handler": name, "tenant": tenant}
    if scope in ("handler", "destination"):
        return f"/{scope}s/{name}", {}
    return "/failures", {"tenant": tenant}


def _read_filters(command: str) -> dict[str, str]:
    """Return a command's search filters, so that the page lists exactly the deliveries that the command selects."""
    words = iter(shlex.split(command))
    return {_FILTER_OPTIONS[word]: next(words, "") for word in words if word in _FILTER_OPTIONS}


def find_example(notice: AlertNotice) -> str | None:
    """Return the ID of a delivery that failed as an opened notice describes, if it names one."""
    if notice["status"] == "opened" and notice["code"] in _FAILURES and notice["blockers"]:
        delivery_id: str | None = notice["blockers"][0]["delivery"]
        return delivery_id
    return None


def read_message(tx: Tx, delivery_id: str) -> str | None:
    """Return the start of a delivery's last exception message, if it is stored. It was redacted at that time."""
    seqs = [seq for (seq,) in tx.rows(sql("identities_among"), (from_text("dlv", delivery_id),))]
    message = next((message for _, message in load_examples(tx, seqs).values()), None)
    return message and shorten(" ".join(message.split()), _MAX_MESSAGE)
