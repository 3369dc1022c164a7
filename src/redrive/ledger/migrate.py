"""Migration rules shared by both databases. Migrations are numbered ``.sql`` files, applied once and in order.

redrive has its own small runner so that it does not interfere with the application's migration tool. It follows the
expand/contract pattern. A migration marked ``-- breaking`` belongs to the second (contract) phase and locks out
releases that predate it. All other migrations only add, so the previous release keeps working.

To deploy without downtime, run ``redrive ledger migrate``, which stops before the first pending breaking migration.
Then replace the processes one by one and run ``redrive ledger migrate --finish``. A release can use a ledger on which
only breaking migrations are pending.

The breaking migration named ``cutover`` is the exception. No release runs both before and after it, so it needs every
worker stopped instead of ``--finish``.
"""

import hashlib
import re
import shlex
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any, Final, NamedTuple

import redrive
from redrive.domain.ports import LIVE_US
from redrive.errors import RUN_INIT_HINT, Conflict, EnvironmentMismatch, LedgerCopied, LedgerCorrupt, LedgerVersion
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

FINISH_COMMAND: Final = "redrive ledger migrate --finish"
_CUTOVER: Final = "cutover"
_MAX_NAMED_WORKERS: Final = 5
_RELEASE: Final = re.compile(r"v?(\d+(?:\.\d+)*)(?:[.\-_]?(a|b|rc|dev|post)(\d*)(\.dev\d+)?)?(?:\+.*)?")
_PHASES: Final = ("dev", "a", "b", "rc", None, "post")

Progress = Callable[[str], None]
"""Receives one line for each step of a migration, and while a step waits."""


@dataclass(frozen=True, slots=True)
class SchemaMigration:
    """One numbered schema migration."""

    version: int
    name: str
    text: str

    @property
    def digest(self) -> str:
        """SHA-256 of the file, used to detect edited migrations."""
        return hashlib.sha256(self.text.encode()).hexdigest()

    @property
    def breaking(self) -> bool:
        """Whether this migration locks out older releases."""
        return any(line.strip() == "-- breaking" for line in self.text.splitlines())

    @property
    def needs_finish(self) -> bool:
        """Whether this migration waits for ``redrive ledger migrate --finish``."""
        return self.breaking and self.name != _CUTOVER

    @property
    def label(self) -> str:
        """The file's stem, such as ``0001_ledger``. The entry that installs functions has no number."""
        return f"{self.version:04}_{self.name}" if self.version else self.name


class PendingMigrations(NamedTuple):
    """Pending migrations: ``todo`` can be applied now, and ``held`` waits for ``redrive ledger migrate --finish``."""

    todo: tuple[SchemaMigration, ...]
    held: tuple[SchemaMigration, ...]


class RunningWorker(NamedTuple):
    """A worker that has a recent heartbeat and has not stopped."""

    host: str
    pid: int
    version: str


@cache
def load(package: str) -> tuple[SchemaMigration, ...]:
    """Load a dialect's migrations in order. The numbers have gaps."""
    migrations = []
    for entry in files(package).joinpath("migrations").iterdir():
        if entry.name.endswith(".sql"):
            number, _, name = entry.name[:-4].partition("_")
            migrations.append(SchemaMigration(int(number), name, entry.read_text(encoding="utf-8")))
    migrations.sort(key=lambda migration: migration.version)
    if len({migration.version for migration in migrations}) < len(migrations):
        raise LedgerCorrupt("two of the package's migrations have the same number")
    return tuple(migrations)


def cutover_version(migrations: Iterable[SchemaMigration]) -> int:
    """Return the number of the cutover, or 0 if it is not among ``migrations``."""
    return next((migration.version for migration in migrations if migration.name == _CUTOVER), 0)


def pending_migrations(known: Sequence[SchemaMigration], version: int, *, finish: bool = False) -> PendingMigrations:
    """Return the migrations after schema ``version``, split into those to apply now and those that need ``finish``.

    A new ledger (version 0) has no workers that a migration could break, so it gets all of them at once.
    """
    pending = tuple(migration for migration in known if migration.version > version)
    if finish or version == 0:
        return PendingMigrations(pending, ())
    first_held = next((index for index, migration in enumerate(pending) if migration.needs_finish), len(pending))
    return PendingMigrations(pending[:first_held], pending[first_held:])


def check_usable(known: Sequence[SchemaMigration], version: int, where: str) -> None:
    """Raise :class:`LedgerVersion` if the ledger lacks a migration that this release requires.

    Breaking migrations lock out older releases and wait for ``ledger migrate --finish``. They are required only if a
    compatible migration follows them.
    """
    required_version = max(migration.version for migration in known if not migration.needs_finish)
    if version >= required_version:
        return
    hint = "run: redrive ledger migrate" if version else RUN_INIT_HINT
    if 0 < version < cutover_version(known):
        hint = "stop every process of the earlier release, then run: redrive ledger migrate"
    if any(migration.version <= required_version for migration in pending_migrations(known, version).held):
        hint = f"run: {FINISH_COMMAND} (an earlier release's second phase was never finished)"
    raise LedgerVersion(
        f"ledger {where} has schema {version}, this release needs {required_version}", param="ledger", hint=hint
    )


def refuse_newer(breaking: int | None, version: int, where: str) -> None:
    """Raise :class:`LedgerVersion` if ``breaking``, the number of an applied but unknown breaking migration, is set."""
    if breaking is not None:
        raise LedgerVersion(
            f"ledger {where} has schema {version}; migration {breaking} is not compatible with this release",
            param="ledger",
            hint="upgrade redrive on this host; nothing was changed",
        )


def check_running(tx: Tx, where: str, environment: str | None = None) -> None:
    """Raise if the ledger no longer belongs to ``environment``, or a newer release has applied a breaking migration.

    This reads two small tables, so it is cheap enough to run on every heartbeat.
    """
    latest_version = load(f"redrive.ledger.{tx.dialect}")[-1].version
    ((stored_environment, breaking),) = tx.rows(sql("migration_running"), (latest_version,))
    if environment is not None:
        check_environment(stored_environment, environment, where)
    refuse_newer(breaking, breaking or latest_version, where)


def check_record(known: Sequence[SchemaMigration], recorded: Iterable[Sequence[Any]], where: str) -> None:
    """Raise :class:`LedgerCorrupt` if a recorded (version, name, digest) differs from this release's migration.

    The migrations before the cutover are exempt, because earlier releases had other versions of those files.
    """
    cutover = cutover_version(known)
    by_version = {migration.version: migration for migration in known if migration.version >= cutover}
    for version, name, digest in recorded:
        migration = by_version.get(abs(version))  # a provisional record has a negated number
        if migration is not None and migration.digest != digest:
            raise LedgerCorrupt(
                f"ledger {where}: applied migration {version} ({name}) has a different checksum in this release",
                hint="either the installed migration files were edited, or an unreleased version migrated the ledger",
            )


def check_environment(found: str | None, environment: str, where: str) -> None:
    """Raise :class:`EnvironmentMismatch` unless the ledger belongs to ``environment``."""
    if found is None:
        hint = "if it is being restored or replicated, wait for its rows; otherwise restore it from a backup"
        raise LedgerCorrupt(f"ledger {where} is missing its environment name", hint=hint)
    if found != environment:
        raise environment_mismatch(found, environment, where)


def check_stored_environment(rows: Sequence[Sequence[Any]], environment: str, where: str) -> None:
    """Check the first column of a query of the ``ledger`` table, which a restore can replace under open connections."""
    check_environment(rows[0][0] if rows else None, environment, where)


def environment_mismatch(stored: str, configured: str, where: str) -> EnvironmentMismatch:
    """Return the error for a ledger of another environment, with the two commands that change a ledger's."""
    old_name, new_name = shlex.quote(stored), shlex.quote(configured)
    return EnvironmentMismatch(
        f"ledger {where} belongs to environment {stored!r}, but this process is configured for {configured!r}",
        param="environment",
        hint="nothing was changed; check the ledger URL and the environment setting\n"
        "if this database is a copy, cancel the work that it inherited: "
        f"redrive ledger adopt --from {old_name} --environment {new_name}\n"
        "if it is the original, keep its work under the new name: "
        f"redrive ledger rename-environment --from {old_name} --environment {new_name}",
    )


def copy_error(where: str) -> LedgerCopied:
    """Return the error for a copied ledger. Both of its commands only preview until they are given a reason."""
    return LedgerCopied(
        f"ledger {where} was restored, copied or moved, so it may repeat work that the original has done",
        hint="nothing is sent, deleted or consumed until you decide; each command first shows a preview\n"
        "if the original is still in use, cancel the work that this copy inherited: redrive ledger adopt\n"
        "if this database replaces the original, keep its work: redrive ledger declare-original",
    )


def refuse_older(workers: Iterable[RunningWorker], todo: Sequence[SchemaMigration], where: str) -> None:
    """Raise :class:`Conflict`, naming the workers, if the ``todo`` migrations would lock out any of these workers."""
    if cutover_version(todo):
        # No worker of this release starts before the cutover, so each one is older, whatever version it reports.
        if old_workers := list(workers):
            raise Conflict(
                f"ledger {where}: cannot migrate while workers of an earlier release are running: "
                f"{_name_workers(old_workers)}",
                param="ledger",
                hint="stop every process that uses this ledger, run this command again, then start the new release; "
                f"a killed worker counts as running for {LIVE_US // 1_000_000} s after its last heartbeat",
            )
    elif old_workers := [worker for worker in workers if is_older(worker.version, redrive.__version__)]:
        raise Conflict(
            f"ledger {where}: cannot finish migrating while workers older than {redrive.__version__} are running: "
            f"{_name_workers(old_workers)}",
            param="finish",
            hint="stop or upgrade these workers and try again; --force migrates anyway, which stops them",
        )


def _name_workers(workers: Sequence[RunningWorker]) -> str:
    named, others = workers[:_MAX_NAMED_WORKERS], workers[_MAX_NAMED_WORKERS:]
    text = ", ".join(f"{worker.host} (pid {worker.pid}, redrive {worker.version})" for worker in named)
    return f"{text} and {len(others)} more" if others else text


def is_older(version: str, release: str) -> bool:
    """Return whether ``version`` precedes ``release``. An unparsable version counts as older."""
    if version == release:
        return False
    version_key, release_key = _version_key(version), _version_key(release)
    return version_key is None or release_key is None or version_key < release_key


def sort_versions(versions: Iterable[str]) -> list[str]:
    """Sort versions of redrive, oldest first. Unparsable versions come first."""
    return sorted(versions, key=lambda version: (_version_key(version) or (), version))


def _version_key(version: str) -> tuple[tuple[int, ...], int, int, float] | None:
    match = _RELEASE.fullmatch(version.strip().lower())
    if match is None:
        return None
    numbers = [int(number) for number in match[1].split(".")]
    while len(numbers) > 1 and numbers[-1] == 0:
        numbers.pop()
    return tuple(numbers), _PHASES.index(match[2]), int(match[3] or 0), float((match[4] or "inf").removeprefix(".dev"))


def sql_literal(value: object) -> str:
    """Format a parameter as a SQL literal for an exported migration script."""
    if value is None:
        return "NULL"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(value)
    text = str(value)
    if "\x00" in text or "\\" in text:
        raise LedgerCorrupt("a name in a migration script cannot contain a backslash or NUL character")
    return "'" + text.replace("'", "''") + "'"
