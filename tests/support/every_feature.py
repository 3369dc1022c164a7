"""An application that has used every feature that needs no broker, with its tables beside the ledger."""

from contextlib import contextmanager

import pytest
from tests.operations.erasure.planting import Planter, create_notes, plant_everything, register_handlers
from tests.support.cleanup_rig import DUE
from tests.support.endpoints_rig import saas_rig
from tests.support.swept_support import Swept

_EXPIRY = {"tenant": "tenant", "age": "at", "keep": "180d", "archive": "30d"}
POLICIES = {
    "invoices": {
        **_EXPIRY,
        "table": "invoice",
        "holds": {"table": "hold", "object": "invoice", "tenant": "tenant"},
        "children": [{"table": "bookmark", "column": "invoice", "action": "set_null"}],
        "after_delete": {"handler": "noop", "columns": ["file"]},
    },
    "logs": {**_EXPIRY, "table": "log", "holds": False},
}
"""The policies apart from ``notes``, which is defined by ``plant_everything``."""
_SCHEMA = (
    "CREATE TABLE invoice (id {serial} PRIMARY KEY, tenant TEXT NOT NULL, at {time} NOT NULL, file TEXT)",
    "CREATE TABLE bookmark (id {serial} PRIMARY KEY, invoice INTEGER REFERENCES invoice)",
    "CREATE TABLE hold (id {serial} PRIMARY KEY, tenant TEXT, invoice INTEGER)",
    "CREATE TABLE log (id {serial} PRIMARY KEY, tenant TEXT NOT NULL, at {time} NOT NULL)",
    "INSERT INTO invoice (tenant, at, file) VALUES"
    " ('acme', '2020-01-01', 'a.pdf'), ('acme', '2020-01-01', 'held.pdf'), ('zenith', '2020-01-01', 'z.pdf')",
    "INSERT INTO bookmark (invoice) VALUES (1), (2)",
    "INSERT INTO log (tenant, at) VALUES ('acme', '2020-01-01'), ('zenith', '2020-01-01'), ('acme', '2100-01-01')",
)


@contextmanager
def _application_database(url):
    swept = Swept.at(url, None)
    try:
        yield swept
    finally:
        swept.engine.dispose()


def create_application_tables(url):
    """Create the tables that the application had before it used redrive."""
    with _application_database(url) as swept:
        create_notes(swept)
        serial = "INTEGER" if swept.engine.name == "sqlite" else "SERIAL"
        swept.do(*(sql.format(time=swept.time, serial=serial) for sql in _SCHEMA))


@contextmanager
def every_feature(url):
    """Create a ledger beside the application's tables, install sweeps, use everything, and yield the ``Saas``.

    Invoice 2 is held. The other expired rows are archived, and the invoices' ``after_delete`` jobs are pending.
    """
    with pytest.MonkeyPatch.context() as patch, saas_rig(url, patch) as saas, _application_database(url) as swept:
        register_handlers(saas)
        saas.app.cleanup_policies.add(POLICIES)
        plant_everything(saas, swept, [Planter(saas, "acme")])
        swept.do("INSERT INTO hold (tenant, invoice) VALUES ('acme', 2)")
        for policy in POLICIES:
            saas.app.sweeps.run(policy, DUE)
        saas.work()
        yield saas
