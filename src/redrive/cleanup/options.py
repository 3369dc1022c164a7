"""Parse and validate cleanup policies given in code or in a configuration file.

::

    [cleanup.notes]
    table = "viewing_note"
    tenant = "tenant_id"
    age = "created_at"
    keep = "180d"
    holds = { table = "legal_hold", object = "note_id", tenant = "tenant_id", released = "released_at" }
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import timedelta
from typing import Any, Final

from redrive.cleanup.policy import (
    BATCH,
    PERIOD_UNITS,
    SHORTEST,
    UNITS,
    AfterDelete,
    Child,
    Columns,
    Health,
    Holds,
    RetentionPolicy,
    RowHold,
    Tenants,
    Via,
)
from redrive.domain.gates import Rate
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.values import check_slug, duration_us
from redrive.errors import InvalidInput

_LONGEST_MS: Final = 600_000
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,62}")
_CALENDAR: Final = re.compile(r"([0-9]{1,3}) ?(y|mo)")
_PERCENT: Final = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,6})?) ?%")
_REQUIRED: Final = {
    "table": 'for example, table = "note"',
    "tenant": "name the tenant column, or set tenant = false if the table has none",
    "age": 'for example, age = "created_at" or expires = "expires_at"',
    "keep": 'for example, keep = "180d"',
    "holds": "set holds = false if no row is ever under a legal hold",
}
_Reader = Callable[[Any, str], Any]
_OF_HEALTH: Final = ("replica_lag", "wal_backlog", "vacuum", "query")


def parse_policies(table: Mapping[str, Any]) -> dict[str, RetentionPolicy]:
    """Parse the ``cleanup`` table. Raises :class:`InvalidInput` that names the faulty option."""
    found = {}
    for name, values in table.items():
        where = f"cleanup.{name}"
        if isinstance(values, RetentionPolicy):
            found[name] = values
            continue
        _check_options(values, _READERS, where)
        try:
            found[name] = build(name, **values)
        except InvalidInput as exc:
            raise InvalidInput(f"{where}: {exc.message}", param="cleanup", hint=exc.hint) from None
    return found


def build(name: str, **options: Any) -> RetentionPolicy:
    """Build one policy from its options. Raises :class:`InvalidInput`."""
    check_slug(name, "name", max_length=100)
    if ":" in name:
        raise InvalidInput(
            f"the policy name {name} must not contain a colon",
            param="name",
            hint="a sweep is named after its policy and its time, as in notes:2026-08-21T02:00Z",
        )
    if name == OWN_RETENTION:
        raise InvalidInput(f"{name} is reserved for the ledger's own retention", param="name")
    read = _read(options, _READERS)
    if "expires" in read:
        if "age" in read:
            raise InvalidInput("age and expires cannot be combined", param="expires", hint="remove one of them")
        read = {"keep": 0, **read, "age": read["expires"], "expires": True}
    for option, hint in _REQUIRED.items():
        if option not in read:
            raise InvalidInput(f"{option} is missing", param=option, hint=hint)
    sources = read.pop("holds")
    first = next((one for one in sources if isinstance(one, Holds)), None)
    extra = tuple(one for one in sources if one is not first)
    durations = {f"{option}_us": read.pop(option, None) for option in ("keep", "archive", "max_age")}
    policy = RetentionPolicy(name, holds=first, extra_holds=extra, **durations, **read)
    _check_combination(policy)
    return policy


def _check_combination(policy: RetentionPolicy) -> None:
    if policy.keep_us < SHORTEST and not policy.expires:
        raise InvalidInput("keep must be at least one hour", param="keep", hint='for example, "180d", "84mo" or "7y"')
    for action in ("function", "soft_delete"):
        for other in ("anonymise", "children", "soft_delete"):
            if action != other and getattr(policy, action) and getattr(policy, other):
                raise InvalidInput(f"{action} cannot be combined with {other}", param=action, hint="remove one of them")
    for option, value in (("archive", policy.archive_us), ("after_delete", policy.after_delete or None)):
        for action in ("function", "anonymise", "soft_delete"):
            if value is not None and getattr(policy, action):
                hint = f"{option} applies only to rows that redrive deletes; remove one of the two options"
                raise InvalidInput(f"{option} cannot be combined with {action}", param=option, hint=hint)
    if policy.archive_us is not None and policy.archive_us < SHORTEST:
        raise InvalidInput("archive must be at least one hour", param="archive", hint='for example, archive = "30d"')
    if policy.tenant is None:
        sources = (*policy.all_holds, *_child_holds(policy.children))
        if policy.tenants is not None or any(isinstance(one, Holds) and one.tenant for one in sources):
            raise InvalidInput(
                "tenant = false cannot be combined with tenants or holds.tenant",
                param="tenant",
                hint='remove that option, or use a foreign key: tenant = { via = "project_id", column = "org_id" }',
            )


def _child_holds(children: Iterable[Child]) -> Iterator[Holds | RowHold]:
    for child in children:
        yield from child.holds
        yield from _child_holds(child.children)


def _read(raw: Mapping[str, Any], readers: Mapping[str, _Reader], parent: str | None = None) -> dict[str, Any]:
    """Parse each option of a table with its reader."""
    _check_options(raw, readers, parent or "cleanup")
    return {name: readers[name](value, f"{parent}.{name}" if parent else name) for name, value in raw.items()}


def _holds(raw: object, option: str) -> tuple[Holds | RowHold, ...]:
    if raw is False:
        return ()
    return tuple(_hold(one, option) for one in (raw if isinstance(raw, list | tuple) and raw else [raw]))


def _hold(raw: object, option: str) -> Holds | RowHold:
    if isinstance(raw, Mapping) and "table" in raw:
        readers: dict[str, _Reader] = dict.fromkeys(("table", "tenant", "released", "active"), _identifier)
        holds = Holds(**_read(raw, readers | {"object": _columns, "names": _columns, "where": _condition}, option))
        if holds.object or (holds.tenant and not holds.names):
            return holds
    elif isinstance(raw, Mapping) and {"column", "where"} & set(raw):
        return RowHold(**_read(raw, {"column": _identifier, "where": _condition}, option))
    raise InvalidInput(
        f"{option} must name a column, or a table with its object or tenant, or be false",
        param="holds",
        hint='for example, { column = "legal_hold" } or { table = "legal_hold", object = "note_id" }',
    )


def _children(raw: object, option: str) -> tuple[Child, ...]:
    if not isinstance(raw, list | tuple) or not all(_has(one, "table", "column") for one in raw):
        hint = 'for example, children = [{ table = "note_line", column = "note_id" }]'
        raise InvalidInput(f"{option} must be a list of tables and columns", param="children", hint=hint)
    readers: dict[str, _Reader] = {"table": _identifier, "column": _columns, "where": _condition}
    readers |= {"holds": _holds, "children": _children}
    return tuple(Child(**_read(one, readers, option)) for one in raw)


def _has(raw: object, *options: str) -> bool:
    return isinstance(raw, Mapping) and set(options) <= set(raw)


def _tenant(raw: Any, option: str) -> str | Via | None:
    if not isinstance(raw, Mapping):
        return None if raw is False else _identifier(raw, option)
    if not _has(raw, "via", "column"):
        hint = 'for example, tenant = { via = "project_id", column = "org_id" }'
        raise InvalidInput("a tenant in another table needs via and column", param=option, hint=hint)
    return Via(**_read(raw, {"via": _identifiers, "column": _identifier}, option))


def _identifiers(raw: object, option: str) -> tuple[str, ...]:
    return tuple(_identifier(one, option) for one in (raw if isinstance(raw, list | tuple) and raw else [raw]))


def _columns(raw: object, option: str) -> Columns:
    names = _identifiers(raw, option)
    if len(set(names)) < len(names):
        raise InvalidInput(f"{option} lists a column twice", param=option)
    return names[0] if len(names) == 1 else names


def _condition(raw: object, option: str) -> str:
    if not isinstance(raw, str) or not raw.strip() or "\0" in raw:
        raise InvalidInput(f"{option} must be an SQL condition", param=option, hint="for example, status = 'closed'")
    return raw.strip()


def _age(raw: object, option: str) -> str:
    """Validate a column name, or an SQL expression, which is recognised by its parentheses."""
    if isinstance(raw, str) and (_NAME.fullmatch(raw) or ("(" in raw and "\0" not in raw)):
        return raw.strip()
    hint = 'for example, "created_at", "coalesce(started_at, created_at)" or "(created_at + lifetime)"'
    raise InvalidInput(f"{option} is not a valid name or an SQL expression with parentheses", param=option, hint=hint)


def _share(raw: object, option: str) -> float:
    if isinstance(raw, str) and (percent := _PERCENT.fullmatch(raw)):
        raw = float(percent[1]) / 100
    if isinstance(raw, bool) or not isinstance(raw, int | float) or not 0 < raw <= 1:
        raise InvalidInput(f"{option} must be above 0 and at most 1", param=option, hint='for example, 0.2 or "20%"')
    return float(raw)


def _anonymise(raw: object, option: str) -> tuple[tuple[str, str | int | None], ...]:
    """Parse a list of columns to set to NULL, or a table of columns and their new values."""
    if isinstance(raw, list | tuple) and all(isinstance(column, str) for column in raw):
        raw = dict.fromkeys(raw)
    if not isinstance(raw, Mapping) or not all(value is None or isinstance(value, str | int) for value in raw.values()):
        hint = 'for example, anonymise = ["name", "mail"], or anonymise = { name = "deleted" }'
        raise InvalidInput(
            "anonymise must be a list of columns, or a table with their values", param="anonymise", hint=hint
        )
    return tuple((_identifier(column, "anonymise"), value) for column, value in raw.items())


def _function(raw: object, option: str) -> object:
    if not callable(raw):
        raise InvalidInput(f"{option} must be a Python function: define the policy in code", param=option)
    return raw


def _tenants(raw: Any, option: str) -> Tenants:
    if not _has(raw, "table", "column"):
        hint = 'for example, tenants = { table = "agency", column = "id" }'
        raise InvalidInput("tenants must name a table and a column", param=option, hint=hint)
    if ("keep" in raw) != ("unit" in raw):
        hint = 'for example, keep = "retention_days", unit = "d"'
        raise InvalidInput("tenants.keep and tenants.unit must be given together", param=option, hint=hint)
    readers: dict[str, _Reader] = dict.fromkeys(("table", "column", "keep"), _identifier)
    return Tenants(**_read(raw, readers | {"unit": _one_of(PERIOD_UNITS)}, option))


def _after_delete(raw: Any, option: str) -> tuple[AfterDelete, ...]:
    jobs = raw if isinstance(raw, list | tuple) else [raw]
    hint = 'for example, after_delete = { handler = "remove-files", columns = ["path"] }'
    if not all(_has(job, "handler") for job in jobs):
        raise InvalidInput("after_delete must name a handler", param=option, hint=hint)
    if any(_has(job, "table") and not _has(job, "columns") for job in jobs):
        raise InvalidInput("after_delete needs columns if it names a table", param=option, hint=hint)
    readers: dict[str, _Reader] = {"handler": check_slug, "columns": _identifiers, "table": _identifier}
    return tuple(AfterDelete(**_read(job, readers, option)) for job in jobs)


def _rate(raw: object, option: str) -> Rate:
    if not isinstance(raw, str | Rate):
        raise InvalidInput("rate must be text with a unit", param=option, hint='for example, rate = "500/s"')
    return Rate.parse(raw) if isinstance(raw, str) else raw


def _health(raw: object, option: str) -> Health:
    _check_options(raw, _OF_HEALTH, "health")
    given = dict(raw) if isinstance(raw, Mapping) else {}
    lag, backlog, query = given.get("replica_lag"), given.get("wal_backlog"), given.get("query")
    if query is not None and not isinstance(query, str):
        raise InvalidInput("health.query must be text", param="health")
    return Health(
        None if lag is None else duration_us(lag, "health.replica_lag"),
        None if backlog is None else _count(2**62)(backlog, "health.wal_backlog"),
        _switch(given.get("vacuum", False), "health.vacuum"),
        query,
    )


def _keep(raw: timedelta | float | str, option: str) -> int:
    """Parse a retention period into microseconds. Twelve months count as one year."""
    calendar = _CALENDAR.fullmatch(raw) if isinstance(raw, str) else None
    if calendar is None:
        return duration_us(raw, option)
    years, months = divmod(int(calendar[1]), 12 if calendar[2] == "mo" else 1)
    return years * PERIOD_UNITS["y"] + months * PERIOD_UNITS["mo"]


def _timeout(raw: timedelta | float | str, option: str) -> int:
    """Parse a timeout into milliseconds."""
    found = duration_us(raw, option) // 1000
    if not 1 <= found <= _LONGEST_MS:
        raise InvalidInput(
            f"{option} must be from 1 ms to 10 minutes", param=option, hint=f'for example, {option} = "500ms"'
        )
    return found


def _qualified(max_parts: int) -> _Reader:
    """Return a reader for one name or a list of names, each with up to ``max_parts`` parts separated by dots."""

    def read(raw: object, option: str) -> tuple[str, ...]:
        names = raw if isinstance(raw, list | tuple) else [raw]
        return tuple(_identifier(name, option, max_parts) for name in names)

    return read


def _identifier(value: object, option: str, max_parts: int = 1) -> str:
    """Validate a column name, or a table name with an optional schema."""
    parts = value.split(".") if isinstance(value, str) else []
    most = 2 if option.endswith("table") else max_parts
    if not 1 <= len(parts) <= most or not all(map(_NAME.fullmatch, parts)):
        raise InvalidInput(
            f"{option} is not a valid name",
            param=option,
            hint="use up to 63 ASCII letters, digits and underscores, not starting with a digit",
        )
    return str(value)


def _one_of(choices: Mapping[str, int]) -> _Reader:
    def read(raw: object, option: str) -> str:
        if not isinstance(raw, str) or raw not in choices:
            raise InvalidInput(f"{option} must be one of: {', '.join(choices)}", param=option)
        return raw

    return read


def _database(raw: object, option: str) -> str:
    if not isinstance(raw, str):
        raise InvalidInput("database must be text", param="database", hint="use a URL or env:NAME")
    return raw


def _switch(raw: object, option: str) -> bool:
    if not isinstance(raw, bool):
        raise InvalidInput(f"{option} must be true or false", param=option)
    return raw


def _count(most: int) -> Callable[[object, str], int]:
    def read(raw: object, option: str) -> int:
        if isinstance(raw, bool) or not isinstance(raw, int) or not 1 <= raw <= most:
            raise InvalidInput(f"{option} must be a whole number from 1 to {most:,}", param=option)
        return raw

    return read


_READERS: Final[Mapping[str, _Reader]] = {
    "table": _identifier,
    "tenant": _tenant,
    "age": _age,
    "keep": _keep,
    "holds": _holds,
    "key": _columns,
    "unit": _one_of(UNITS),
    "expires": _age,
    "where": _condition,
    "soft_delete": _identifier,
    "max_share": _share,
    "children": _children,
    "anonymise": _anonymise,
    "function": _function,
    "database": _database,
    "enabled": _switch,
    "batch": _count(BATCH),
    "partition": _count(10_000_000),
    "divide": _function,
    "tenants": _tenants,
    "health": _health,
    "lock_timeout": _timeout,
    "statement_timeout": _timeout,
    "archive": _keep,
    "after_delete": _after_delete,
    "max_attempts": _count(1000),
    "max_age": duration_us,
    "rate": _rate,
    "not_owned_by": _qualified(3),
    "delete_unexpired": _qualified(2),
    "allow_scans": _switch,
}


def _check_options(values: object, known: Iterable[str], where: str) -> None:
    known = tuple(known)
    if not isinstance(values, Mapping):
        raise InvalidInput(
            f"{where} must be a table", param="cleanup", hint=f"its options include {', '.join(known[:5])}"
        )
    for option in values:
        if option not in known:
            near = difflib.get_close_matches(str(option), known, 1)
            hint = f"did you mean {near[0]}?" if near else f"valid options: {', '.join(known)}"
            raise InvalidInput(f"{where}.{option} is not known", param="cleanup", hint=hint)
