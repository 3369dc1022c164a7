"""Parse schedule definitions from code and configuration files."""

import logging
import re
from collections.abc import Mapping
from typing import Any, Final

from redrive.domain.handlers import SWEEP, WEBHOOK
from redrive.domain.job_options import check_expires_duration
from redrive.domain.options import Option, errors_at, one_of, optional, read_table, string
from redrive.domain.payload import canonical_json
from redrive.domain.quantities import duration_amounts
from redrive.domain.schedule import CatchUp, Overlap, Schedule
from redrive.domain.timing import Cron, Every
from redrive.domain.values import check_event_type, check_event_version, check_label, check_slug, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.times import time_zone

_log = logging.getLogger("redrive.worker")
_MAX_CRON_LENGTH: Final = 1000
"""More than twice the length of an expression that lists every value of every field."""


def _payload(raw: object, name: str) -> dict[str, Any]:
    if raw is not None and (not isinstance(raw, Mapping) or "due" in raw):
        raise InvalidInput("payload must be an object without the reserved key 'due'", param=name)
    payload = dict(raw or {})
    canonical_json(payload)
    return payload


def _interval(raw: Any, name: str) -> int:
    if isinstance(raw, str) and any(map(duration_amounts(raw, name).get, ("mo", "y"))):
        hint = 'use cron, such as "@monthly" or "@yearly"'
        raise InvalidInput(f"{name} cannot be in months or years, whose length varies", param=name, hint=hint)
    return duration_us(raw, name)


OPTIONS: Final = {
    "cron": Option(optional(string), "A [cron expression](schedules.md#cron-syntax)."),
    "every": Option(optional(_interval), 'A fixed interval, such as ``"15m"``.'),
    "timezone": Option(
        optional(string),
        'Time zone for ``cron``, such as ``"Europe/Berlin"``.',
        default_text="UTC, or Django's ``TIME_ZONE``",
    ),
    "handler": Option(optional(check_slug), "Handler that runs the job.", default_text="the schedule's name"),
    "event_type": Option(optional(check_event_type), "Type of an event to publish instead of running a handler."),
    "destination": Option(optional(check_label), "Name or ID of the destination that gets the event."),
    "version": Option(optional(check_event_version), "Version of the event's payload."),
    "payload": Option(_payload, "The payload of the job or event. redrive adds the key ``due``.", {}),
    "tenant": Option(check_label, "Tenant that owns the job or event.", "default"),
    "catch_up": Option(
        one_of(list(CatchUp), CatchUp),
        'Policy for [missed runs](../jobs/schedules.md#missed-runs): ``"latest"``, ``"all"`` or ``"skip"``.',
        CatchUp.LATEST,
    ),
    "window": Option(duration_us, "Maximum age of a missed run that can still start.", "1d"),
    "overlap": Option(
        one_of(list(Overlap), Overlap),
        "Policy for [overlapping runs](../jobs/schedules.md#overlapping-runs): "
        '``"buffer_one"``, ``"skip"`` or ``"allow"``.',
        Overlap.BUFFER_ONE,
    ),
    "jitter": Option(duration_us, "Maximum delay added to each run.", 0),
    "expires": Option(
        optional(check_expires_duration),
        "Time after which a run that has not started [expires](../jobs/tasks.md#expiry).",
        default_text="the handler's",
    ),
}


def parse_schedules(table: Mapping[str, Schedule] | Mapping[str, Any]) -> dict[str, Schedule]:
    """Parse the ``schedules`` setting. Raises :class:`InvalidInput` naming the invalid entry."""
    schedules: dict[str, Schedule] = {}
    for name, values in table.items():
        if isinstance(values, Schedule):
            schedules[name] = values
            continue
        setting_path = f"schedules.{name}"
        if not isinstance(values, Mapping):
            raise InvalidInput(
                f"{setting_path} must be a table", param="schedules", hint='for example cron = "0 2 * * *"'
            )
        with errors_at(setting_path, param="schedules"):
            schedules[name] = _read_schedule(name, values)
    return schedules


def build(name: str, **options: Any) -> Schedule:
    """Build a schedule from :data:`OPTIONS`. Raises :class:`InvalidInput`, also if ``cron`` matches no date."""
    return _read_schedule(name, options)


def check_name(name: object) -> str:
    """Validate a schedule's name, which follows the rules for handler names but may also contain spaces."""
    text = check_label(name, "name")
    try:
        check_slug(default_handler(text), "name")
    except InvalidInput:
        raise InvalidInput(
            "name may contain only ASCII letters, digits, spaces and _ . : - and must start with a letter, digit or _",
            param="name",
        ) from None
    return text


def default_handler(name: str) -> str:
    """Return the handler name for a schedule that sets none: its own name, with underscores in place of spaces."""
    return name.replace(" ", "_")


def _read_schedule(name: str, table: Mapping[str, Any]) -> Schedule:
    values = read_table({**{key: option.default for key, option in OPTIONS.items()}, **table}, OPTIONS)
    cron, every, timezone = values["cron"], values["every"], values["timezone"]
    if (cron is None) == (every is None):
        raise InvalidInput(
            "a schedule requires either cron or every, but not both", param="cron", hint='for example cron="0 2 * * *"'
        )
    if cron is None and timezone not in (None, "UTC"):
        raise InvalidInput(
            "timezone cannot be combined with every", param="timezone", hint="use cron to run at a local time"
        )
    if not values["window"] and values["catch_up"] is not CatchUp.SKIP:
        raise InvalidInput("a window of 0 skips every run", param="window", hint='omit it, or use catch_up="skip"')
    if values["expires"] is not None and _choose_handler(name, values) in (WEBHOOK, SWEEP):
        raise InvalidInput("expires applies only to jobs, not to events or sweeps", param="expires", hint="remove it")
    timing = _read_cron(cron, timezone) if every is None else Every(every)
    if isinstance(timing, Cron):
        for warning in timing.warnings():
            _log.warning('schedule %s: %s; for a fixed interval use every, as in every="90m"', name, warning)
    return Schedule(
        check_name(name),
        timing,
        _choose_handler(name, values),
        window_us=values["window"],
        jitter_us=values["jitter"],
        expires_us=values["expires"],
        **{
            key: values[key]
            for key in ("payload", "tenant", "catch_up", "overlap", "event_type", "destination", "version")
        },
    )


def _read_cron(text: str, timezone: str | None) -> Cron:
    """Parse an expression that may have its own time zone, at the end or in a leading ``CRON_TZ=`` or ``TZ=``."""
    if len(text) > _MAX_CRON_LENGTH:
        hint = "remove repeated values, and use ranges such as 1-5"
        raise InvalidInput(f"cron is longer than {_MAX_CRON_LENGTH:,} characters", param="cron", hint=hint)
    fields, own_zone = text.split() or [""], timezone
    if fields[0].startswith(("CRON_TZ=", "TZ=")):
        own_zone = fields.pop(0).partition("=")[2]
    elif re.fullmatch(r"UTC|GMT|[A-Za-z]+/[A-Za-z]\S*", fields[-1]):
        own_zone = fields.pop()
    if timezone not in (None, "UTC", own_zone):
        raise InvalidInput("cron and timezone name different time zones", param="timezone", hint="remove one of them")
    return Cron(" ".join(fields), None if own_zone is None else time_zone(own_zone))


def _choose_handler(name: str, values: Mapping[str, Any]) -> str:
    """Return the handler of the schedule's runs, after checking that it describes either a job or an event."""
    if values["event_type"] is None:
        for option in ("destination", "version"):
            if values[option] is not None:
                raise InvalidInput(f"{option} requires event_type", param=option)
        return values["handler"] or default_handler(name)
    if values["handler"] is not None:
        raise InvalidInput("handler cannot be combined with event_type", param="handler", hint="remove one of them")
    if values["destination"] is None:  # overlap and history follow one delivery per run
        raise InvalidInput(
            "event_type requires destination", param="destination", hint="name the destination that gets the event"
        )
    return WEBHOOK
