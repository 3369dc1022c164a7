"""Parse schedule definitions from code and configuration files.

::

    [schedules.report]
    cron = "0 2 * * *"
    timezone = "Europe/Berlin"
    handler = "report"               # defaults to the schedule's name
    payload = { format = "pdf" }
"""

from __future__ import annotations

import difflib
import logging
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Final, TypeVar

from redrive.domain.payload import canonical_json
from redrive.domain.schedule import CatchUp, Overlap, Schedule
from redrive.domain.timing import Cron, Every
from redrive.domain.values import check_label, check_slug, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.tables.schedule_timing import time_zone

_log = logging.getLogger("redrive.worker")
Word = TypeVar("Word", CatchUp, Overlap)
Duration = float | timedelta | str
OPTIONS: Final = (
    "cron", "every", "timezone", "handler", "payload", "tenant", "catch_up", "window", "overlap", "jitter",
)  # fmt: skip


def parse_schedules(table: Mapping[str, Schedule] | Mapping[str, Any]) -> dict[str, Schedule]:
    """Parse the ``schedules`` setting. Raises :class:`InvalidInput` naming the invalid entry."""
    found: dict[str, Schedule] = {}
    for name, values in table.items():
        if isinstance(values, Schedule):
            found[name] = values
            continue
        where = f"schedules.{name}"
        if not isinstance(values, Mapping):
            raise InvalidInput(f"{where} must be a table", param="schedules", hint='for example cron = "0 2 * * *"')
        for option in values:
            if option not in OPTIONS:
                near = difflib.get_close_matches(option, OPTIONS, 1)
                hint = f"did you mean {near[0]}?" if near else f"valid options: {', '.join(OPTIONS)}"
                raise InvalidInput(f"unknown option {where}.{option}", param="schedules", hint=hint)
        try:
            found[name] = build(name, **values)
        except InvalidInput as exc:
            raise InvalidInput(f"{where}: {exc.message}", param="schedules", hint=exc.hint) from None
    return found


def build(
    name: str,
    *,
    cron: str | None = None,
    every: Duration | None = None,
    timezone: str = "UTC",
    handler: str | None = None,
    payload: Mapping[str, Any] | None = None,
    tenant: str = "default",
    catch_up: str = CatchUp.LATEST,
    window: Duration = "1d",
    overlap: str = Overlap.BUFFER_ONE,
    jitter: Duration = 0,
) -> Schedule:
    """Validate options and build a schedule. Raises :class:`InvalidInput`, also if ``cron`` matches no date."""
    if (cron is None) == (every is None):
        raise InvalidInput(
            "a schedule requires either cron or every, but not both", param="cron", hint='for example cron="0 2 * * *"'
        )
    if cron is None and timezone != "UTC":
        raise InvalidInput(
            "timezone cannot be combined with every", param="timezone", hint="use cron to run at a local time"
        )
    if payload is not None and (not isinstance(payload, Mapping) or "due" in payload):
        raise InvalidInput("payload must be an object without the reserved key 'due'", param="payload")
    timing = (
        Cron(_text(cron, "cron"), time_zone(_text(timezone, "timezone")))
        if every is None
        else Every(duration_us(every, "every"))
    )
    if isinstance(timing, Cron):
        for warning in timing.warnings():
            _log.warning('schedule %s: %s; for a fixed interval use every, as in every="90m"', name, warning)
    canonical_json(dict(payload or {}))
    return Schedule(
        check_slug(name, "name"),
        timing,
        check_slug(name if handler is None else handler, "handler"),
        dict(payload or {}),
        check_label(tenant, "tenant"),
        _word(CatchUp, catch_up, "catch_up"),
        duration_us(window, "window"),
        _word(Overlap, overlap, "overlap"),
        duration_us(jitter, "jitter"),
    )


def _text(value: object, param: str) -> str:
    if not isinstance(value, str):
        raise InvalidInput(f"{param} must be a string, not {type(value).__name__}", param=param)
    return value


def _word(words: type[Word], value: str, param: str) -> Word:
    try:
        return words(value)
    except ValueError:
        raise InvalidInput(f"{param} must be one of: {', '.join(words)}", param=param) from None
