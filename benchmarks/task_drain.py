"""``sqlite_task_drain``: a typed no-op task against the plain handler of ``sqlite_drain``, on identical ledgers."""

from __future__ import annotations

import argparse

import drain
from common import Figures, child, ledger_url

from redrive import Redrive, WorkerSettings


def typed(arguments: argparse.Namespace) -> Figures:
    app = Redrive(ledger_url(arguments.file), worker=WorkerSettings(slots=arguments.slots))

    @app.task(name="noop")
    async def noop(n: int) -> None:
        pass

    return drain.measure(app, arguments)


if __name__ == "__main__":
    child({"fill-ours": drain.fill_ours, "ours": typed, "fill-peer": drain.fill_ours, "peer": drain.ours})
