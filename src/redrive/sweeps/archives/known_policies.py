"""Find the database and the definition of a policy, also after it was removed from the configuration."""

import hashlib
import json
import re
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from typing import Final

import sqlalchemy as sa

from redrive.domain.hints import without_credentials
from redrive.errors import InvalidInput, NotFound, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.swept_databases import (
    StoredDatabase,
    forget_databases,
    is_url,
    read_databases,
    update_locations,
)
from redrive.ledger.opening import canonical_location, is_postgres
from redrive.sweeps.catalog.policy_records import blank_policy
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import ARCHIVE, OUTBOX, are_installed
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import UNTRUSTED, SweptDatabase, SweptDatabases, translate_errors

_LOCAL_HOST: Final = re.compile(r"(local|localhost|127\.[0-9.]+|\[::1\])?[:/,]|%2f")


class KnownPolicies:
    """An application's configured policies, and the removed ones whose database its ledger remembers. Methods block."""

    def __init__(
        self, policies: Mapping[str, RetentionPolicy], targets: SweptDatabases, ledger: Callable[[], Ledger]
    ) -> None:
        self.configured, self.targets, self._ledger = policies, targets, ledger

    def remember(self, policies: Iterable[RetentionPolicy]) -> None:
        """Store the policies' databases on the ledger, without credentials."""
        self._store({policy.name: _location(policy.database) for policy in policies})

    def forget(self, names: Collection[str], database: str | None) -> None:
        """Stop looking for removed policies, except for those with archives or jobs in a reachable database."""
        locations: dict[str, str | None] = {}
        removed_names = set(names) - set(self.configured)
        for name in removed_names:
            for policy in [*([blank_policy(name, database=database)] if database else []), *self._search_order(name)]:
                with suppress(RedriveError), translate_errors(), self._read(policy) as db:
                    has_archive = sa.exists().where(ARCHIVE.c.policy == name, ARCHIVE.c.records > 0)
                    has_jobs = sa.exists().where(OUTBOX.c.policy == name)
                    if are_installed(db) and db.scalar(sa.select(has_archive | has_jobs)):
                        locations.setdefault(name, _location(policy.database))
        self._store(locations)
        current = (database for database in read_databases(self._ledger()) if database.is_current)
        self.forget_databases(database for database in current if database.policy in removed_names - set(locations))

    def forget_databases(self, databases: Iterable[StoredDatabase]) -> None:
        """Delete some of the ledger's stored databases."""
        forget_databases(self._ledger(), databases)

    def _store(self, locations: Mapping[str, str | None]) -> None:
        if locations:
            update_locations(self._ledger(), locations, address=ledger_address(self.targets.ledger_url()))

    def removed(self) -> dict[str, RetentionPolicy]:
        """Return the :meth:`stand_in` for the database of each removed policy."""
        return {
            database.policy: self.stand_in(database)
            for database in read_databases(self._ledger())
            if database.is_current and database.policy not in self.configured
        }

    def former_databases(self) -> list[StoredDatabase]:
        """Return the databases that policies used before their ``database`` setting changed."""
        configured = {name: _location(policy.database) for name, policy in self.configured.items()}
        return [
            database
            for database in read_databases(self._ledger())
            if (
                database.location != configured[database.policy]
                if database.policy in configured
                else not database.is_current
            )
        ]

    def stand_in(self, database: StoredDatabase) -> RetentionPolicy:
        """Return a blank policy for a stored database. A configured URL supplies its password.

        In a copy of the ledger, a stored URL leads to the original's data. The policy therefore cannot connect unless
        the configuration names that database, or the ledger is open at an address that stored the URL.
        """
        ledger_url, location = self.targets.ledger_url(), database.location
        settings = (ledger_url, *(policy.database for policy in self.configured.values()))
        by_location = {_location(setting): setting for setting in settings}
        if location in by_location:
            location = by_location[location]
        elif location and is_url(location) and ledger_address(ledger_url) not in database.addresses:
            location = location if self._is_configured(location) else UNTRUSTED + location
        return blank_policy(database.policy, database=location)

    def _is_configured(self, url: str) -> bool:
        """Return whether the ledger or a policy uses a URL's database, possibly with another role or options."""
        for policy in (blank_policy(""), *self.configured.values()):
            with suppress(RedriveError):  # a variable is not set, or a URL is invalid
                if _database_name(self.targets.url_of(policy)) == _database_name(url):
                    return True
        return False

    def databases(self) -> tuple[list[SweptDatabase], list[str]]:
        """Return every reachable database in which sweeps are installed, and a message for each unreachable one."""
        targets, errors = self.connect()
        return targets, list(errors.values())

    def connect(self) -> tuple[list[SweptDatabase], dict[str, str]]:
        """Return the result of :meth:`databases`, with the messages by policy name."""
        targets, errors = {}, {}
        policies = (blank_policy(""), *self.removed().values(), *self.configured.values())
        for policy in {policy.database: policy for policy in policies}.values():
            try:
                with translate_errors(), self._read(policy) as db:
                    targets[self.targets.for_policy(policy)] = sa.inspect(db).has_table(SWEEP.name)
            except RedriveError as exc:
                if policy.name:  # otherwise no policy is known to have used the ledger's database
                    errors[policy.name] = f"cannot reach the database of policy {policy.name}: {exc.message}"
        return [target for target, is_installed in targets.items() if is_installed], errors

    def database_of(self, sweep: str) -> SweptDatabase:
        """Return the database of a sweep, given its ID or its policy's name. Raises :class:`NotFound`."""
        return self.targets.for_policy(self._locate(sweep.partition(":")[0]))

    def policy(self, name: str) -> RetentionPolicy:
        """Return a configured policy, or a disabled one in place of a removed policy. Raises :class:`NotFound`."""
        policy = self._locate(name)
        if name in self.configured:
            return policy
        with translate_errors(), self._read(policy) as db:
            catalog = SchemaCatalog(db)
            latest = sa.select(SWEEP.c.subject).where(SWEEP.c.policy == name).order_by(SWEEP.c.began_at.desc())
            subject = db.scalar(latest.limit(1)) if catalog.has_table(SWEEP.name) else None
            recorded = max(
                (record.policy for record in catalog.policy_records.get(name, ())),
                key=lambda candidate: catalog.has_table(candidate.table),
                default=blank_policy(name, (subject or "").partition(" ")[0]),
            )
        return replace(recorded, database=policy.database, peers=self._peers())

    def resolve_names(self, policies: Collection[str]) -> set[str]:
        """Return the policies that a caller has listed. Raises an error if there is none, or one is unknown."""
        if isinstance(policies, str) or not policies:
            raise InvalidInput("policies must list at least one policy", param="policies", hint='["projects"]')
        return {self.policy(name).name for name in policies}

    def in_database(self, name: str, target: SweptDatabase) -> RetentionPolicy:
        """Return the configured policy if it is for ``target``, or else a blank one with the configured peers."""
        neighbours = []
        for policy in self.configured.values():
            with suppress(RedriveError):  # its URL is invalid
                neighbours += [policy] if self.targets.for_policy(policy) is target else []
        if any(policy.name == name for policy in neighbours):
            return self.configured[name]
        return replace(blank_policy(name, database=neighbours[0].database if neighbours else ""), peers=self._peers())

    def _peers(self) -> tuple[RetentionPolicy, ...]:
        """Return the configured policies, for use as the ``peers`` of a removed one."""
        return tuple(replace(policy, peers=()) for policy in self.configured.values())

    def _locate(self, name: str) -> RetentionPolicy:
        """Return a policy with the database of the named one. Earlier releases did not store that on the ledger."""
        if policy := self.configured.get(name) or self.removed().get(name):
            return policy
        has_swept = sa.select(sa.exists().where(SWEEP.c.policy == name))
        for policy in self._search_order(name):
            with suppress(RedriveError), translate_errors(), self._read(policy) as db:
                if sa.inspect(db).has_table(SWEEP.name) and db.scalar(has_swept):
                    return policy
        raise unknown_policy(name, self.configured)

    def _search_order(self, name: str) -> list[RetentionPolicy]:
        """Return a blank policy for each database in which a removed policy may have swept."""
        policies = (self.removed().get(name), *self.configured.values(), blank_policy(name))
        settings = dict.fromkeys(policy.database for policy in policies if policy)
        return [blank_policy(name, database=database) for database in settings]

    def _read(self, policy: RetentionPolicy) -> AbstractContextManager[sa.Connection]:
        return self.targets.for_policy(policy).read_transaction()


def unknown_policy(name: str, defined: Collection[str]) -> NotFound:
    """Return the error for a policy name that is not among the ``defined`` ones."""
    names = ", ".join(sorted(defined))
    hint = f"defined policies: {names}" if names else "add a table [cleanup.NAME] to redrive.toml"
    return NotFound(f"there is no retention policy {name!r}", param="policy", hint=hint)


def ledger_address(url: str) -> str:
    """Return a digest of the place at which a ledger is open. That of a file or local server includes this host."""
    location = canonical_location(url)
    is_local = not is_postgres(url) or _LOCAL_HOST.match(location)
    return hashlib.sha256(json.dumps([location, socket.gethostname() if is_local else ""]).encode()).hexdigest()[:16]


def _location(database: str | None) -> str | None:
    """Return a ``database`` setting without credentials. It is empty if they cannot be separated from the URL."""
    return database if database is None or database.startswith("env:") else without_credentials(database) or ""


def _database_name(url: str) -> str:
    """Return the server and database of a URL, without the ledger's schema, or the path of a file."""
    return canonical_location(url).rpartition(" ")[0] if is_postgres(url) else canonical_location(url)
