"""Publish a job with and without its destination, and print the results as JSON: ``python calls.py EVENT_ID``."""

import json
import os
import sys

import psycopg

PUBLISH = """SELECT cardinality(deliveries), redrive.warning(event_id) IS NOT NULL
             FROM redrive.publish('export.start', '{}', %s, 'acme', destination => %s)"""
with psycopg.connect(os.environ["REDRIVE_LEDGER"], autocommit=True) as db:
    print(json.dumps([db.execute(PUBLISH, (f'"{sys.argv[1]}-{name}"', name)).fetchone() for name in ("jobs", None)]))
