"""DNS resolution in which one unresponsive name cannot stall the others.

``getaddrinfo`` cannot be cancelled and may block for many seconds, so a lookup never waits for a thread: it takes an
idle one or starts another. Threads are limited per host and in total. Concurrent requests for a name share a lookup.
"""

import asyncio
import contextlib
import ipaddress
import queue
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from redrive.process import fork
from redrive.process.threads import start_thread

THREAD_IDLE_S: Final = 2.0
"""Seconds after which an unused lookup thread exits."""


class ResolverBusy(OSError):
    """All DNS lookup threads are busy. This is a local limit, not a failure of the destination."""


class Resolver(Protocol):
    """Turns a host name into IP addresses."""

    async def resolve(self, host: str, port: int) -> list[str]:
        """Return the addresses of ``host`` in the order to try them.

        Raises OSError, including ``socket.gaierror``, if there are none.
        """
        ...


@dataclass(slots=True, eq=False)
class _Lookup:
    host: str
    started: float
    waiters: set[asyncio.Future[list[str]]] = field(default_factory=set)


class _LookupThreads:
    """Daemon threads that are started when all others are busy, and exit when they are no longer needed."""

    def __init__(self) -> None:
        self._reset()
        fork.register_after_fork(self, _LookupThreads._reset)

    def _reset(self) -> None:
        self._calls: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)

    def start(self, call: Callable[[], None]) -> None:
        """Run ``call`` without waiting for other calls. Raises RuntimeError if no thread can be started."""
        if not self._idle.acquire(blocking=False):
            start_thread(self._run, "redrive-resolver")
        self._calls.put(call)

    def _run(self) -> None:
        while True:
            try:
                call = self._calls.get(timeout=THREAD_IDLE_S)
            except queue.Empty:
                if self._idle.acquire(blocking=False):  # otherwise a call is about to be queued for this thread
                    return
            else:
                call()
                self._idle.release()


class SystemResolver:
    """Runs ``getaddrinfo`` in up to ``max_lookups`` daemon threads, with at most two per host.

    A second lookup for a host starts only if the first has taken ``patience_s`` seconds, in case its packets were lost,
    and fewer than half of the threads are in use.
    """

    def __init__(
        self,
        *,
        max_lookups: int = 32,
        patience_s: float = 1.0,
        getaddrinfo: Callable[[str, int], list[str]] | None = None,
    ) -> None:
        self._max_lookups = max_lookups
        self._stale_after_s = patience_s
        """Seconds after which a slow lookup may be repeated, in case its packets were lost."""
        self._getaddrinfo = getaddrinfo or system_lookup
        self._in_flight: dict[str, list[_Lookup]] = {}
        self._count = 0
        """The number of running lookups for all hosts."""
        self._threads = _LookupThreads()

    async def resolve(self, host: str, port: int) -> list[str]:
        loop = asyncio.get_running_loop()
        lookup = self._join_or_start_lookup(loop, host, port)
        waiter: asyncio.Future[list[str]] = loop.create_future()
        lookup.waiters.add(waiter)
        try:
            return await waiter
        finally:
            lookup.waiters.discard(waiter)

    def _join_or_start_lookup(self, loop: asyncio.AbstractEventLoop, host: str, port: int) -> _Lookup:
        """Return the host's running DNS lookup, or start one.

        A slow lookup gets a second one beside it, but only while fewer than half of the threads are in use.
        """
        running = self._in_flight.get(host, [])
        if running:
            newest = running[-1]
            stale = loop.time() - newest.started > self._stale_after_s
            if not stale or len(running) >= 2 or self._count >= self._max_lookups // 2:
                return newest
        elif self._count >= self._max_lookups:
            raise ResolverBusy("all DNS lookup threads are busy")
        lookup = _Lookup(host, loop.time())
        self._threads.start(partial(self._run, loop, lookup, port))
        self._count += 1
        self._in_flight.setdefault(host, []).append(lookup)
        return lookup

    def _run(self, loop: asyncio.AbstractEventLoop, lookup: _Lookup, port: int) -> None:
        result: list[str] | OSError
        try:
            result = self._getaddrinfo(lookup.host, port)
        except OSError as exc:
            result = exc
        except Exception:  # such as UnicodeError; waiters must always get a result
            result = socket.gaierror(socket.EAI_NONAME, "unusable name")
        with contextlib.suppress(RuntimeError):  # the loop closed during the lookup
            loop.call_soon_threadsafe(self._finish_lookup, lookup, result)

    def _finish_lookup(self, lookup: _Lookup, result: list[str] | OSError) -> None:
        self._count -= 1
        running = self._in_flight[lookup.host]
        running.remove(lookup)
        # A successful result also serves the waiters of the other lookup for this name.
        resolved_lookups = [lookup, *running] if not isinstance(result, OSError) else [lookup]
        if not running:
            del self._in_flight[lookup.host]
        for resolved_lookup in resolved_lookups:
            for waiter in resolved_lookup.waiters:
                if waiter.done():
                    continue
                if isinstance(result, OSError):
                    waiter.set_exception(result)
                else:
                    waiter.set_result(list(result))


def literal_address(host: str) -> str | None:
    """Return the canonical address if ``host`` is an IP literal, or None if it is a name.

    Accepts every form that ``inet_aton`` and ``getaddrinfo`` do (``127.1``, ``2130706433``, ``0x7f000001``,
    ``0177.0.0.1``), so that the SSRF check sees the real address.
    """
    if ":" in host:
        with contextlib.suppress(ValueError):
            return str(ipaddress.IPv6Address(host))
    try:
        return socket.inet_ntoa(socket.inet_aton(host))
    except OSError:
        return None


def public_name(host: str) -> str:
    """Make a dotted name fully qualified, so that search domains and ``/etc/hosts`` do not apply.

    A name without a dot, such as ``localhost`` or a container name, is local and is returned unchanged.
    """
    if "." in host and not host.endswith("."):
        return host + "."
    return host


def system_lookup(host: str, port: int) -> list[str]:
    """Resolve a host for TCP with a blocking ``getaddrinfo``, and return its unique addresses in order."""
    # Passing bytes bypasses Python's IDNA codec. The name is already encoded.
    address_infos = socket.getaddrinfo(host.encode("ascii"), port, type=socket.SOCK_STREAM, proto=socket.IPPROTO_TCP)
    return list(dict.fromkeys(str(entry[4][0]) for entry in address_infos))
