"""Runs tests of one transactional job, and prints their median times. The first test is not counted."""

import json
import statistics
import sys
import time

from sqlalchemy import create_engine
from sqlalchemy.orm import Session

import redrive
from redrive.testing import Sandbox


def main(database_url: str, ledger: str, tests: str) -> None:
    app = redrive.Redrive()
    app.handler("work")(lambda ctx, payload: None)
    engine = create_engine(database_url.replace("postgresql:", "postgresql+psycopg:"))
    added_s, whole_s = [], []
    for _ in range(int(tests) + 1):
        started_at = time.perf_counter()
        with Sandbox(app, ledger=ledger or None) as sandbox:
            entered_at = time.perf_counter()
            with Session(engine) as session, session.begin():
                app.enqueue("work", key=1, connection=session)
            sandbox.drain()
            sandbox.assert_enqueued("work", disposition="delivered", times=1)
            body_s = time.perf_counter() - entered_at
        whole_s.append(time.perf_counter() - started_at)
        added_s.append(whole_s[-1] - body_s)
    figures = {"added_ms": statistics.median(added_s[1:]) * 1000, "whole_ms": statistics.median(whole_s[1:]) * 1000}
    print(json.dumps({"module": redrive.__file__, **figures}))


if __name__ == "__main__":
    main(*sys.argv[1:])
