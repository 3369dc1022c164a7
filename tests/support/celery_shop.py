"""Runs a Celery application with real Celery and redrive workers."""

import json
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from celery import Celery
from kombu import pools
from tests.support.cli_rig import command, environment
from tests.support.waiting import until

from redrive import Redrive
from redrive.domain.limits import Rate
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import DeadLetterView
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

SHOP = Path(__file__).parents[1] / "contrib" / "celery" / "shop.py"
TIMEOUT_S = 240
CELERY_WORKER = ("worker", "--concurrency", "2", "--without-gossip", "--without-mingle", "--without-heartbeat")


class Shop:
    """The application in the current directory, with a producer and a view of its ledger."""

    def __init__(self, broker: str, **settings: Any) -> None:
        shutil.copy(SHOP, "shop.py")
        self.queue = f"q{secrets.token_hex(4)}"
        self.settings = {"broker_url": broker, "task_default_queue": self.queue, **settings}
        self.producer = Celery("shop", set_as_current=False, **self.settings)
        self.app = Redrive()
        self.configure()

    def configure(self, ledger: str = "sqlite:///redrive.db", celery: Any = None, **options: Any) -> None:
        self.app.close()
        self.app = Redrive(ledger, name=self.queue)  # tests share the broker
        all_options = {"ledger": ledger, "name": self.queue, "celery": self.settings | (celery or {}), **options}
        Path("shop.json").write_text(json.dumps(all_options))

    def close(self) -> None:
        pools.reset()
        self.producer.close()
        self.app.close()

    def send(self, name: str, *args: Any, **options: Any) -> str:
        return str(self.producer.send_task(f"shop.{name}", args, **options).id)

    @contextmanager
    def process(self, *arguments: str, log: str, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run a process, and check that it stops cleanly unless the test has waited for its end."""
        with (
            Path(log).open("ab") as file,
            subprocess.Popen(arguments, env=environment(**variables), stdout=file, stderr=file) as process,
        ):
            try:
                yield process
                was_stopped = process.returncode is not None
            finally:
                process.terminate()
                try:
                    process.wait(60)
                finally:
                    process.kill()
        assert was_stopped or process.returncode == 0, Path(log).read_text()[-3000:]

    def celery_worker(self, *options: str, module: str = "shop", **variables: str) -> Any:
        arguments = (sys.executable, "-m", "celery", "-A", module, *CELERY_WORKER, *options)
        return self.process(*arguments, log="celery.log", C_FORCE_ROOT="1", **variables)

    def redrive_worker(self, **variables: str) -> Any:
        return self.process(*command("worker", "--app", "shop:redrive_app"), log="redrive.log", **variables)

    def dead_letters(self, count: int) -> list[DeadLetterView]:
        """Wait for ``count`` open dead letters, and return them."""

        def find() -> list[DeadLetterView]:
            letters = self.app.operations.dead_letters(limit=1000).items
            return letters if len(letters) >= count else []

        return list(until(find, TIMEOUT_S))

    def replay(self, **filters: Any) -> ReplayView:
        """Replay dead letters, and wait until the replay is done or halted."""
        selection = Selection(DeadLetterFilter(**filters), allow_in_doubt=True)
        pacing = Pacing(Rate.parse("200/s"))
        replay = self.app.plans.create(selection, reason="fixed", pacing=pacing, start=True, attended=True).id

        def has_ended() -> bool:
            self.app.releases._step(replay)
            return self.app.plans.show(replay).state in ("done", "halted")

        until(has_ended, TIMEOUT_S)
        return self.app.plans.show(replay)

    def completed(self) -> list[Any]:
        path = Path("completed")
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
