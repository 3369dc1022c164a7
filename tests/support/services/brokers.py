"""Private instances of Redis, RabbitMQ and moto (an SQS emulator) on loopback ports."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from tests.support.services.needs import required
from tests.support.services.process import ServiceFailed, accepts, fast_temp_dir, free_port
from tests.support.waiting import until

AWS_ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "testing",
    "AWS_SECRET_ACCESS_KEY": "testing",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
# Kills its own process group when the server exits, or when stdin closes because the test process has ended.
_SUPERVISOR = '("$@" </dev/null; kill -KILL 0) & read -r _; kill -KILL 0'


class BrokerServer:
    """A server that runs inside a ``with`` block. Its port and data survive `kill` and `start`.

    ``tls`` is a certificate file and its key file. With it, the server also listens on ``tls_port``.
    """

    url_format: str

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        self.port, self.tls_port, self.tls = free_port(), free_port(), tls
        self.url = self.url_format.format(self.port)
        self.folder = Path(tempfile.mkdtemp(prefix="redrive-broker-", dir=fast_temp_dir()))
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        """Start the server and wait until it accepts connections."""
        raise NotImplementedError

    def kill(self) -> None:
        """Kill the server with SIGKILL."""
        while self._processes:
            with self._processes.pop() as process, contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        until(lambda: not accepts(self.port), description="the broker's port is closed")

    def restart(self) -> None:
        """Crash the server and start it again."""
        self.kill()
        self.start()

    def _spawn(self, command: Sequence[object], port: int, environment: Mapping[str, str] | None = None) -> None:
        log = self.folder / "output.log"
        with log.open("ab") as output:
            process = subprocess.Popen(
                ["/bin/sh", "-c", _SUPERVISOR, "supervisor", *map(str, command)],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                cwd=self.folder,
                env={**os.environ, **(environment or {})},
                start_new_session=True,
            )
        self._processes.append(process)
        until(lambda: process.poll() is not None or accepts(port), 240, description=f"{command[0]} listens")
        if process.poll() is not None:
            raise ServiceFailed(f"{command[0]} exited:\n{log.read_text(errors='replace')[-4000:]}")

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exc: object) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


class RedisServer(BrokerServer):
    """Redis with an append-only file."""

    url_format = "redis://127.0.0.1:{}/0"
    extra_options: Sequence[str] = ()

    def start(self) -> None:
        options = ["--bind", "127.0.0.1", "--port", self.port, "--appendonly", "yes", "--save", "", *self.extra_options]
        if self.tls:
            options += ["--tls-port", self.tls_port, "--tls-auth-clients", "no"]
            options += ["--tls-cert-file", self.tls[0], "--tls-key-file", self.tls[1]]
        self._spawn([required("Redis"), *options], self.port)


class RabbitServer(BrokerServer):
    """RabbitMQ with its own Erlang port mapper. Set ``TEST_RABBITMQ_SERVER`` to run another installation."""

    url_format = "amqp://guest:guest@127.0.0.1:{}/%2F"

    def start(self) -> None:
        program = os.environ.get("TEST_RABBITMQ_SERVER") or required("RabbitMQ")
        settings = [f"listeners.tcp.default = 127.0.0.1:{self.port}", "log.console.level = warning"]
        if self.tls:
            settings += [f"listeners.ssl.default = 127.0.0.1:{self.tls_port}", "ssl_options.verify = verify_none"]
            settings += [f"ssl_options.certfile = {self.tls[0]}", f"ssl_options.keyfile = {self.tls[1]}"]
        (self.folder / "rabbitmq.conf").write_text("\n".join(settings) + "\n")
        (self.folder / "plugins").write_text("[].\n")
        mapper = free_port()
        environment = {
            "HOME": str(self.folder),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(mapper),
            "RABBITMQ_NODENAME": "redrive@localhost",
            "RABBITMQ_DIST_PORT": str(free_port()),
            "RABBITMQ_CONFIG_FILE": str(self.folder / "rabbitmq.conf"),
            "RABBITMQ_CONF_ENV_FILE": str(self.folder / "absent"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.folder / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(self.folder / "data"),
            "RABBITMQ_LOG_BASE": str(self.folder),
            "RABBITMQ_LOGS": "-",
            # Makes the start script exec the server, which then stays in the supervisor's process group.
            "RUNNING_UNDER_SYSTEMD": "true",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1} +S 1:1 +sbwt none",
        }
        self._control = [str(Path(program).with_name("rabbitmqctl")), "--silent"], environment
        self._spawn(["epmd"], mapper, environment)
        self._spawn([program], self.tls_port if self.tls else self.port, environment)

    def control(self, *arguments: str) -> str:
        """Run ``rabbitmqctl`` on this server and return its output."""
        command, environment = self._control
        return subprocess.check_output([*command, *arguments], env=os.environ | environment, text=True, timeout=120)


class MotoServer(BrokerServer):
    """moto's SQS. It has no TLS port, and loses its queues when it restarts. Clients need `AWS_ENVIRONMENT`."""

    url_format = "http://127.0.0.1:{}"

    def start(self) -> None:
        serve = (
            "from moto.server import create_backend_app; from werkzeug.serving import run_simple;"
            # moto recounts the queue to check each message's four-day retention: 3 s per receive at a depth of 2,000.
            "from moto.sqs.models import SQSBackend;"
            "SQSBackend.is_message_valid_based_on_retention_period = lambda *arguments: True;"
            f"run_simple('127.0.0.1', {self.port}, create_backend_app('sqs'), threaded=True)"
        )
        self._spawn([sys.executable, "-c", serve], self.port, AWS_ENVIRONMENT)
