"""Publish a service's jobs with each job option, and print the decisions as JSON: ``python calls.py PAYLOAD``."""

import json
import os
import sys

import psycopg

OPTIONS = {
    "priority": "priority => 0",
    "keep": "if_pending => 'keep'",
    "replace": "if_pending => 'replace'",
    "reschedule": "if_pending => 'reschedule', delay => '1 hour'",
    "debounce": "debounce => '10 minutes', max_wait => '1 hour'",
}
PUBLISH = "SELECT decided, cardinality(deliveries) FROM redrive.publish(%s, %s, %s, 'acme', destination => 'jobs', {})"
JOB = {"event_type": "jobs.many", "payload": json.loads(sys.argv[1]), "tenant": "acme", "destination": "jobs"}
ITEMS = [
    {**JOB, "event_id": "many-keep", "if_pending": "keep", "priority": 3},
    {**JOB, "event_id": "many-debounce", "debounce": "10 minutes", "max_wait": "1 hour"},
]
with psycopg.connect(os.environ["REDRIVE_LEDGER"], autocommit=True) as db:
    results = {
        name: db.execute(PUBLISH.format(options), (f"jobs.{name}", sys.argv[1], json.dumps(name))).fetchone()
        for name, options in OPTIONS.items()
    }
    results["many"] = db.execute("SELECT n, decided FROM redrive.publish_many(%s)", (json.dumps(ITEMS),)).fetchall()
print(json.dumps(results))
