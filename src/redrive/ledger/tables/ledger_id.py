"""The ledger's ID. A restore, ``ledger copy`` and a new environment name keep it, and an adoption replaces it."""

import secrets

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def read_ledger_id(tx: Tx) -> str:
    """Return the ID, which is opaque text."""
    return str(tx.rows(sql("ledger_id"))[0][0])


def replace_ledger_id(tx: Tx) -> None:
    """Give a copy its own ID, so that nothing outside the database mistakes it for the original."""
    tx.run(sql("ledger_id_set"), (secrets.token_hex(16),))
