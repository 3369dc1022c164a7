"""Applies :mod:`redrive.ledger.postgres.backups` to a swept database."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.ledger.postgres import backups
from redrive.ledger.postgres.migration_runner import forward_notices
from redrive.sweeps.checks.check import PolicyFinding
from redrive.sweeps.database.tables import dialect_of
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import SweptDatabase, SweptDatabases


@contextmanager
def collect_messages(db: Connection) -> Iterator[list[str]]:
    """Collect the messages of an installation. Raises :class:`ConfigError` if it would lock out a backup role."""
    messages: list[str] = []
    if dialect_of(db) == "sqlite":
        yield messages
        return
    try:
        with forward_notices(_driver_connection(db), messages.append):
            yield messages
    except sa.exc.DBAPIError as exc:
        if problem := backups.refusal(exc.orig):
            raise ConfigError(problem.message, param="cleanup", hint=problem.hint) from exc
        raise


def check_backups(targets: SweptDatabases, policies: Iterable[RetentionPolicy]) -> Iterator[PolicyFinding]:
    """Warn about the roles that can dump everything except redrive's tables, under each database's first policy."""
    for target, (first_policy, *_) in targets.group(policies).items():
        yield from (PolicyFinding(first_policy.name, False, *problem) for problem in find_locked_out_roles(target))


def find_locked_out_roles(target: SweptDatabase) -> list[backups.BackupProblem]:
    """Describe the roles that can dump every table of a swept database except redrive's."""
    with target.read_transaction() as db:
        return backups.find_locked_out_roles(_driver_connection(db)) if dialect_of(db) == "postgres" else []


def _driver_connection(db: Connection) -> Any:
    return db.connection.driver_connection
