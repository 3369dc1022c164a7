"""Connection setup: DNS lookup, SSRF check, TCP connect and TLS handshake.

Each step has its own timeout within the total, and each failure identifies its step. No request bytes are written here,
so every failure is unsent.

Every resolved address is checked, and one blocked address rejects the host. Connections use the checked IP address,
never the name, which prevents DNS rebinding. The same applies to the CONNECT request sent to a proxy, unless
it is set to connect by name: the checks still run, but the proxy's own lookup decides the address.
"""

import asyncio
import errno
import ipaddress
import logging
import os
import socket
import ssl
from collections.abc import Sequence
from typing import Final

from redrive.process import fork
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.observation import Fault, Phase, TransportFailure
from redrive.webhooks.sender.handshake import Handshaker
from redrive.webhooks.sender.pool import EndpointPool, Pools
from redrive.webhooks.sender.protocol import SenderConnection
from redrive.webhooks.sender.proxy import open_tunnel
from redrive.webhooks.sender.request import HttpEndpoint, IPAddress, Proxy, Timeouts
from redrive.webhooks.sender.resolver import Resolver, ResolverBusy, literal_address, public_name
from redrive.webhooks.sender.tcp_keepalive import enable_probes
from redrive.webhooks.sender.tls import TlsContexts, key_material_failure, tls_code
from redrive.webhooks.sender.tls_transport import TlsSession, TlsTransport

MAX_ADDRESSES: Final = 8
"""Maximum number of addresses to try per attempt. The SSRF check still covers all resolved addresses."""
_LOCAL_ERRORS = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL, errno.EAGAIN))
_CONNECTION_LOST_ERRORS = frozenset((errno.ECONNRESET, errno.ECONNABORTED, errno.EPIPE, errno.ENOTCONN))
_GAI_ERROR_NAMES = {getattr(socket, name): name for name in dir(socket) if name.startswith("EAI_")}
_PUBLIC_ONLY: Final = AddressPolicy()
_LOCAL_DOMAINS: Final = frozenset(
    ("arpa", "consul", "corp", "home", "internal", "intranet", "lan", "local", "localdomain", "localhost", "svc")
)
_log = logging.getLogger("redrive.webhooks")


class DialFailed(Exception):
    """A connection setup step failed. Wraps the :class:`TransportFailure`."""

    def __init__(self, failure: TransportFailure) -> None:
        super().__init__(failure)
        self.failure = failure


def _dial_error(phase: Phase, fault: Fault, detail: str) -> DialFailed:
    return DialFailed(TransportFailure(phase, fault, sent=False, detail=detail))


class Dialler:
    """Opens connections."""

    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._contexts = TlsContexts()
        self._handshaker = Handshaker()

    def close(self) -> None:
        """Stop the handshake threads."""
        self._handshaker.close()

    async def dial(
        self, pools: Pools, pool: EndpointPool, timeouts: Timeouts, total_at: float
    ) -> SenderConnection | TransportFailure:
        """Open a connection for ``pool`` or return the failure. ``total_at`` is the deadline in event loop time.

        The caller must hold a pool slot, and transfers it to the connection on success.
        """
        endpoint = pool.endpoint
        try:
            context = self._tls_context(endpoint)
            # This step paces a burst, which would otherwise start a lookup thread for every host at once.
            session = None if context is None else await self._start_handshake(context, endpoint, total_at)
            addresses = await self._targets(endpoint, timeouts, total_at)
            sock = await self._connect_any(endpoint, addresses, timeouts, total_at)
            if session is not None:
                await self._finish_handshake(session, sock, min(pools.loop.time() + timeouts.tls, total_at))
            return await self._start_transport(pools, pool, sock, session)
        except DialFailed as exc:
            if exc.failure.detail in ("EMFILE", "ENFILE"):
                pools.evict(pools.slots_in_use)
            return exc.failure

    # -- steps -----------------------------------------------------------------------------------

    def _tls_context(self, endpoint: HttpEndpoint) -> ssl.SSLContext | None:
        if endpoint.scheme != "https":
            return None
        try:
            return self._contexts.get(endpoint.tls)
        except OSError as exc:
            raise DialFailed(key_material_failure(exc, endpoint.tls)) from None
        except ValueError:  # an invalid file path
            raise _dial_error(Phase.TLS, Fault.OURS, "key_material") from None

    async def _targets(self, endpoint: HttpEndpoint, timeouts: Timeouts, total_at: float) -> Sequence[IPAddress | str]:
        """Return the checked addresses to try or, for a proxy that connects by name, the host's name."""
        by_name = endpoint.proxy is not None and endpoint.proxy.by_name and literal_address(endpoint.host) is None
        try:
            addresses = await self._allowed_addresses(endpoint, timeouts, total_at)
        except DialFailed as exc:
            # On some networks, only the proxy can resolve public names.
            is_unresolved = exc.failure.phase is Phase.DNS and exc.failure.fault is not Fault.OURS
            if not (by_name and is_unresolved and _has_public_name(endpoint)):
                raise
            return [endpoint.host]
        has_direct = any(is_direct(endpoint.proxy, address) for address in addresses)
        return [endpoint.host] if by_name and not has_direct else addresses

    async def _allowed_addresses(self, endpoint: HttpEndpoint, timeouts: Timeouts, total_at: float) -> list[IPAddress]:
        """Resolve the host and return its addresses, failing if SSRF protection blocks any of them."""
        literal = literal_address(endpoint.host)
        if literal is not None:
            resolved = [literal]
        else:
            name = endpoint.host if endpoint.local_names else public_name(endpoint.host)
            resolved = await self._resolve(name, endpoint.port, timeouts, total_at)
        allowed_addresses: list[IPAddress] = []
        for text in resolved:
            try:
                address = ipaddress.ip_address(text)
            except ValueError:
                raise _dial_error(Phase.DNS, Fault.REFUSED, "bad_answer") from None
            if isinstance(address, ipaddress.IPv6Address) and address.scope_id is not None:
                raise _dial_error(Phase.GUARD, Fault.FORBIDDEN, "zone")
            reason = endpoint.guard(address)
            if reason is not None:
                raise _dial_error(Phase.GUARD, Fault.FORBIDDEN, reason)
            allowed_addresses.append(address)
        await self._refuse_excluded(endpoint, allowed_addresses, timeouts, total_at)
        return allowed_addresses[:MAX_ADDRESSES]

    async def _refuse_excluded(
        self, endpoint: HttpEndpoint, addresses: list[IPAddress], timeouts: Timeouts, total_at: float
    ) -> None:
        """Fail if an address belongs to an excluded host, or might. The failure does not identify that host."""
        excluded = endpoint.excluded
        if excluded is None or not (candidates := list(filter(excluded.applies_to, addresses))):
            return
        if endpoint.host in excluded.names:  # a second lookup could return other addresses of the same service
            raise _dial_error(Phase.GUARD, Fault.FORBIDDEN, "private")
        for name in excluded.names:
            literal = literal_address(name)
            try:
                resolved = [literal] if literal else await self._resolve(name, endpoint.port, timeouts, total_at)
            except DialFailed as exc:
                _log.error(
                    "private endpoints on port %d are not called until %s resolves (%s); fix its DNS record, or "
                    "change or remove its internal destination",
                    endpoint.port,
                    name,
                    exc.failure.detail,
                )
                raise _dial_error(Phase.DNS, Fault.OURS, "address_check") from None
            if any(excluded.matches(address, resolved) for address in candidates):
                raise _dial_error(Phase.GUARD, Fault.FORBIDDEN, "private")

    async def _resolve(self, host: str, port: int, timeouts: Timeouts, total_at: float) -> list[str]:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout_at(min(loop.time() + timeouts.dns, total_at)):
                addresses = await self._resolver.resolve(host, port)
        except TimeoutError:
            raise _dial_error(Phase.DNS, Fault.TIMEOUT, "dns") from None
        except ResolverBusy:
            raise _dial_error(Phase.DNS, Fault.OURS, "resolver_busy") from None
        except socket.gaierror as exc:
            is_local_error = exc.errno == getattr(socket, "EAI_MEMORY", None)
            code = _GAI_ERROR_NAMES.get(exc.errno or 0, "EAI")
            raise _dial_error(Phase.DNS, Fault.OURS if is_local_error else Fault.REFUSED, code) from None
        except OSError as exc:
            fault = Fault.OURS if exc.errno in _LOCAL_ERRORS else Fault.REFUSED
            raise _dial_error(Phase.DNS, fault, _errno_name(exc)) from None
        except RuntimeError:  # no thread could be started
            raise _dial_error(Phase.DNS, Fault.OURS, "no_thread") from None
        if not addresses:
            raise _dial_error(Phase.DNS, Fault.REFUSED, "EAI_NODATA")
        return addresses

    async def _connect_any(
        self, endpoint: HttpEndpoint, addresses: Sequence[IPAddress | str], timeouts: Timeouts, total_at: float
    ) -> socket.socket:
        """Open a TCP connection or proxy tunnel to the first address that accepts it."""
        loop = asyncio.get_running_loop()
        deadline = min(loop.time() + timeouts.connect, total_at)
        failure: DialFailed | None = None
        for remaining in range(len(addresses), 0, -1):
            address = addresses[-remaining]
            now = loop.time()
            # Split the remaining time, so that an unresponsive address cannot use all of it.
            address_deadline = deadline if remaining == 1 else now + (deadline - now) / remaining
            try:
                if is_direct(endpoint.proxy, address):
                    return await self._connect(str(address), endpoint.port, address_deadline)
                return await self._tunnel(endpoint, address, address_deadline, timeouts, total_at)
            except DialFailed as exc:
                # Prefer a remote failure over a local resource error on a later address.
                if failure is None or exc.failure.fault is not Fault.OURS:
                    failure = exc
                if loop.time() >= deadline or exc.failure.fault is Fault.MALFORMED:
                    break
        assert failure is not None  # there is always at least one address
        raise failure

    async def _connect(self, address: str, port: int, until: float) -> socket.socket:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        sock: socket.socket | None = None
        try:
            sock = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            enable_probes(sock)
            await _connect_socket(sock, address, port, until)
        except BaseException as exc:
            if sock is not None:
                sock.close()
            if isinstance(exc, TimeoutError) and exc.errno is None:
                raise _dial_error(Phase.CONNECT, Fault.TIMEOUT, "connect") from None
            if isinstance(exc, OSError):
                raise _dial_error(Phase.CONNECT, _connect_fault(exc), _errno_name(exc)) from None
            raise
        return sock

    async def _tunnel(
        self, endpoint: HttpEndpoint, address: IPAddress | str, until: float, timeouts: Timeouts, total_at: float
    ) -> socket.socket:
        proxy = endpoint.proxy
        assert proxy is not None
        try:
            literal = literal_address(proxy.host)
            if literal is None:
                literal = (await self._resolve(proxy.host, proxy.port, timeouts, total_at))[0]
            sock = await self._connect(literal, proxy.port, until)
        except DialFailed as exc:
            raise _dial_error(Phase.PROXY, Fault.OURS, exc.failure.detail) from None
        try:
            async with asyncio.timeout_at(until):
                failure = await open_tunnel(sock, address, endpoint.port, proxy.authorization)
        except BaseException as exc:
            sock.close()
            if isinstance(exc, TimeoutError) and exc.errno is None:
                raise _dial_error(Phase.PROXY, Fault.TIMEOUT, "connect") from None
            if isinstance(exc, OSError):
                raise _dial_error(Phase.PROXY, Fault.LOST, _errno_name(exc)) from None
            raise
        if failure is not None:
            sock.close()
            raise DialFailed(failure)
        return sock

    async def _start_handshake(self, context: ssl.SSLContext, endpoint: HttpEndpoint, until: float) -> TlsSession:
        try:
            async with asyncio.timeout_at(until):
                return await self._handshaker.start(context, endpoint.host.rstrip("."))
        except (OSError, ValueError) as exc:
            raise _dial_error(Phase.TLS, *_tls_fault(exc)) from None

    async def _finish_handshake(self, session: TlsSession, sock: socket.socket, until: float) -> None:
        try:
            async with asyncio.timeout_at(until):
                await self._handshaker.finish(session, sock)
        except BaseException as exc:
            sock.close()
            if isinstance(exc, OSError):
                raise _dial_error(Phase.TLS, *_tls_fault(exc)) from None
            raise

    async def _start_transport(
        self, pools: Pools, pool: EndpointPool, sock: socket.socket, session: TlsSession | None
    ) -> SenderConnection:
        loop = asyncio.get_running_loop()
        connection = SenderConnection(pools, pool, sock, secure=session is not None)
        fork.register_after_fork(connection, fork.detach)
        protocol = connection if session is None else TlsTransport(session, connection)
        try:
            # The transport now owns the socket and closes it on every path.
            await loop.create_connection(lambda: protocol, sock=sock)
        except BaseException as exc:
            connection.abandon()
            if isinstance(exc, OSError):
                raise _dial_error(Phase.CONNECT, _connect_fault(exc), _errno_name(exc)) from None
            raise
        finally:
            if not isinstance(loop, asyncio.BaseEventLoop):
                # uvloop closes the descriptor itself, but detaches the socket object only if the transport outlives
                # create_connection. Otherwise the object would later close a reused descriptor.
                sock.detach()
        return connection


def is_direct(proxy: Proxy | None, address: IPAddress | str) -> bool:
    """Return whether a connection to this address bypasses the proxy."""
    if proxy is None:
        return True
    return proxy.public_only and not isinstance(address, str) and _PUBLIC_ONLY._judge(address) is not None


def _has_public_name(endpoint: HttpEndpoint) -> bool:
    """Return whether a host could be public, judging by its name alone."""
    name = endpoint.host.rstrip(".").lower()
    _, dot, domain = name.rpartition(".")
    is_excluded = endpoint.excluded is not None and name in endpoint.excluded.names
    return bool(dot) and domain[:1].isalpha() and domain not in _LOCAL_DOMAINS and not is_excluded


async def _connect_socket(sock: socket.socket, address: str, port: int, until: float) -> None:
    """Connect to an IP address, or raise ``TimeoutError`` at the event loop time ``until``.

    uvloop's ``sock_connect`` would first wait for one of its four DNS threads.
    """
    error = sock.connect_ex((address, port))
    if error in (errno.EINPROGRESS, errno.EINTR):
        if not _is_connected(sock):  # a receiver or proxy on this host has usually accepted already
            loop, writable = asyncio.get_running_loop(), asyncio.Event()
            loop.add_writer(sock, writable.set)
            try:
                async with asyncio.timeout_at(until):
                    await writable.wait()
            finally:
                loop.remove_writer(sock)
        error = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error:
        raise OSError(error, os.strerror(error))


def _is_connected(sock: socket.socket) -> bool:
    try:
        sock.getpeername()
    except OSError:
        return False
    return True


def _tls_fault(exc: OSError | ValueError) -> tuple[Fault, str]:
    if isinstance(exc, ssl.SSLError):
        return tls_code(exc)
    if isinstance(exc, TimeoutError):
        return Fault.TIMEOUT, "tls" if exc.errno is None else _errno_name(exc)
    if isinstance(exc, OSError):
        return (Fault.OURS if exc.errno in _LOCAL_ERRORS else Fault.LOST), _errno_name(exc)
    return Fault.REFUSED, "server_name"  # not a valid TLS server name


def _connect_fault(exc: OSError) -> Fault:
    """Classify a connect error. ``OURS`` means a local problem, such as running out of file descriptors."""
    if exc.errno in _LOCAL_ERRORS:
        return Fault.OURS
    if exc.errno in _CONNECTION_LOST_ERRORS:
        return Fault.LOST
    return Fault.TIMEOUT if exc.errno == errno.ETIMEDOUT else Fault.REFUSED


def _errno_name(exc: OSError) -> str:
    if exc.errno is None:
        return "eof" if isinstance(exc, ConnectionError) else type(exc).__name__
    return errno.errorcode.get(exc.errno, f"errno_{exc.errno}")
