"""Reads Sidekiq's text log, and unwraps the logs of Docker's ``json-file`` driver."""

import io
import json
import re
from collections.abc import Iterator
from typing import Final

from redrive.tuning.doctor.celery_text import HEAD_CHARS, Event, matching_lines

_DOCKER_LINE: Final = re.compile(r'(?m)^\s?\{ ?"log": ?".*"stream": ?"std')
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
_SIDEKIQ_LINE: Final = re.compile(
    r'(?m)^[^\n"{,]{0,200}?(?P<time>\d{4}-\d\d-\d\dT[\d:.]{8,18}(?:Z|[+-][\d:]{4,5})) (?:\S+: )?(?:pid=)?\d+ '
    r"(?:tid=|TID-)\w+ (?P<context>.{1,1000}?): (?P<step>start|done|fail)(?:: [\d.]+ sec)?[ \t]*$"
)
"""A job's line in Sidekiq 5 to 8. On Heroku, the time comes from the platform's prefix."""
_JOB_ID: Final = re.compile(r"\b(?:jid=|JID-)(\S+)")
_JOB_CLASS: Final = re.compile(r"(?<=\bclass=)\S+|^\S+(?= JID-)")


def unwrap(text: str, notes: list[str]) -> str:
    """Return a log as its program printed it, without Docker's JSON or colours."""
    if _DOCKER_LINE.search(text, 0, HEAD_CHARS):
        output, skipped_count = io.StringIO(), 0
        for line in re.finditer(r"\S.*", text):
            try:
                output.write(json.loads(line[0])["log"].replace("\r\n", "\n"))  # long lines span several records
            except ValueError, LookupError, TypeError, AttributeError, RecursionError:
                skipped_count += 1
        if skipped_count:
            notes.append(f"skipped lines that are not Docker log records ({skipped_count:,})")
        text = output.getvalue()
    return _COLOUR.sub("", text)


def parse_sidekiq(text: str) -> Iterator[Event] | None:
    """Return the job lines with the fields of Sidekiq's JSON log, or None if the text has none."""
    return _sidekiq_events(text) if _SIDEKIQ_LINE.search(text, 0, HEAD_CHARS) else None


def _sidekiq_events(text: str) -> Iterator[Event]:
    for location, line in matching_lines(_SIDEKIQ_LINE, text):
        job_id, job_class = _JOB_ID.search(line["context"]), _JOB_CLASS.search(line["context"])
        if job_id and job_class:
            yield location, {"ts": line["time"], "msg": line["step"], "jid": job_id[1], "class": job_class[0]}
