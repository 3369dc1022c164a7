"""Read the legal hold sources that policies have declared in a swept database, now or in the past.

``sweep install`` records them in ``redrive_hold_source``. Two other traces cover earlier releases, and policies that
were never installed: the description that each sweep stores, and the guard triggers on hold tables.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.naming import singular_stem, to_snake_case
from redrive.cleanup.policy import REFLECTED, last_name
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.tables import GUARD, HOLD_SOURCE, SWEEP, dialect_of, statement

HOLDS: Final = "holds"
CHILD: Final = "child"
GUARDED: Final = "guard"
ANY_SCHEMA: Final = "*."
"""Prefix of a table of which only the lower-case name is known."""
UNCONFIRMED: Final = "?"
"""The ``detail`` of a child that an earlier release may have had. Those releases did not record children."""
_OPTIONS: Final = "(?:table|column|where)="
_NEXT_SOURCE: Final = re.compile(rf" (holds|also \S+) (?={_OPTIONS})")
_END_OF_SOURCES: Final = re.compile(
    r"$| (?:where|delete_unexpired|set_null|periods|function|anonymise|soft_delete|archive|after_delete)(?: |$)"
)
_RELATED_SOURCE: Final = re.compile(
    rf"(?P<table>[^ (]+)(?:\((?P<columns>.*?)\) owned by (?P<owner>\S+)| \S+)?? (?P<definition>{_OPTIONS}.*)", re.DOTALL
)


class SourceRecord(NamedTuple):
    """A declaration through which legal holds protect rows.

    - ``holds``: the options in ``definition`` protect ``table_name``, matched by the columns in ``detail``.
    - ``child``: rows of ``table_name`` that match the condition in ``detail`` inherit the holds of ``parent``, through
      the columns in ``definition``.
    - ``guard``: an earlier release guarded the hold table ``table_name``, which seems to refer to the tables in
      ``detail``. If the policy is unknown, ``policy`` is the hold table's name.

    ``detail`` is empty if it is unknown.
    """

    policy: str
    kind: str
    table_name: str
    definition: str = ""
    detail: str = ""
    parent: str = ""


class HoldHistory:
    """The records of one database. ``declared`` are the current hold sources, which help to read descriptions."""

    def __init__(self, catalog: SchemaCatalog, declared: Collection[SourceRecord]) -> None:
        db = catalog.db
        inspector = sa.inspect(db)
        is_installed = inspector.has_table(HOLD_SOURCE.name)
        self.stored: dict[SourceRecord, int | None] = {
            SourceRecord(*record): retired_through
            for *record, retired_through in (db.execute(sa.select(HOLD_SOURCE)) if is_installed else ())
        }
        """The rows of ``redrive_hold_source``, each with its ``retired_through``."""
        sweeps = _latest_sweeps(db) if inspector.has_table(SWEEP.name) else []
        attributed = {(last_name(record.table_name), record.definition) for record in (*self.stored, *declared)}
        definitions = {definition for _, definition in attributed}
        self.last_swept_at = {
            record: began_at
            for policy, subject, began_at, _ in sweeps
            for record, is_shared in _parse_subject(policy, subject, definitions)
            if not (is_shared and (last_name(record.table_name), record.definition) in attributed)
        }
        """The start of the latest sweep that observed each record."""
        self.is_unrecorded = not is_installed and inspector.has_table(SWEEP.name)
        """Whether only an earlier release has been installed."""
        self.swept_versions = {policy: version for policy, _, _, version in sweeps}
        """The version of each policy in its latest sweep."""
        self.swept_tables = {last_name(subject.partition(" ")[0]) for _, subject, *_ in sweeps}
        self.guards = [] if is_installed else list(_guard_records(catalog))
        descriptions = [*(subject for _, subject, *_ in sweeps), *(record.definition for record in self.stored)]
        self.described_tables = {name for text in descriptions for name in re.findall(r"\btable=([^ ;]+)", text)}
        """The hold tables and retention period tables whose purpose is recorded."""

    def active(self) -> list[SourceRecord]:
        """Return the records that have not been retired, or that a sweep has observed since."""
        return [
            record
            for record in dict.fromkeys([*self.stored, *self.last_swept_at, *self.guards])
            if (retired_through := self.stored.get(record)) is None
            or self.last_swept_at.get(record, 0) > retired_through
        ]


def _latest_sweeps(db: Connection) -> list[tuple[str, str, int, str]]:
    """Return the policy, description, start and policy version of the latest sweep of each policy and table."""
    began_at, columns = sa.func.max(SWEEP.c.began_at), (SWEEP.c.policy, SWEEP.c.subject, SWEEP.c.policy_version)
    query = sa.select(*columns, began_at).group_by(*columns)
    latest = {
        (policy, subject.partition(" ")[0]): (policy, subject, started_at, version)
        for policy, subject, version, started_at in db.execute(query.order_by(began_at))
    }
    return sorted(latest.values(), key=lambda sweep: sweep[2])


def _parse_subject(policy: str, subject: str, definitions: Collection[str]) -> Iterator[tuple[SourceRecord, bool]]:
    """Yield the hold sources in a sweep's description, :attr:`redrive.cleanup.graph.Graph.subject`.

    Each comes with whether another policy shared it by the table's last name, which may be in another schema.
    """
    own_term, *related_terms = subject.split("; ")
    terms = _NEXT_SOURCE.split(own_term)
    for keyword, text in zip(terms[1::2], terms[2::2], strict=True):
        yield (
            SourceRecord(policy, HOLDS, own_term.partition(" ")[0], _leading_definition(text, definitions)),
            keyword != "holds",
        )
    for term in related_terms:
        if match := _RELATED_SOURCE.fullmatch(term.removeprefix(REFLECTED)):
            table = f"{ANY_SCHEMA}{match['table']}" if term.startswith(REFLECTED) else match["table"]
            owner = f"{ANY_SCHEMA}{match['owner']}" if match["owner"] else ""
            yield SourceRecord(policy, HOLDS, owner or table, match["definition"]), not term.startswith(REFLECTED)
            if owner:
                yield SourceRecord(policy, CHILD, table, match["columns"], parent=owner), False


def _leading_definition(text: str, definitions: Collection[str]) -> str:
    """Remove the policy's other options from the end of a hold source, whose SQL may contain the same words."""
    candidates = [text[: end.start()] for end in _END_OF_SOURCES.finditer(text)]
    current = [candidate for candidate in candidates if candidate in definitions]
    balanced = [candidate for candidate in candidates if candidate.count("(") == candidate.count(")")]
    return (current or balanced or candidates)[0]


def possible_links(catalog: SchemaCatalog, table: str, parent: str) -> Iterator[str]:
    """Yield the columns of ``table`` that have no foreign key, and are polymorphic or named after ``parent``."""
    constrained = {name for key in catalog.of(table) for name in key.columns}
    for name in catalog.columns(table):
        stem = singular_stem(re.sub(r"_(id|uuid|pk|key)$", "", to_snake_case(name)))
        is_named_after_parent = stem in {singular_stem(parent), singular_stem(parent.rpartition("_")[2])}
        if name not in constrained and (is_named_after_parent or catalog.type_column(table, name)):
            yield name.lower()


def _guard_records(catalog: SchemaCatalog) -> Iterator[SourceRecord]:
    """Yield a record for each guarded table, and each policy that is known to need its guard."""
    db = catalog.db
    is_readable = sa.inspect(db).has_table(GUARD.name) and (
        not catalog.is_postgres or db.scalar(sa.select(sa.func.has_table_privilege(GUARD.name, "SELECT")))
    )
    users = db.execute(sa.select(GUARD)).all() if is_readable else []
    triggers: dict[str, list[str]] = {}
    for quoted_table, trigger, *_ in db.execute(statement("installed_triggers", dialect_of(db))):
        triggers.setdefault(quoted_table, []).append(trigger)
    for quoted_table, trigger_names in triggers.items():
        table = catalog.canonical_name(quoted_table.replace('"', ""))
        if not catalog.partition_of(table):
            referred = ",".join(sorted(_referred_tables(catalog, table, trigger_names)))
            for policy in sorted({user.policy for user in users if user.table_name == quoted_table}) or [table]:
                yield SourceRecord(policy, GUARDED, table, detail=referred)


def _referred_tables(catalog: SchemaCatalog, table: str, triggers: Collection[str]) -> set[str]:
    """Guess the tables that a hold table protects, from its foreign keys and its columns' names."""
    # A trigger's name ends with the tenant column, which does not identify the protected table.
    columns = [name for name in catalog.columns(table) if not any(trigger.endswith(f"_{name}") for trigger in triggers)]
    stems = "|".join(re.escape(re.sub("_?id$", "", name.lower()) or name) for name in columns)
    names = [name for name in sa.inspect(catalog.db).get_table_names() if re.fullmatch(f"(?i)(.*_)?({stems})s?", name)]
    names += [key.to for key in catalog.of(table) if not set(key.columns).isdisjoint(columns)]
    return set(map(last_name, names)) - {last_name(table)}
