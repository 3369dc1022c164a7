"""The fields that a notice gets when it is sent: its link to the console, and an exception message.

Neither is stored with the alert, so erasure and retention apply to a message in its attempt only.
"""

import shlex
from collections.abc import Mapping
from itertools import dropwhile
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from redrive.alerts.harm import find_seqs
from redrive.alerts.notices import DIGEST, SURGE, AlertNotice, shorten
from redrive.domain.hints import CONNECTION_OPTIONS, PROGRAM
from redrive.health.blockers.records import BlockerCode
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.ledger.stats.failures import load_examples
from redrive.ledger.tx import Tx

_MAX_MESSAGE: Final = 200
_FAILURES: Final = (BlockerCode.FAILING, BlockerCode.DEAD_LETTERS, BlockerCode.SEQUENCE_STOPPED, SURGE)
_OTHER_PARAMS: Final = {"--event-type": "event", "--halt-at": "halt", "--rate": "rate", "--concurrency": "concurrency"}
_PARAMS: Final = {parameter.flag: parameter.name for parameter in PARAMETERS} | _OTHER_PARAMS
_IGNORED_OPTIONS: Final = (*CONNECTION_OPTIONS, "reason")
_ID_PAGES: Final = {"dlv_": "deliveries", "rdr_": "redrives", "swp_": "sweeps"}
_Page = tuple[str, Mapping[str, str | None]]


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
        path, query = find_page(notice["blockers"][0])
        query = {**query, "incident": notice["blockers"][0]["id"]}  # the page then shows its summary and command
    params = urlencode({name: value for name, value in query.items() if value is not None})
    return public_url + quote(path) + (f"?{params}" if params else "")


def find_page(blocker: Mapping[str, Any]) -> _Page:
    """Return the page with a button that does what an incident's command does, or else the page of its subject."""
    scope, (words, options) = blocker["scope"], _parse_command(blocker["command"] or "")
    query = {name: options.get(option) for option, name in _PARAMS.items()}
    include = "in_doubt" if "--allow-in-doubt" in options else None if "--include-retryable" in options else "safe"
    match words:
        case ["recover", *deliveries]:
            resume = None if "--resume" in options else "0"
            return "/recover", query | {"delivery": ",".join(deliveries) or None, "include": include, "resume": resume}
        case ["replay"]:
            return "/redrives/new", query | {"include": include}
        case ["resend"]:
            return "/resends/new", query | {"backfill": "1"}
        case ["resume"] if scope != "destination":
            return "/pauses", {"scope": scope, "name": blocker["name"] or None}
        case ["limit", "set"] if scope == "tenant":
            return "/limits", query
        case ["delivery", "list"]:
            return "/deliveries", query | {"state": "held"}
        case ["failures"]:
            return "/failures", query
        case [*_, subject] if subject[:4] in _ID_PAGES:
            return f"/{_ID_PAGES[subject[:4]]}/{subject}", {}
    return _page_of_subject(blocker["code"], scope, blocker["name"], blocker["tenant"])


def _parse_command(command: str) -> tuple[list[str], dict[str, str]]:
    """Return the words that follow a command's program, and its options. The value of a flag is empty."""
    words, options = [], {}
    remaining = dropwhile(lambda word: not word.endswith(PROGRAM), shlex.split(command))
    for word in remaining:
        if word.startswith("--"):
            options[word] = next(remaining, "") if word in _PARAMS or word[2:] in _IGNORED_OPTIONS else ""
        else:
            words.append(word)
    return words[1:], options


def _page_of_subject(code: str, scope: str, name: str, tenant: str | None) -> _Page:
    if code in (BlockerCode.NO_WORKER, BlockerCode.UNSERVED):
        return "/workers", {}
    if scope == "schedule" or code == BlockerCode.SCHEDULE_STUCK:
        return "/schedules", {"tenant": tenant}
    if scope == "policy":
        return "/sweeps", {}
    if scope in ("handler", "destination"):
        return f"/{scope}s/{name}", {}
    return "/failures", {"tenant": tenant}


def find_example(notice: AlertNotice) -> str | None:
    """Return the ID of a delivery that failed as an opened notice describes, if it names one."""
    if notice["status"] == "opened" and notice["code"] in _FAILURES and notice["blockers"]:
        delivery_id: str | None = notice["blockers"][0]["delivery"]
        return delivery_id
    return None


def read_message(tx: Tx, delivery_id: str) -> str | None:
    """Return the start of a delivery's last exception message, if it is stored. It was redacted at that time."""
    message = next((message for _, message in load_examples(tx, find_seqs(tx, [delivery_id])).values()), None)
    return message and shorten(" ".join(message.split()), _MAX_MESSAGE)
