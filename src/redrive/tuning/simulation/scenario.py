"""Scenarios: a workload, its failures and the retry policies to compare, read from TOML.

The fields of each class are the keys of its table. Durations are in microseconds, and ``at`` is measured from the start
of the simulation. ``docs/reference/tuning.md`` describes the format.
"""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import MAX_CONCURRENCY, MAX_TOKENS, Limit, Rate
from redrive.domain.options import errors_at
from redrive.domain.policy import DURATION_FIELDS, JOBS, MAX_ATTEMPTS, WEBHOOKS, Jitter, OnUnknown, ResolvedPolicy
from redrive.domain.text import decode_text
from redrive.domain.toml import parse_toml
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import InvalidInput
from redrive.tuning.simulation.toml_table import TomlTable

MAX_BYTES: Final = 256 * 1024
MAX_DELIVERIES: Final = 1_000_000
MAX_ENTRIES: Final = 1000
"""Maximum length of each array of tables."""
MAX_POLICIES: Final = 8
MAX_WORKERS: Final = 1000
MAX_SEED: Final = 2**63 - 1
PRESETS: Final = {"jobs": JOBS, "webhooks": WEBHOOKS}
_POLICY_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9 _.-]{0,23}")


@dataclass(frozen=True, slots=True)
class Arrivals:
    """``count`` deliveries, enqueued at random times in the period ``over`` that starts at ``at``."""

    count: int
    at: int
    over: int


@dataclass(frozen=True, slots=True)
class Workers:
    """The fleet. A new worker needs ``startup``, and a fleet that scales to zero stops one after ``linger`` idle."""

    count: int
    slots: int
    lease: int
    retry_share: float
    startup: int
    linger: int


@dataclass(frozen=True, slots=True)
class DestinationModel:
    """The receiver or dependency. Its latency is log-normal, and it responds with 429 above its ``quota``."""

    latency: int
    latency_p99: int
    timeout: int
    quota: Rate | None
    retry_after: int


@dataclass(frozen=True, slots=True)
class RecoveryModel:
    """A ``share`` of deliveries that fail their first ``attempts`` attempts, and until they are ``after`` old."""

    share: float
    attempts: int
    after: int


@dataclass(frozen=True, slots=True)
class FailureModel:
    """Random failures. ``invalid`` and ``recovery`` are shares of deliveries, and the others are shares of attempts."""

    transient: float
    throttled: float
    invalid: float
    lost_ack: float
    slow_ack: float
    slow_ack_latency: int
    recovery: tuple[RecoveryModel, ...]


@dataclass(frozen=True, slots=True)
class Outage:
    """A period in which a ``share`` of attempts get the ``response`` ``error``, ``timeout`` or ``throttled``."""

    at: int
    duration: int
    share: float
    response: str


@dataclass(frozen=True, slots=True)
class Termination:
    """A number of workers that are killed without finishing their attempts."""

    at: int
    workers: int


@dataclass(frozen=True, slots=True)
class Scenario:
    """A validated scenario. ``outages`` are in chronological order and do not overlap."""

    name: str
    description: str
    seed: int
    arrivals: tuple[Arrivals, ...]
    workers: Workers
    limits: Limit
    breaker: BreakerRules
    destination: DestinationModel
    failures: FailureModel
    outages: tuple[Outage, ...]
    terminations: tuple[Termination, ...]
    policies: Mapping[str, ResolvedPolicy]
    source: str
    """The TOML text."""

    @property
    def deliveries(self) -> int:
        """The total number of deliveries."""
        return sum(group.count for group in self.arrivals)


def built_in() -> dict[str, str]:
    """Return the TOML text of each scenario that ships with redrive, by name."""
    paths = sorted((files("redrive.tuning.simulation") / "scenarios").iterdir(), key=lambda path: path.name)
    return {path.name.removesuffix(".toml"): path.read_text("utf-8") for path in paths if path.name.endswith(".toml")}


def load(name_or_path: str) -> Scenario:
    """Load the built-in scenario with this name, or else the file at this path. Raises :class:`InvalidInput`."""
    built_ins = built_in()
    if name_or_path in built_ins:
        return parse(built_ins[name_or_path], name_or_path)
    try:
        with Path(name_or_path).open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as exc:
        raise InvalidInput(
            f"cannot read the scenario {name_or_path}: {exc.strerror}",
            param="scenario",
            hint=f"give the path of a TOML file, or one of {', '.join(built_ins)}",
        ) from None
    if len(data) > MAX_BYTES:
        raise InvalidInput(
            f"{name_or_path} is larger than {MAX_BYTES // 1024} KiB", param="scenario", hint="merge or remove entries"
        )
    with errors_at(param="scenario"):
        text = decode_text(data, name_or_path)
    return parse(text, name_or_path)


def parse(text: str, name: str = "scenario") -> Scenario:
    """Parse a scenario. Raises :class:`InvalidInput` with the invalid key as ``param`` and the fix as ``hint``."""
    with errors_at(param="scenario"):
        values = parse_toml(text, name, example='over = "5m"')
    with errors_at(name):
        root = TomlTable(values, "", [key for key in _field_names(Scenario) if key not in ("name", "source")])
        workers = _parse_workers(root.table("workers", _field_names(Workers)))
        return Scenario(
            name=name,
            description=root.text("description", 1000),
            seed=root.integer("seed", 1, 0, MAX_SEED),
            arrivals=_parse_arrivals(root),
            workers=workers,
            limits=_parse_limits(root),
            breaker=_parse_breaker(root),
            destination=_parse_destination(root.table("destination", _field_names(DestinationModel))),
            failures=_parse_failures(root.table("failures", _field_names(FailureModel))),
            outages=_parse_outages(root),
            terminations=_parse_terminations(root, workers),
            policies=_parse_policies(root),
            source=text,
        )


def _field_names(model: Any) -> list[str]:
    return [field.name for field in fields(model)]


def _parse_arrivals(root: TomlTable) -> tuple[Arrivals, ...]:
    groups = []
    for table in root.tables("arrivals", _field_names(Arrivals), MAX_ENTRIES):
        table.require("count", "1000")
        count = table.integer("count", 1000, 1, MAX_DELIVERIES)
        groups.append(Arrivals(count, table.duration("at", 0), table.duration("over", 0)))
    if not groups:
        root.fail("arrivals", "is missing", 'add [[arrivals]] with, for example, count = 1000 and over = "10m"')
    if sum(group.count for group in groups) > MAX_DELIVERIES:
        root.fail("arrivals", f"has more than {MAX_DELIVERIES:,} deliveries", "simulate a shorter period")
    return tuple(groups)


def _parse_workers(table: TomlTable) -> Workers:
    return Workers(
        count=table.integer("count", 1, 1, MAX_WORKERS),
        slots=table.integer("slots", 100, 1, 10_000),
        lease=table.duration("lease", 30 * SECOND, SECOND // 5, HOUR),
        retry_share=table.share("retry_share", 0.25),
        startup=table.duration("startup", 10 * SECOND, 0, HOUR),
        linger=table.duration("linger", 30 * SECOND, 0, DAY),
    )


def _parse_limits(root: TomlTable) -> Limit:
    table = root.table("limits", ("rate", "burst", "concurrency"))
    return table.build(
        Limit,
        rate=table.rate("rate"),
        burst=table.integer("burst", None, 1, MAX_TOKENS),
        concurrency=table.integer("concurrency", None, 1, MAX_CONCURRENCY),
    )


def _parse_breaker(root: TomlTable) -> BreakerRules:
    table = root.table("breaker", ("enabled", "share", "volume", "window", "open_for", "open_at_most"))
    default = BreakerRules()
    return table.build(
        BreakerRules,
        enabled=table.boolean("enabled", default=True),
        share=table.share("share", default.share),
        volume=table.integer("volume", default.volume, 1, 1_000_000),
        window_us=table.duration("window", default.window_us),
        open_us=table.duration("open_for", default.open_us),
        open_most_us=table.duration("open_at_most", default.open_most_us, 1, DAY),
    )


def _parse_destination(table: TomlTable) -> DestinationModel:
    latency = table.duration("latency", SECOND // 10, 1, DAY)
    return DestinationModel(
        latency=latency,
        latency_p99=table.duration("latency_p99", latency, latency, DAY),
        timeout=table.duration("timeout", 30 * SECOND, 1),
        quota=table.rate("quota"),
        retry_after=table.duration("retry_after", 0),
    )


def _parse_failures(table: TomlTable) -> FailureModel:
    per_attempt = {key: table.share(key) for key in ("transient", "throttled", "lost_ack", "slow_ack")}
    if _exceeds_one(*per_attempt.values()):
        largest = max(per_attempt, key=lambda key: per_attempt[key])
        table.fail(largest, "is too high", f"{', '.join(per_attempt)} must add up to at most 1")
    recovery = []
    for entry in table.tables("recovery", _field_names(RecoveryModel), MAX_ENTRIES):
        entry.require("share", "0.05")
        if "attempts" not in entry:
            entry.require("after", '"5m"')
        attempts = entry.integer("attempts", 0, 0, MAX_ATTEMPTS)
        recovery.append(RecoveryModel(entry.share("share"), attempts, entry.duration("after", 0)))
    invalid = table.share("invalid")
    if _exceeds_one(invalid, *(group.share for group in recovery)):
        table.fail("recovery", "covers too many deliveries", "its shares and failures.invalid must add up to at most 1")
    slow_ack_latency = table.duration("slow_ack_latency", 10 * SECOND, 1, DAY)
    return FailureModel(invalid=invalid, slow_ack_latency=slow_ack_latency, recovery=tuple(recovery), **per_attempt)


def _exceeds_one(*shares: float) -> bool:
    return math.fsum(shares) > 1 + 1e-9


def _parse_outages(root: TomlTable) -> tuple[Outage, ...]:
    outages: list[Outage] = []
    for table in sorted(
        root.tables("outages", _field_names(Outage), MAX_ENTRIES), key=lambda entry: entry.duration("at", 0)
    ):
        table.require("duration", '"10m"')
        at = table.duration("at", 0)
        if outages and at < outages[-1].at + outages[-1].duration:
            table.fail("at", "is during another outage", "start this outage later, or merge the two")
        response = table.choice("response", "error", ("error", "timeout", "throttled"))
        outages.append(Outage(at, table.duration("duration", 0, 1), table.share("share", 1.0), response))
    return tuple(outages)


def _parse_terminations(root: TomlTable, workers: Workers) -> tuple[Termination, ...]:
    terminations = []
    for table in root.tables("terminations", _field_names(Termination), MAX_ENTRIES):
        table.require("at", '"5m"')
        terminations.append(Termination(table.duration("at", 0), table.integer("workers", 1, 1, workers.count)))
    return tuple(terminations)


def _parse_policies(root: TomlTable) -> dict[str, ResolvedPolicy]:
    policies_table = root.table("policies", None)
    if len(policies_table.values) > MAX_POLICIES:
        root.fail("policies", f"has more than {MAX_POLICIES} entries", "move some policies to a copy of the scenario")
    for name, value in policies_table.values.items():
        if not isinstance(value, dict):
            policies_table.fail(name, "is not in a named policy", "put it below a heading such as [policies.patient]")
        if not _POLICY_NAME.fullmatch(name):
            policies_table.fail(
                name, "is not a valid name", "use up to 24 ASCII letters, digits and hyphens, such as retry-5"
            )
    return {
        name: _parse_policy(policies_table.table(name, ["preset", *_field_names(ResolvedPolicy)]))
        for name in policies_table.values
    } or dict(PRESETS)


def _parse_policy(table: TomlTable) -> ResolvedPolicy:
    preset = PRESETS[table.choice("preset", "jobs", list(PRESETS))]
    durations = {key: f"{table.duration(key, getattr(preset, key))}us" for key in DURATION_FIELDS}
    policy: ResolvedPolicy = table.build(
        replace,
        preset,
        max_attempts=table.integer("max_attempts", preset.max_attempts, 1, MAX_ATTEMPTS),
        factor=table.values.get("factor", preset.factor),
        jitter=table.choice("jitter", preset.jitter, list(Jitter)),
        on_unknown=table.choice("on_unknown", preset.on_unknown, list(OnUnknown)),
        count_throttled=table.values.get("count_throttled", preset.count_throttled),
        **durations,
    )
    return policy
