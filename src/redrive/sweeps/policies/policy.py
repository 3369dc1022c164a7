"""Cleanup policies: which rows of a table are deleted, when, and which legal holds protect them.

A policy only names tables and columns. :mod:`redrive.sweeps.catalog.schema` resolves the names against a database.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from functools import lru_cache
from typing import Any, Final

from redrive.domain.limits import Rate
from redrive.domain.payload import canonical_json
from redrive.domain.units import DAY, HOUR, MONTH, SECOND, YEAR

UNITS: Final = {"s": 1_000_000, "ms": 1000, "us": 1}
"""Units of numeric timestamps, in microseconds."""
PERIOD_UNITS: Final = {"s": SECOND, "h": HOUR, "d": DAY, "w": 7 * DAY, "mo": MONTH, "y": YEAR}
"""Units of retention periods. Months and years have their greatest length, so no row is deleted early."""
MIN_RETENTION: Final = HOUR
"""Minimum retention period."""
DEFAULT_BATCH_SIZE: Final = 5000
DEFAULT_PARTITION_SIZE: Final = 50_000
LOCK_MS: Final = 500
"""Default lock timeout, which is below PostgreSQL's default ``deadlock_timeout``."""
STATEMENT_MS: Final = 15_000
REFLECTED: Final = "reflected: "
"""Prefix of the terms in a sweep's subject that depend on the live schema."""

Columns = str | tuple[str, ...]
"""One column, or the columns of a composite key."""
Function = Callable[[Any, Sequence[Any]], object]
"""Removes rows. Receives the batch's SQLAlchemy connection and the rows' keys, which are tuples if composite."""
Divide = Callable[[Any, datetime], Iterable[Mapping[str, Any]]]
"""Yields a sweep's partitions. Receives a SQLAlchemy connection and the cutoff time."""


def as_tuple(columns: Columns | None) -> tuple[str, ...]:
    """Return zero, one or several column names as a tuple."""
    return (columns,) if isinstance(columns, str) else columns or ()


@dataclass(frozen=True, slots=True)
class Holds:
    """A table with one row per legal hold. A swept row is held while any open hold matches it."""

    table: str
    object: Columns | None = None
    """Identifies the held row. A hold without an object covers every row of its tenant."""
    tenant: str | None = None
    """The hold's tenant. A hold without a tenant applies to every tenant."""
    released: str | None = None
    """A time or flag that is set when the hold ends."""
    names: Columns | None = None
    """The columns of the swept table that ``object`` refers to. Defaults to the key."""
    active: str | None = None
    """A flag that is false once the hold has ended."""
    where: str | None = None
    """SQL condition. Holds for which it is false are ignored."""

    def __str__(self) -> str:
        return self.table if self.where is None else f"{self.table} ({self.where})"


@dataclass(frozen=True, slots=True)
class RowHold:
    """A legal hold stored on the row itself. If both fields are given, both must apply."""

    column: str | None = None
    """A flag, or the time until which the row is held."""
    where: str | None = None
    """SQL condition. The row is held unless it is false."""

    def __str__(self) -> str:
        return " and ".join(filter(None, (self.column, self.where)))


@dataclass(frozen=True, slots=True)
class Via:
    """A tenant stored in another table: follow the foreign-key columns in ``via``, then read ``column``."""

    via: tuple[str, ...]
    column: str

    def __str__(self) -> str:
        return ".".join((*self.via, self.column))


@dataclass(frozen=True, slots=True)
class HoldSource:
    """A legal hold definition from one policy, which other policies that remove rows of that table must also respect.

    It is part of those policies' ``version`` and ``subject``.
    """

    table: str
    key: Columns
    tenant: str | Via | None
    age: str
    unit: str | None
    holds: Holds | RowHold
    elsewhere: bool = False
    """Whether that policy has a different ``database`` setting, which may still refer to the same database."""

    @property
    def named(self) -> Columns:
        """The columns of ``table`` that holds refer to."""
        return (self.holds.names if isinstance(self.holds, Holds) else None) or self.key


@dataclass(frozen=True, slots=True)
class Child:
    """A table whose rows are deleted together with the parent row that ``column`` refers to."""

    table: str
    column: Columns
    sources: tuple[HoldSource, ...] = ()
    """Holds that other policies declare on a table of this name."""
    where: str | None = None
    holds: tuple[Holds | RowHold, ...] = ()
    children: tuple[Child, ...] = ()
    set_null: tuple[Child, ...] = ()
    """Tables whose rows stay, and whose ``column`` is set to NULL when this table's row is deleted."""


@dataclass(frozen=True, slots=True)
class DeclaredReference:
    """A reference that the schema lacks. Sweeps and restores treat it as a foreign key without an ON DELETE action."""

    table: str
    columns: tuple[str, ...]
    to: str
    """The referred table. If ``referred`` is empty, the name may end with a column."""
    referred: tuple[str, ...] = ()
    """The referred columns. Defaults to the primary key."""

    def __str__(self) -> str:
        columns = f"({', '.join(self.columns)})" if self.columns[1:] else f".{self.columns[0]}"
        referred = f"({', '.join(self.referred)})" if self.referred else ""
        return f"{self.table}{columns} -> {self.to}{referred}"


@dataclass(frozen=True, slots=True)
class Tenants:
    """The application's tenants table, and the column that identifies a tenant."""

    table: str
    column: str
    keep: str | None = None
    """The column with the tenant's own retention period, counted in ``unit``."""
    unit: str = "d"
    forever: str | None = None
    """The integer in ``keep``, as text, which means that the tenant's rows never expire."""


@dataclass(frozen=True, slots=True)
class Health:
    """Conditions that pause a sweep. They are checked between batches, every few seconds."""

    replica_lag_us: int | None = None
    """A standby is further behind than this."""
    wal_backlog: int | None = None
    """A replication slot retains more bytes of the write-ahead log than this."""
    vacuum: bool = False
    """The table is being vacuumed."""
    query: str | None = None
    """The first value of this query is true."""


@dataclass(frozen=True, slots=True)
class AfterDelete:
    """A job to enqueue for each deleted row, such as one that removes the row's file."""

    handler: str
    columns: tuple[str, ...] = ()
    """Columns whose values the job's payload contains. Defaults to the key of the swept table."""
    table: str | None = None
    """A table whose rows are deleted with the swept rows. Defaults to the swept table."""
    check_reuse: bool | tuple[str, ...] = True
    """Whether a job is held if another row has its values, or the only ``columns`` to compare."""
    skip_if_in_use: bool = False
    """Whether a job is cancelled instead of held if one other row has all of its values, or all in ``check_reuse``."""
    renamed_columns: tuple[tuple[str, str], ...] = ()
    """The former and present name of each column that earlier archived rows passed to the job."""


@dataclass(frozen=True, slots=True)
class RetentionPolicy:
    """Which rows of a table are removed, when and how. Table names may be qualified with a schema."""

    name: str
    table: str
    tenant: str | Via | None
    """The tenant column, the path to it, or None if the table has no tenants."""
    age: str
    """The timestamp column, or SQL expression, from which ``keep_us`` is counted."""
    keep_us: int
    holds: Holds | None
    """The first hold table, whose version is recorded on receipts. See :attr:`all_holds`."""
    key: Columns = "id"
    """The primary key, or another unique key."""
    unit: str | None = None
    """The unit of numeric timestamps: ``s``, ``ms`` or ``us`` since 1970."""
    children: tuple[Child, ...] = ()
    anonymise: tuple[tuple[str, str | int | None], ...] = ()
    """Columns to overwrite instead of deleting the row, with their new values."""
    function: Function | None = None
    """Called to remove the rows instead of deleting them."""
    database: str | None = None
    """The database URL, or ``env:NAME``. Defaults to the ledger's database."""
    enabled: bool = True
    batch: int = DEFAULT_BATCH_SIZE
    """Maximum rows per transaction."""
    partition: int = DEFAULT_PARTITION_SIZE
    """Maximum rows per delivery."""
    divide: Divide | None = None
    """Yields a sweep's partitions. By default, each tenant with expired rows gets one or more."""
    tenants: Tenants | None = None
    health: Health = Health()
    lock_timeout: int = LOCK_MS
    """Milliseconds that a batch waits for a lock on PostgreSQL before it is retried with fewer rows."""
    statement_timeout: int = STATEMENT_MS
    """Milliseconds that each statement of a batch may take on PostgreSQL, excluding lock waits."""
    others: tuple[HoldSource, ...] = ()
    """Holds that other policies declare on a table of this name."""
    where: str | None = None
    """SQL condition that a row must match to be removed."""
    extra_holds: tuple[Holds | RowHold, ...] = ()
    """Hold sources in addition to ``holds``."""
    expires: bool = False
    """Whether ``age`` is an expiry time, which makes ``keep_us`` a grace period."""
    soft_delete: str | None = None
    """A time or flag to set instead of deleting the row."""
    max_share: float | None = None
    """The largest fraction of a table that a sweep may remove without confirmation."""
    peers: tuple[RetentionPolicy, ...] = ()
    """The application's other policies, which protect any of their rows that this one reaches."""
    archive_us: int | None = None
    """How long a copy of each removed row is kept, so that the sweep can be restored. None keeps no copy."""
    after_delete: tuple[AfterDelete, ...] = ()
    max_attempts: int | None = None
    """The attempt budget of each partition. Defaults to that of jobs."""
    max_age_us: int | None = None
    """The age budget of each partition. Defaults to one year."""
    rate: Rate | None = None
    """The maximum rate at which rows are removed, across all workers."""
    not_owned_by: tuple[str, ...] = ()
    """Referring columns through which no legal hold is inherited, as ``column`` or ``table.column``."""
    delete_unexpired: tuple[str, ...] = ()
    """Child tables whose rows are deleted with their parent even if their own policies would keep them for longer."""
    allow_scans: bool = False
    """Whether sweeps may run although a large table lacks an index."""
    set_null: tuple[Child, ...] = ()
    """The children with ``action = "set_null"``, whose rows stay. They are not listed in ``children``."""
    history_us: int | None = None
    """How long the report and receipts of a finished sweep are kept. None keeps them forever."""
    timezone: str | None = None
    """The IANA zone of times that are stored without one. None reads them as UTC-12, where they pass last."""
    references: tuple[DeclaredReference, ...] = ()
    """References without a foreign key. They apply to every policy of the database."""
    not_references: tuple[str, ...] = ()
    """Columns that only look like references, as ``table.column``, and tables that ``where`` only reads."""
    without_tenant: str | None = None
    """``sweep`` or ``ignore``, for expired rows without a tenant. None keeps them and reports them as stuck."""
    not_holds: tuple[str, ...] = ()
    """Tables, and columns as ``table.column``, that are only named like legal holds."""
    triggers: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The names of the application's triggers, each with the tables that it deletes from."""
    permanent_tenants: bool | None = None
    """Whether rows change tenant only by recorded moves. Otherwise every tenant's holds apply to archived rows."""

    @property
    def sweeps_without_tenant(self) -> bool:
        """Whether sweeps also remove the rows that have no tenant."""
        return self.without_tenant == "sweep"

    @property
    def key_columns(self) -> tuple[str, ...]:
        """The columns of ``key``."""
        return as_tuple(self.key)

    @property
    def age_is_expression(self) -> bool:
        """Whether ``age`` is SQL text rather than the name of a column."""
        return "(" in self.age

    @property
    def age_columns(self) -> tuple[str, ...]:
        """The ``age`` column, or nothing if ``age`` is an expression."""
        return () if self.age_is_expression else (self.age,)

    @property
    def all_holds(self) -> tuple[Holds | RowHold, ...]:
        """Every hold source that this policy declares on its own table."""
        return self.extra_holds if self.holds is None else (self.holds, *self.extra_holds)

    @property
    def source(self) -> HoldSource | None:
        """The policy's legal hold table (``holds``) as a :class:`HoldSource`, or None if it has none."""
        return None if self.holds is None else _hold_sources(self)[0]

    @property
    def row_sources(self) -> tuple[HoldSource, ...]:
        """The hold sources that any policy declares on a table of this name."""
        return (*_hold_sources(self), *self.others)

    @property
    def child_sources(self) -> tuple[HoldSource, ...]:
        """The hold sources that other policies declare on the direct children."""
        return tuple(source for child in self.children for source in child.sources)

    @property
    def sources(self) -> tuple[HoldSource, ...]:
        """The legal hold definitions that any policy declares on this policy's table or on its direct child tables."""
        return (*self.row_sources, *self.child_sources)

    @property
    def deletes(self) -> bool:
        """Whether rows leave the table, as opposed to being anonymised or soft-deleted."""
        return not self.anonymise and self.soft_delete is None

    @property
    def periods(self) -> Tenants | None:
        """The tenants table, if it stores retention periods."""
        return self.tenants if self.tenants is not None and self.tenants.keep is not None else None

    @property
    def version(self) -> str:
        """A 12-character digest of the options that select rows. Recorded on receipts."""
        return _compute_version(self)

    def has_rules_of(self, version: str) -> bool:
        """Return whether ``version`` is this policy's, apart from ``enabled``."""
        return version in (self.version, replace(self, enabled=not self.enabled).version)

    @property
    def subject(self) -> str:
        """A description of the policy's table, legal holds and action, stored with a sweep to detect policy changes.

        The table, its holds and the action come first, followed by the holds on children, separated by semicolons.
        The retention period is left out because it may be lengthened during a sweep.
        """
        parts = [self.table, ",".join(self.key_columns), str(self.tenant or "-"), _escaped(self.age), self.unit or "-"]
        if self.timezone is not None:
            parts += ["timezone", self.timezone]
        parts += [f"holds {format_terms(holds)}" for holds in self.all_holds]
        parts += sorted(f"also {source.tenant} {format_terms(source.holds)}" for source in self.others)
        if self.where is not None:
            parts += ["where", _escaped(self.where)]
        parts += ["without_tenant"] if self.sweeps_without_tenant else []
        if self.delete_unexpired:
            parts += ["delete_unexpired", *sorted(self.delete_unexpired)]
        parts += sorted(_set_null_terms(self))  # a worker with another policy might delete those rows
        if self.periods is not None:
            parts += ["periods", format_terms(self.periods)]
        if self.function is not None:
            parts.append("function")
        elif self.anonymise:
            parts += ["anonymise", *sorted(name for name, _ in self.anonymise)]
        elif self.soft_delete is not None:
            parts += ["soft_delete", self.soft_delete]
        if self.archive_us is not None:
            parts += ["archive", str(self.archive_us)]
        for job in self.after_delete:
            parts += ["after_delete", job.handler, job.table or "-", *job.columns]
        child_holds = {f"{source.table} {source.tenant} {format_terms(source.holds)}" for source in self.child_sources}
        return "; ".join([" ".join(parts), *sorted(child_holds)])

    def may_do(self, subject: str) -> bool:
        """Return whether this policy may continue a sweep that began under the policy description ``subject``.

        The descriptions must match, except that this policy may have additional legal holds on child tables. Terms that
        depend on the schema are left to :meth:`redrive.sweeps.catalog.graph.Graph.can_continue_sweep`.
        """
        stored_subject, *stored_holds = subject.split("; ")
        current_subject, *current_holds = self.subject.split("; ")
        stored_holds = [term for term in stored_holds if not term.startswith(REFLECTED)]
        return current_subject == stored_subject and set(stored_holds) <= set(current_holds)


def _set_null_terms(parent: RetentionPolicy | Child) -> Iterable[str]:
    """Describe the references that a policy clears, at any depth."""
    for child in parent.set_null:
        yield _escaped(f"set_null {child.table}({','.join(as_tuple(child.column))}) {child.where or '-'}")
    for child in parent.children:
        yield from _set_null_terms(child)


def format_terms(options: Holds | RowHold | Tenants) -> str:
    """Format options as ``name=value`` pairs for the policy description that is stored with a sweep."""
    return _escaped(" ".join(f"{name}={value}" for name, value in asdict(options).items() if value is not None))


def _escaped(text: str) -> str:
    """Escape semicolons, so that the text cannot split the policy description that is stored with a sweep."""
    return text.replace(";", ";,")  # "; " separates the terms of a subject


def with_shared_sources(policies: Mapping[str, RetentionPolicy]) -> dict[str, RetentionPolicy]:
    """Return copies of the policies that also respect the legal holds that the others declare on the same tables.

    This fills in ``peers``, ``others`` and each child's ``sources``.
    """
    standalone = {name: _with_peers(policy, ()) for name, policy in policies.items()}
    return {
        name: _with_peers(policy, tuple(peer for peer_name, peer in standalone.items() if peer_name != name))
        for name, policy in standalone.items()
    }


def _with_peers(policy: RetentionPolicy, peers: tuple[RetentionPolicy, ...]) -> RetentionPolicy:
    """Return the policy with its ``peers``, and the legal holds that they declare on its table and children."""

    def shared_sources(table: str) -> tuple[HoldSource, ...]:
        peer_sources = dict.fromkeys(
            replace(source, elsewhere=peer.database != policy.database)
            for peer in peers
            if last_name(peer.table) == last_name(table)
            for source in _hold_sources(peer)
        )
        return tuple(source for source in peer_sources if replace(source, elsewhere=False) not in _hold_sources(policy))

    children = tuple(replace(child, sources=shared_sources(child.table)) for child in policy.children)
    return replace(policy, peers=peers, others=shared_sources(policy.table), children=children)


def _hold_sources(policy: RetentionPolicy) -> list[HoldSource]:
    return [
        HoldSource(policy.table, policy.key, policy.tenant, policy.age, policy.unit, holds)
        for holds in policy.all_holds
    ]


def last_name(table: str) -> str:
    """Return a table's name in lower case, without its schema."""
    return table.rpartition(".")[2].lower()


_UNVERSIONED: Final = frozenset(
    {"database", "batch", "partition", "divide", "tenants", "health", "lock_timeout", "statement_timeout"}
    | {"archive_us", "after_delete", "max_attempts", "max_age_us", "rate", "allow_scans", "history_us"}
    | {"not_references", "not_holds", "triggers", "permanent_tenants"}
)
_OMITTED_IF_UNSET: Final = frozenset(
    {"where", "active", "extra_holds", "expires", "soft_delete", "max_share", "peers", "without_tenant"}
    | {"not_owned_by", "delete_unexpired", "set_null", "timezone", "forever", "references", "not_references"}
    | {"not_holds", "triggers", "permanent_tenants"}
    | {"archive_us", "after_delete", "max_attempts", "max_age_us", "rate", "allow_scans", "history_us"}
)


@lru_cache
def _compute_version(policy: RetentionPolicy) -> str:
    """Compute a policy's version.

    Receipts store it, so the hashed document must be identical in every release: a new option appears only when it is
    set, and a shared hold source is encoded as a policy without a name.
    """

    def to_dict(source_policy: RetentionPolicy) -> dict[str, Any]:
        return asdict(
            source_policy, dict_factory=lambda pairs: {k: v for k, v in pairs if v or k not in _OMITTED_IF_UNSET}
        )

    fields = to_dict(replace(policy, function=None, divide=None, max_share=None, peers=()))
    hashed_fields = {name: value for name, value in fields.items() if name not in _UNVERSIONED}
    hashed_fields["function"] = (
        None if policy.function is None else getattr(policy.function, "__qualname__", "function")
    )
    if not policy.sweeps_without_tenant:  # ignoring those rows changes only reports
        hashed_fields.pop("without_tenant", None)
    if policy.periods is not None:
        hashed_fields["tenants"] = fields["tenants"]
    blank_policy = to_dict(RetentionPolicy("", "", "", "", 0, None))
    hashed_fields["elsewhere"] = False
    hashed_fields["others"] = [blank_policy | source for source in fields["others"]]
    hashed_fields["children"] = [
        {name: value for name, value in child.items() if value and name != "sources"}
        | {"policies": [blank_policy | source for source in child["sources"]]}
        for child in fields["children"]
    ]
    return hashlib.sha256(canonical_json(hashed_fields)).hexdigest()[:12]
