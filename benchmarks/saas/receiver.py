"""Runs ``receiver.mjs``, which serves every endpoint, verifies signatures and counts webhooks."""

import hashlib
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from benchmarks.saas.certificates import write_certificates
from benchmarks.saas.conditions import DOMAIN, KEEP_ALIVE_S, RESPONSE_S
from benchmarks.scenario import RunFailed


def host_name(endpoint: int) -> str:
    return f"hooks-{endpoint}.{DOMAIN}"


def signing_key(endpoint: int) -> bytes:
    """Derive an endpoint's key from its host name, as the receiver does."""
    return hashlib.sha256(host_name(endpoint).encode()).digest()


@dataclass(frozen=True, slots=True)
class ReceiverCounters:
    delivered: int
    duplicates: int
    unsigned: int
    throttled: int
    handshakes: int
    last_delivered_at: float


class Receiver:
    """The receiver's process, which exits when its input is closed."""

    def __init__(self, node: Path, folder: Path) -> None:
        self.ca_file, identity_file = folder / "root.pem", folder / "receiver.pem"
        write_certificates(f"*.{DOMAIN}", ca_file=self.ca_file, identity_file=identity_file)
        options = {"identity": str(identity_file), "responseMs": RESPONSE_S * 1000, "keepAliveS": KEEP_ALIVE_S}
        command = (node, Path(__file__).with_suffix(".mjs"), json.dumps(options))
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.port = int(self._read_line())

    def url(self, endpoint: int) -> str:
        return f"https://{host_name(endpoint)}:{self.port}/hooks"

    def reset(self, throttling: int = 0) -> None:
        """Close all connections, reset the counters, and make the first ``throttling`` endpoints respond with 429."""
        self._request(str(throttling))

    def counters(self) -> ReceiverCounters:
        """Return the counters. Raises ``RunFailed`` if a webhook arrived twice or without a valid signature."""
        counters = ReceiverCounters(**json.loads(self._request("")))
        if counters.duplicates or counters.unsigned:
            raise RunFailed(f"the receiver got duplicate or unsigned webhooks: {counters}")
        return counters

    def _request(self, line: str) -> str:
        print(line, file=self.process.stdin, flush=True)
        return self._read_line()

    def _read_line(self) -> str:
        if not self.process.stdout or not (line := self.process.stdout.readline()):
            raise RunFailed("the receiver exited")
        return line
