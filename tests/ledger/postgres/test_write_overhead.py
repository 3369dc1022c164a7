"""The conditions that PostgreSQL parses again for every statement that changes a delivery's state."""

import psycopg
import pytest

from redrive import Redrive

pytestmark = pytest.mark.slow

CONDITIONS = """
    SELECT conname, conbin::text FROM pg_constraint
    WHERE conrelid = 'redrive.delivery_state'::regclass AND contype = 'c'
    UNION ALL
    SELECT tgname, tgqual::text FROM pg_trigger
    WHERE tgrelid = 'redrive.delivery_state'::regclass AND tgqual IS NOT NULL"""
MAX_NODES = 200


def test_conditions_on_the_state_table_stay_short(database: str) -> None:
    with Redrive(database) as app:
        app.init()
    with psycopg.connect(database) as conn:
        node_counts = {name: tree.count("{") for name, tree in conn.execute(CONDITIONS)}
    assert {"delivery_state_sound", "delivery_state_legal"} <= node_counts.keys()
    assert sum(node_counts.values()) <= MAX_NODES, node_counts
