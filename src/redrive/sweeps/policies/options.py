"""Parse and validate cleanup policies given in code or in a configuration file."""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final

from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.limits import Rate
from redrive.domain.options import (
    Option,
    Reader,
    boolean,
    errors_at,
    integer_in,
    one_of,
    optional,
    options_of,
    read_table,
    string,
)
from redrive.domain.policy import JOBS
from redrive.domain.quantities import check_period, parse_duration, size_in
from redrive.domain.units import DAY, YEAR
from redrive.domain.values import check_slug, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.times import time_zone
from redrive.sweeps.policies.policy import (
    DEFAULT_BATCH_SIZE,
    MIN_RETENTION,
    PERIOD_UNITS,
    UNITS,
    AfterDelete,
    Child,
    Columns,
    DeclaredReference,
    Health,
    Holds,
    RetentionPolicy,
    RowHold,
    Tenants,
    Via,
)

_MAX_TIMEOUT_MS: Final = 600_000
_NAME_PATTERN: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,62}")
_REFERENCE_PATTERN: Final = re.compile(
    r"\s*(?P<table>[\w.]+)(?:\.(?P<column>\w+)|\s*\((?P<columns>[^()]+)\))\s*->"
    r"\s*(?P<to>[\w.]+)\s*(?:\((?P<referred>[^()]+)\)\s*)?"
)
_MAX_KEEP_YEARS: Final = 999
_PERCENT_PATTERN: Final = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,6})?) ?%")
_REQUIRED_OPTIONS: Final = {
    "table": 'for example, table = "note"',
    "tenant": "name the tenant column, or set tenant = false if the table has none",
    "age": 'for example, age = "created_at" or expires = "expires_at"',
    "keep": 'for example, keep = "180d"',
    "holds": 'name the source, as in holds = { column = "legal_hold" }, or set holds = false if the table needs none',
}


def parse_policies(table: Mapping[str, Any]) -> dict[str, RetentionPolicy]:
    """Parse the ``cleanup`` table. Raises :class:`InvalidInput` that names the faulty option."""
    policies = {}
    for name, values in table.items():
        path = f"cleanup.{name}"
        if isinstance(values, RetentionPolicy):
            policies[name] = values
            continue
        with errors_at(path, param="cleanup"):
            policies[name] = _read_policy(name, values)
    return policies


def build(name: str, **options: Any) -> RetentionPolicy:
    """Build one policy from its options. Raises :class:`InvalidInput`."""
    return _read_policy(name, options)


def _read_policy(name: str, table: object) -> RetentionPolicy:
    options = _read_options(table, OPTIONS)
    check_slug(name, "name", max_length=100)
    if ":" in name:
        raise InvalidInput(
            f"the policy name {name} must not contain a colon",
            param="name",
            hint="a sweep is named after its policy and its time, as in notes:2026-08-21T02:00Z",
        )
    if name == OWN_RETENTION:
        raise InvalidInput(f"{name} is reserved for the ledger's own retention", param="name")
    if "expires" in options:
        if "age" in options:
            raise InvalidInput("age and expires cannot be combined", param="expires", hint="remove one of them")
        options = {"keep": 0, **options, "age": options["expires"], "expires": True}
    for option, hint in _REQUIRED_OPTIONS.items():
        if option not in options:
            raise InvalidInput(f"{option} is missing", param=option, hint=hint)
    options |= options.pop("children", {})
    sources = options.pop("holds")
    first_hold_table = next((source for source in sources if isinstance(source, Holds)), None)
    other_holds = tuple(source for source in sources if source is not first_hold_table)
    durations = {f"{option}_us": options.pop(option, None) for option in ("keep", "archive", "history", "max_age")}
    policy = RetentionPolicy(name, holds=first_hold_table, extra_holds=other_holds, **durations, **options)
    _check_combination(policy)
    return policy


def _check_combination(policy: RetentionPolicy) -> None:
    if policy.keep_us < MIN_RETENTION and not policy.expires:
        raise InvalidInput("keep must be at least one hour", param="keep", hint='for example, "180d", "84mo" or "7y"')
    for action in ("function", "soft_delete"):
        for other_action in ("anonymise", "children", "soft_delete"):
            if action != other_action and getattr(policy, action) and getattr(policy, other_action):
                raise InvalidInput(
                    f"{action} cannot be combined with {other_action}", param=action, hint="remove one of them"
                )
    for option, value in (
        ("archive", policy.archive_us),
        ("after_delete", policy.after_delete or None),
        ("set_null", policy.set_null or None),
    ):
        for action in ("function", "anonymise", "soft_delete"):
            if value is not None and getattr(policy, action):
                hint = f"{option} applies only to rows that redrive deletes; remove one of the two options"
                raise InvalidInput(f"{option} cannot be combined with {action}", param=option, hint=hint)
    if policy.archive_us is not None and policy.archive_us < MIN_RETENTION:
        raise InvalidInput("archive must be at least one hour", param="archive", hint='for example, archive = "30d"')
    if policy.history_us is not None and policy.history_us < DAY:
        raise InvalidInput("history must be at least one day", param="history", hint='for example, history = "1y"')
    if policy.sweeps_without_tenant and policy.divide is not None:
        hint = 'remove divide, or set without_tenant = "ignore"'
        raise InvalidInput('without_tenant = "sweep" cannot be combined with divide', param="without_tenant", hint=hint)
    if policy.tenant is None and policy.without_tenant is not None:
        hint = "remove without_tenant: the policy already covers every row"
        raise InvalidInput("tenant = false cannot be combined with without_tenant", param="without_tenant", hint=hint)
    if policy.tenant is None:
        sources = (*policy.all_holds, *_child_holds(policy.children))
        if policy.tenants is not None or any(isinstance(source, Holds) and source.tenant for source in sources):
            raise InvalidInput(
                "tenant = false cannot be combined with tenants or holds.tenant",
                param="tenant",
                hint='name the tenant column, or a foreign key: tenant = { via = "project_id", column = "org_id" }',
            )


def _child_holds(children: Iterable[Child]) -> Iterator[Holds | RowHold]:
    for child in children:
        yield from child.holds
        yield from _child_holds(child.children)


def _read_options(table: object, readers: Mapping[str, Reader], path: str = "") -> dict[str, Any]:
    return read_table(table, readers, path, param="cleanup")


def _read_holds(raw: object, option: str) -> tuple[Holds | RowHold, ...]:
    if raw is False:
        return ()
    return tuple(_read_hold(entry, option) for entry in (raw if isinstance(raw, list | tuple) and raw else [raw]))


def _read_hold(raw: object, option: str) -> Holds | RowHold:
    if isinstance(raw, Mapping) and "table" in raw:
        readers: dict[str, Reader] = dict.fromkeys(("table", "tenant", "released", "active"), _read_identifier)
        holds = Holds(
            **_read_options(
                raw, readers | {"object": _read_columns, "names": _read_columns, "where": _read_condition}, option
            )
        )
        if holds.object or (holds.tenant and not holds.names):
            return holds
    elif isinstance(raw, Mapping) and {"column", "where"} & set(raw):
        return RowHold(**_read_options(raw, {"column": _read_identifier, "where": _read_condition}, option))
    raise InvalidInput(
        f"{option} must name a column, or a table with its object or tenant, or be false",
        param="holds",
        hint='for example, { column = "legal_hold" } or { table = "legal_hold", object = "note_id" }',
    )


def _read_children(raw: object, option: str) -> dict[str, tuple[Child, ...]]:
    """Parse a list of children, and divide it by action into its parent's ``children`` and ``set_null``."""
    if not isinstance(raw, list | tuple) or not all(_has_options(entry, "table", "column") for entry in raw):
        hint = 'for example, children = [{ table = "note_line", column = "note_id" }]'
        raise InvalidInput(f"{option} must be a list of tables and columns", param="children", hint=hint)
    readers: dict[str, Reader] = {"table": _read_identifier, "column": _read_columns, "where": _read_condition}
    readers |= {"holds": _read_holds, "children": _read_children, "action": one_of(("delete", "set_null"))}
    by_action: dict[str, list[Child]] = {"delete": [], "set_null": []}
    for entry in raw:
        options = _read_options(entry, readers, option)
        action = options.pop("action", "delete")
        options |= options.pop("children", {})
        child = Child(**options)
        if action == "set_null" and (child.holds or child.children or child.set_null):
            message = f'the child {child.table} has action = "set_null", so it cannot have holds or children'
            hint = f"declare its holds in a policy for {child.table}, which may have enabled = false"
            raise InvalidInput(message, param="children", hint=hint if child.holds else "remove its children")
        by_action[action].append(child)
    return {"children": tuple(by_action["delete"]), "set_null": tuple(by_action["set_null"])}


def _read_references(raw: object, option: str) -> tuple[DeclaredReference, ...]:
    lines = raw if isinstance(raw, list | tuple) else [raw]
    return tuple(dict.fromkeys(_read_reference(line, option) for line in lines))


def _read_reference(line: object, option: str) -> DeclaredReference:
    """Parse ``table.column -> table``. Either side may list its columns in parentheses."""
    if isinstance(line, str) and (match := _REFERENCE_PATTERN.fullmatch(line)):
        columns, referred = (
            tuple(name.strip() for name in names.split(",")) if names else ()
            for names in (match["column"] or match["columns"], match["referred"])
        )
        with suppress(InvalidInput):
            for names in filter(None, (columns, referred)):
                _read_columns(names, option)
            table, to = _read_identifier(match["table"], option, 2), _read_identifier(match["to"], option, 3)
            return DeclaredReference(table, columns, to, referred)
    hint = 'write "orders.user_id -> users", "orders.email -> users.email" or "lines(shop, no) -> orders(shop, no)"'
    raise InvalidInput(f"{option} has an invalid entry: {line!r}", param=option, hint=hint)


def _has_options(raw: object, *options: str) -> bool:
    return isinstance(raw, Mapping) and set(options) <= set(raw)


def _read_tenant(raw: Any, option: str) -> str | Via | None:
    if not isinstance(raw, Mapping):
        return None if raw is False else _read_identifier(raw, option)
    if not _has_options(raw, "via", "column"):
        hint = 'for example, tenant = { via = "project_id", column = "org_id" }'
        raise InvalidInput("a tenant in another table needs via and column", param=option, hint=hint)
    return Via(**_read_options(raw, {"via": _read_identifiers, "column": _read_identifier}, option))


def _read_identifiers(raw: object, option: str) -> tuple[str, ...]:
    return tuple(_read_identifier(name, option) for name in (raw if isinstance(raw, list | tuple) and raw else [raw]))


def _read_columns(raw: object, option: str) -> Columns:
    names = _read_identifiers(raw, option)
    if len(set(names)) < len(names):
        raise InvalidInput(f"{option} lists a column twice", param=option)
    return names[0] if len(names) == 1 else names


def _read_condition(raw: object, option: str) -> str:
    if not isinstance(raw, str) or not raw.strip() or "\0" in raw:
        raise InvalidInput(f"{option} must be an SQL condition", param=option, hint="for example, status = 'closed'")
    return raw.strip()


def _read_age(raw: object, option: str) -> str:
    """Validate a column name, or an SQL expression, which is recognised by its parentheses."""
    if isinstance(raw, str) and (_NAME_PATTERN.fullmatch(raw) or ("(" in raw and "\0" not in raw)):
        return raw.strip()
    hint = 'for example, "created_at", "coalesce(started_at, created_at)" or "(created_at + lifetime)"'
    raise InvalidInput(f"{option} is not a valid name or an SQL expression with parentheses", param=option, hint=hint)


def _read_timezone(raw: object, option: str) -> str:
    if not isinstance(raw, str) or raw == "localtime":  # a valid name, but for another zone on each host
        raise InvalidInput(f"{option} must name a time zone", param=option, hint='for example, "Europe/Berlin"')
    time_zone(raw)
    return raw


def _read_share(raw: object, option: str) -> float:
    if isinstance(raw, str) and (percent := _PERCENT_PATTERN.fullmatch(raw)):
        raw = float(percent[1]) / 100
    if isinstance(raw, bool) or not isinstance(raw, int | float) or not 0 < raw <= 1:
        raise InvalidInput(f"{option} must be above 0 and at most 1", param=option, hint='for example, 0.2 or "20%"')
    return float(raw)


def _read_anonymise(raw: object, option: str) -> tuple[tuple[str, str | int | None], ...]:
    """Parse a list of columns to set to NULL, or a table of columns and their new values."""
    if isinstance(raw, list | tuple) and all(isinstance(column, str) for column in raw):
        raw = dict.fromkeys(raw)
    if not isinstance(raw, Mapping) or not all(value is None or isinstance(value, str | int) for value in raw.values()):
        hint = 'for example, anonymise = ["name", "mail"], or anonymise = { name = "deleted" }'
        raise InvalidInput(
            "anonymise must be a list of columns, or a table with their values", param="anonymise", hint=hint
        )
    return tuple((_read_identifier(column, "anonymise"), value) for column, value in raw.items())


def _read_function(raw: object, option: str) -> object:
    if not callable(raw):
        raise InvalidInput(f"{option} must be a Python function: define the policy in code", param=option)
    return raw


def _read_tenants(raw: Any, option: str) -> Tenants:
    if not _has_options(raw, "table", "column"):
        hint = 'for example, tenants = { table = "agency", column = "id" }'
        raise InvalidInput("tenants must name a table and a column", param=option, hint=hint)
    if ("keep" in raw) != ("unit" in raw):
        hint = 'for example, keep = "retention_days", unit = "d"'
        raise InvalidInput("tenants.keep and tenants.unit must be given together", param=option, hint=hint)
    if "forever" in raw and "keep" not in raw:
        raise InvalidInput(
            "tenants.forever requires tenants.keep", param=option, hint="name the period's column in keep"
        )
    readers: dict[str, Reader] = dict.fromkeys(("table", "column", "keep"), _read_identifier)
    readers["forever"] = lambda value, name: str(integer_in(-1, 0)(value, name))
    return Tenants(**_read_options(raw, readers | {"unit": one_of(PERIOD_UNITS)}, option))


def _read_after_delete(raw: Any, option: str) -> tuple[AfterDelete, ...]:
    jobs = raw if isinstance(raw, list | tuple) else [raw]
    hint = 'for example, after_delete = { handler = "remove-files", columns = ["path"] }'
    if not all(_has_options(job, "handler") for job in jobs):
        raise InvalidInput("after_delete must name a handler", param=option, hint=hint)
    if any(_has_options(job, "table") and not _has_options(job, "columns") for job in jobs):
        raise InvalidInput("after_delete needs columns if it names a table", param=option, hint=hint)
    readers: dict[str, Reader] = {"handler": check_slug, "columns": _read_identifiers, "table": _read_identifier}
    readers["check_reuse"] = lambda value, name: value if isinstance(value, bool) else _read_identifiers(value, name)
    readers["skip_if_in_use"] = boolean
    readers["renamed_columns"] = _read_renamed_columns
    parsed = tuple(AfterDelete(**_read_options(job, readers, option)) for job in jobs)
    if any(job.skip_if_in_use and not job.check_reuse for job in parsed):
        message = "skip_if_in_use needs the check that check_reuse = false turns off"
        raise InvalidInput(message, param=option, hint="remove one of the two options")
    if any(isinstance(job.check_reuse, tuple) and not set(job.check_reuse) <= set(job.columns) for job in parsed):
        message = "check_reuse names a column that is not among the job's columns"
        raise InvalidInput(message, param=option, hint="use true, false, or some of the names in columns")
    if any(new not in job.columns for job in parsed for _, new in job.renamed_columns):
        message = "renamed_columns has a new name that is not among the job's columns"
        raise InvalidInput(message, param=option, hint="add that name to columns")
    return parsed


def _read_renamed_columns(raw: object, option: str) -> tuple[tuple[str, str], ...]:
    if not isinstance(raw, Mapping):
        hint = 'for example, renamed_columns = { path = "location" }'
        raise InvalidInput("renamed_columns must map former names to present ones", param=option, hint=hint)
    return tuple((_read_identifier(old, option), _read_identifier(new, option)) for old, new in raw.items())


def _read_rate(raw: object, option: str) -> Rate:
    if not isinstance(raw, str | Rate):
        raise InvalidInput("rate must be text with a unit", param=option, hint='for example, rate = "500/s"')
    return Rate.parse(raw) if isinstance(raw, str) else raw


def _read_health(raw: object, option: str) -> Health:
    readers = {"replica_lag": optional(duration_us), "wal_backlog": optional(size_in(1, 2**62))}
    values = _read_options(
        raw, readers | {"vacuum": boolean, "query": errors_at(param=option)(optional(string))}, option
    )
    return Health(
        values.get("replica_lag"), values.get("wal_backlog"), values.get("vacuum", False), values.get("query")
    )


def _read_keep_us(raw: timedelta | float | str, option: str) -> int:
    """Parse a retention period into microseconds. As text, it can be longer than other durations."""
    check_period(raw, option)
    if not isinstance(raw, str):
        return duration_us(raw, option)
    if (period_us := parse_duration(raw, option)) > _MAX_KEEP_YEARS * YEAR:
        raise InvalidInput(f"{option} is longer than {_MAX_KEEP_YEARS} years", param=option)
    return period_us


def _read_timeout_ms(raw: timedelta | float | str, option: str) -> int:
    """Parse a timeout into milliseconds."""
    timeout_ms = duration_us(raw, option) // 1000
    if not 1 <= timeout_ms <= _MAX_TIMEOUT_MS:
        raise InvalidInput(
            f"{option} must be from 1 ms to 10 minutes", param=option, hint=f'for example, {option} = "500ms"'
        )
    return timeout_ms


def _qualified_names_reader(max_parts: int) -> Reader:
    """Return a reader for one name or a list of names, each with up to ``max_parts`` parts separated by dots."""

    def read(raw: object, option: str) -> tuple[str, ...]:
        names = raw if isinstance(raw, list | tuple) else [raw]
        return tuple(_read_identifier(name, option, max_parts) for name in names)

    return read


def _read_triggers(raw: object, option: str) -> tuple[tuple[str, tuple[str, ...]], ...]:
    if not isinstance(raw, Mapping) or not all(isinstance(tables, list | tuple) for tables in raw.values()):
        hint = 'for example, triggers = { remove_files = ["attachment"], write_audit = [] }'
        raise InvalidInput("triggers must give a list of tables for each trigger", param=option, hint=hint)
    return tuple((str(name), _qualified_names_reader(2)(tables, option)) for name, tables in raw.items())


def _read_identifier(value: object, option: str, max_parts: int = 1) -> str:
    """Validate a column name, or a table name with an optional schema."""
    parts = value.split(".") if isinstance(value, str) else []
    part_limit = 2 if option.endswith("table") else max_parts
    if not 1 <= len(parts) <= part_limit or not all(map(_NAME_PATTERN.fullmatch, parts)):
        raise InvalidInput(
            f"{option} is not a valid name",
            param=option,
            hint="use up to 63 ASCII letters, digits and underscores, not starting with a digit",
        )
    return str(value)


def _read_database(raw: object, option: str) -> str:
    if not isinstance(raw, str):
        raise InvalidInput("database must be text", param="database", hint="use a URL or env:NAME")
    return raw


OPTIONS: Final = options_of(
    RetentionPolicy,
    table=Option(_read_identifier, "The table, optionally with its schema.", default_text="required"),
    tenant=Option(
        _read_tenant,
        "The tenant column, [a foreign-key path](../sweeps/running.md#tenants), or ``false``.",
        default_text="required",
    ),
    age=Option(_read_age, "A timestamp column or SQL expression.", default_text="required, or ``expires``"),
    keep=Option(
        _read_keep_us,
        "The retention period, such as ``90d``, ``84mo`` or ``7y``.",
        default_text="required with ``age``",
    ),
    holds=Option(
        _read_holds,
        "One [hold source](../sweeps/holds.md), a list of them, or ``false``.",
        default_text="required",
    ),
    key=Option(_read_columns, "A unique key: one column or a list."),
    unit=Option(one_of(UNITS), "``s``, ``ms`` or ``us``, if timestamps are numbers counted from 1970."),
    timezone=Option(
        _read_timezone,
        'The zone of [times that are stored without one](sweeps.md#time-zones), such as ``"Europe/Berlin"``.',
        default_text="UTC-12, so that no row expires early",
    ),
    expires=Option(
        _read_age,
        "An expiry column or SQL expression, in place of ``age``. ``keep`` is then an optional grace period.",
        default_text="unset",
    ),
    where=Option(_read_condition, "An SQL condition on the table's columns, such as ``status = 'closed'``."),
    soft_delete=Option(_read_identifier, "A time or flag column to set instead of deleting the row."),
    max_share=Option(
        _read_share,
        'Largest share of a table that a sweep may delete without confirmation, such as ``"20%"``.',
        default_text="only a [first sweep](sweeps.md#confirmations) is limited",
    ),
    children=Option(
        _read_children,
        "[Tables](../sweeps/running.md#children-and-foreign-keys) whose referring rows are deleted or set to NULL.",
    ),
    anonymise=Option(_read_anonymise, "Columns to overwrite instead of deleting the row."),
    function=Option(_read_function, "Python only: a [function](sweeps.md#custom-functions) that removes the rows."),
    database=Option(_read_database, "A database URL or ``env:NAME``.", default_text="the ledger's database"),
    enabled=Option(boolean, "``false`` disables the policy, including sweeps in progress."),
    batch=Option(integer_in(1, DEFAULT_BATCH_SIZE), "Maximum rows per transaction."),
    partition=Option(integer_in(1, 10_000_000), "Maximum rows per delivery."),
    divide=Option(_read_function, "Python only: a [function](sweeps.md#custom-functions) that partitions a sweep."),
    tenants=Option(
        _read_tenants,
        "Your [tenants table](../sweeps/running.md#tenants), optionally with a retention period per tenant.",
    ),
    without_tenant=Option(
        one_of(("sweep", "ignore")),
        "``sweep`` or ``ignore`` expired [rows without a tenant](sweeps.md#rows-without-a-tenant).",
        default_text="they stay, and are reported as stuck",
    ),
    health=Option(
        _read_health,
        "[Conditions that pause a sweep](../sweeps/running.md#control-a-running-sweep).",
        default_text="unset",
    ),
    lock_timeout=Option(_read_timeout_ms, "How long a batch waits for a lock on PostgreSQL.", unit="ms"),
    statement_timeout=Option(_read_timeout_ms, "Time limit for each statement of a batch on PostgreSQL.", unit="ms"),
    archive=Option(_read_keep_us, "How long deleted rows [can be restored](../sweeps/archives.md)."),
    history=Option(
        _read_keep_us,
        "How long a finished sweep's [report and receipts](sweeps.md#sweep-history) are kept.",
        default_text="forever",
    ),
    permanent_tenants=Option(
        boolean,
        "``true`` limits the holds and pauses on archived rows to [their own tenant's](holds.md#renamed-tenants).",
    ),
    after_delete=Option(_read_after_delete, "[Jobs to enqueue](../sweeps/archives.md) for each deleted row."),
    max_attempts=Option(
        integer_in(1, 1000),
        "Attempts of each partition before it becomes a dead letter, from 1 to 1,000.",
        default_text=f"{JOBS.max_attempts}, as for jobs",
    ),
    max_age=Option(
        duration_us,
        "Time after which an unfinished partition becomes a dead letter, including time spent waiting.",
        default_text="365 days",
    ),
    rate=Option(
        _read_rate, 'Maximum rows per second across all workers, such as ``"500/s"``.', default_text="unlimited"
    ),
    references=Option(_read_references, 'References that have no foreign key, such as ``"orders.user_id -> users"``.'),
    not_references=Option(
        _qualified_names_reader(3),
        "Columns that only look like references, as ``table.column``, and tables that ``where`` only reads.",
    ),
    not_holds=Option(
        _qualified_names_reader(3),
        "Tables, and columns as ``table.column``, that are [only named like holds](holds.md#undeclared-holds).",
    ),
    triggers=Option(
        _read_triggers, "The tables that [each of your triggers](holds.md#triggers) deletes from.", default_text="none"
    ),
    not_owned_by=Option(_qualified_names_reader(3), "Foreign-key columns through which legal holds are not inherited."),
    delete_unexpired=Option(
        _qualified_names_reader(2), "Child tables whose rows are deleted before their own policies would delete them."
    ),
    allow_scans=Option(boolean, "``true`` lets sweeps run although a large table lacks an index."),
)
