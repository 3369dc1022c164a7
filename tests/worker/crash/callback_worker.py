"""A worker of the crash scenario that also has a failing job and its callback. Its argument is the folder."""

import asyncio
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.worker.crash.scenario import Scenario, application, begin_user_transaction

from redrive import Context, Permanent, Redrive


def with_callback(folder: Path) -> Redrive:
    scenario = Scenario.load(folder)
    app = application(folder, scenario)
    app.worker_settings = replace(app.worker_settings, solo_children=0)

    @app.handler("doomed", max_attempts=1, on_failure="cleanup")
    async def doomed(ctx: Context, payload: Any) -> None:
        await app.enqueue_async("plain", key=ctx.delivery_id)
        await asyncio.sleep(scenario.lease / 2)  # long enough for a heartbeat
        raise Permanent("rejected")

    @app.handler("cleanup", policy=scenario.policy())
    def cleanup(ctx: Context, payload: Any) -> None:
        """Commit an effect together with the callback's success, so that only a second callback could repeat it."""
        assert ctx.failure is not None
        conn, placeholder = begin_user_transaction(app.url)
        try:
            conn.execute(f"INSERT INTO effect (delivery) VALUES ({placeholder})", (ctx.failure.delivery_id,))
            ctx.complete_in(conn)
            conn.commit()
        finally:
            conn.close()

    return app


if __name__ == "__main__":
    with with_callback(Path(sys.argv[1])) as worker:
        worker.run(until_idle=True)
