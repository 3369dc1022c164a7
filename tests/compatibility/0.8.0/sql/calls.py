"""Call the SQL functions, and print their rows as JSON: ``python calls.py publish|cancel``."""

import json
import os
import sys

import psycopg
from psycopg.rows import dict_row

CALLS = {
    "publish": [
        """publish('order.paid', '{}', '"first"', 'acme', sequence => 'order-1', on_dead => 'block',
                   channels => '{project-1}')""",
        """publish_many('[{"event_type": "order.sent", "event_id": "second", "tenant": "acme", "sequence": "order-1",
                           "payload": {}, "channels": ["project-1"]},
                          {"event_type": "order.sent", "event_id": "other", "tenant": "acme",
                           "payload": {}, "channels": ["project-2"]}]')""",
        """enqueue('remind', '{}', key => '1', tenant => 'acme', delay => '1 day', policy => '{}')""",
    ],
    "cancel": [
        """cancel('acme', '"first"', reason => 'withdrawn')""",
        """cancel('acme', '"first"')""",
        """cancel(tenant => 'acme', key => '1', handler => 'remind')""",
        """cancel('globex', '"second"')""",
    ],
}
with psycopg.connect(os.environ["REDRIVE_LEDGER"], row_factory=dict_row) as db:
    print(json.dumps([db.execute(f"SELECT * FROM redrive.{call}").fetchall() for call in CALLS[sys.argv[1]]]))
