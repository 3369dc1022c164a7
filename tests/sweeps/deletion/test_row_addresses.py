"""PostgreSQL batches find their rows again by ``ctid``, which changes on update and is unique only within one table."""

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, Shop
from tests.support.cli_rig import ok
from tests.support.managed_database import ManagedDatabase
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.race_rig import partition_notes, uncommitted_change
from tests.sweeps.race_rig import shop as shop

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-keeps-what-is-held")]

NOTES = {**POLICY, "holds": HOLDS}
UPDATES = {"age": ("created_at = now()", {1}), "key": ("id = 7", {7}), "nothing": ("id = id", set())}
"""Changes to the expired note 1, and the notes that must remain. A hold names the key 7."""


@pytest.mark.critical
@pytest.mark.parametrize("update", UPDATES)
@pytest.mark.parametrize("table", ["plain", "partitioned"])
@pytest.mark.full_except("plain-key", "plain-nothing", "partitioned-age")
def test_concurrent_update_is_respected(shop: Shop, table: str, update: str) -> None:
    change, remaining = UPDATES[update]
    if table == "partitioned":
        partition_notes(shop)
    shop.add("acme", 200, 2)
    shop.place("acme", 7)
    ok("sweep", "run", "notes", "--at", AT)
    with uncommitted_change(shop, sa.text(f"UPDATE note SET {change} WHERE id = 1")):
        pass
    assert shop.notes() == remaining


def test_held_row_at_the_same_address_in_a_new_inheriting_table_is_kept(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')", "INSERT INTO hold VALUES (1, 'acme', 2)")
    with swept.app(notes=NOTES) as app:
        app.sweeps.run("notes")
        assert app.cleanup_policies._target("notes").rows(app.sweeps.policy("notes")).graph.has_row_addresses
        swept.do("CREATE TABLE old_note () INHERITS (note)", "INSERT INTO old_note VALUES (2, 'acme', '2020-01-01')")
        app.run(burst=True)
    assert swept.notes() == [2]


def test_role_with_column_privileges_can_sweep_without_reading_addresses(
    managed: ManagedDatabase, swept_managed: Swept
) -> None:
    swept = swept_managed
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    with swept.app(notes=NOTES) as app:
        app.sweeps.run("notes")
    managed.add_role("worker")
    role = managed.role("worker")
    swept.do(
        f"GRANT USAGE ON SCHEMA public, redrive_cleanup TO {role}",
        f"GRANT ALL ON ALL TABLES IN SCHEMA redrive_cleanup TO {role}",
        f"GRANT SELECT ON hold TO {role}",
        f"GRANT SELECT (id, tenant, at), DELETE ON note TO {role}",
    )
    with Redrive(swept.ledger, cleanup={"notes": {**NOTES, "database": managed.url("worker")}}) as app:
        app.run(burst=True)
    assert swept.notes() == []
