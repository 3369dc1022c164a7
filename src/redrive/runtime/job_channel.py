"""The connection between a worker and the child process that runs its ``isolate=True`` jobs."""

import asyncio
import base64
import dataclasses
import json
import socket
from typing import Any, Final

from redrive.domain.delivery import Lease, SensitiveLease
from redrive.domain.outcome import Category, ExceptionText, Flag, Outcome, OutcomeKind
from redrive.domain.results import EncodedResult
from redrive.process import fork

_OUTCOME_FIELDS: Final = tuple(field.name for field in dataclasses.fields(Outcome))


class JobChannel:
    """A socket that carries lines of JSON. The child reports that it is ready, then sends one outcome per lease.

    Methods raise :class:`ConnectionError` if the other process has exited.
    """

    _CHUNK_BYTES: Final = 256 * 1024

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self.memory_bytes = 0
        """The child's resident memory after its last attempt, or 0 if it has no memory limit."""
        sock.setblocking(False)
        sock.set_inheritable(False)
        fork.register_after_fork(sock, fork.detach)  # a forked copy would hide this process's exit from the other

    async def send(self, message: object) -> None:
        """Send one message."""
        await asyncio.get_running_loop().sock_sendall(self._socket, json.dumps(message).encode() + b"\n")

    async def receive(self) -> Any:
        """Wait for one message."""
        line = bytearray()
        while not line.endswith(b"\n"):
            if not (chunk := await asyncio.get_running_loop().sock_recv(self._socket, self._CHUNK_BYTES)):
                raise ConnectionResetError
            line += chunk
        return json.loads(line)

    async def send_lease(self, lease: Lease, worker_name: str | None) -> None:
        """Ask the child to run an attempt."""
        fields = [{"base64": base64.b64encode(item).decode()} if isinstance(item, bytes) else item for item in lease]
        await self.send([worker_name, lease.is_sensitive, *fields])

    async def receive_lease(self) -> tuple[Lease, str | None]:
        """Wait for the next attempt to run, and return it with the name of the worker."""
        worker_name, is_sensitive, *fields = await self.receive()
        lease = (SensitiveLease if is_sensitive else Lease)._make(
            base64.b64decode(value["base64"]) if isinstance(value, dict) else value for value in fields
        )
        return lease, worker_name

    async def send_outcome(self, outcome: Outcome, memory_bytes: int = 0) -> None:
        """Report an attempt's outcome to the worker, with the child's resident memory if it has a limit."""
        fields = {name: getattr(outcome, name) for name in _OUTCOME_FIELDS}  # asdict would copy every value
        result = outcome.result and (outcome.result.json, outcome.result.omitted)
        await self.send(fields | {"result": result, "memory_bytes": memory_bytes})

    async def receive_outcome(self) -> Outcome:
        """Wait for the running attempt's outcome."""
        fields = await self.receive()
        self.memory_bytes = fields.pop("memory_bytes")
        fields.update(
            kind=OutcomeKind(fields["kind"]),
            category=Category(fields["category"]),
            flags=Flag(fields["flags"]),
            result=fields["result"] and EncodedResult(*fields["result"]),
            exception_text=fields["exception_text"] and ExceptionText(*fields["exception_text"]),
        )
        return Outcome(**fields)
