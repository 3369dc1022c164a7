"""Sessions that need brokers, a server or Django. Each is a subfolder of a baseline, with a ``session.txt``.

    python -m tests.compatibility.scenarios 0.6.0.dev0+1167db8 [SCENARIO ...]

This command records their output with the baseline's own source. No ledger is recorded: the tests run the commands
marked ``[released]`` with that source again, and the other commands with the current code.
"""

from __future__ import annotations

import secrets
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.compatibility import record, transcript
from tests.support.services.brokers import AWS_ENVIRONMENT, MotoServer, RabbitServer, RedisServer
from tests.support.services.django6 import django6_python
from tests.support.services.postgres import PostgresServer

SERVERS: Final = {"redis_url": RedisServer, "rabbitmq_url": RabbitServer, "sqs_url": MotoServer}
"""The brokers, by the name of their fixture. A session reads the URL from the same name in upper case."""


@dataclass(frozen=True)
class Needs:
    """The environment of a scenario."""

    services: tuple[str, ...] = ()
    dialects: tuple[str, ...] = ("sqlite", "postgresql")
    django: bool = False


NEEDS: Final = {
    "celery": Needs(("redis_url",)),
    "client": Needs(),
    "copy": Needs(("database", "rabbitmq_url"), dialects=("sqlite",)),
    "django": Needs(django=True),
    "import": Needs(("rabbitmq_url", "sqs_url", "redis_url")),
    "messages": Needs(("rabbitmq_url",)),
    "rehearse": Needs(("redis_url",)),
    "relay": Needs(("redis_url",)),
    "sql": Needs(dialects=("postgresql",)),
}


def play(
    scenario: Path,
    dialect: str,
    folder: Path,
    source: Path,
    service_url: Callable[[str], str],
    variables: Mapping[str, str] | None = None,
) -> list[transcript.Step]:
    """Run a scenario's commands in an empty folder. ``service_url`` returns the URL for a fixture's name."""
    needs = NEEDS[scenario.name]
    environment = {
        **AWS_ENVIRONMENT,
        **{name.upper(): service_url(name) for name in needs.services},
        "REDRIVE_LEDGER": service_url("database") if dialect == "postgresql" else f"sqlite:///{folder}/shop.db",
        "QUEUE_PREFIX": secrets.token_hex(4),  # the brokers are shared
        **(variables or {}),
    }
    transcript.lay_out(scenario, folder)
    commands = [step.command for step in transcript.read(scenario / "session.txt")]
    return transcript.play(commands, folder, source, environment, django6_python() if needs.django else sys.executable)


def main(version: str, *names: str) -> None:
    """Record the named scenarios of a baseline, or all of them. Each runs repeatedly to find the values that vary."""
    with ExitStack() as stack:
        source = Path(stack.enter_context(TemporaryDirectory()))
        record.extract(record.commits()[version], source)
        postgres = stack.enter_context(PostgresServer.start(durable=False))
        broker = cache(lambda name: stack.enter_context(SERVERS[name]()))

        def service_url(name: str) -> str:
            return postgres.url(postgres.create_database()) if name == "database" else broker(name).url

        for name in names or [path.parent.name for path in (record.HERE / version).glob("*/session.txt")]:
            scenario, runs = record.HERE / version / name, []
            for dialect in NEEDS[name].dialects * 2:
                with TemporaryDirectory() as folder:
                    runs.append(play(scenario, dialect, Path(folder), source / "src", service_url))
                for step in (step for step in runs[-1] if step.status):
                    print(f"{name} on {dialect}: `{step.command}` exited with {step.status}\n{step.stderr}")
            transcript.write(scenario / "session.txt", transcript.merged(*runs))
            if NEEDS[name].django:
                library = record.run(source, "django_surface", "redrive.contrib.django", interpreter=django6_python())
                record.write_library(scenario, library)


if __name__ == "__main__":
    main(*sys.argv[1:])
