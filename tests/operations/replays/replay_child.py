"""A process that runs a replay and is killed at its n-th statement: ``replay_child URL CLOCK REDRIVE N``."""

import os
import signal
import sys
from typing import Any

from redrive.ledger.opening import open_ledger
from redrive.operations.replays.releases import Releases


class KillingTransaction:
    """A transaction in which some statement is the last."""

    def __init__(self, tx: Any, count: list[int]) -> None:
        self._tx = tx
        self._count = count

    def __getattr__(self, name: str) -> Any:
        if name in ("rows", "run", "many", "post"):
            self._count[0] -= 1
            if self._count[0] == 0:
                os.kill(os.getpid(), signal.SIGKILL)
        return getattr(self._tx, name)


def main(url: str, clock: str, redrive: str, number: str) -> None:
    ledger: Any = open_ledger(url, "test", lambda: int(clock))
    count = [int(number)]
    transact = ledger.transact_sync
    ledger.transact_sync = lambda operation, *args: transact(
        lambda tx, now: operation(KillingTransaction(tx, count), now), *args
    )
    releases = Releases(ledger)
    while True:
        releases._step(redrive)


if __name__ == "__main__":
    main(*sys.argv[1:])
