"""Produces a request's headers for every signature scheme other than Standard Webhooks."""

import asyncio
import contextvars
import inspect
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from redrive.errors import InvalidInput
from redrive.process.threads import DaemonExecutor
from redrive.webhooks.headers import check_signature_header
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.sender.request import received_name
from redrive.webhooks.signature_formats import (
    STANDARD,
    OutgoingWebhook,
    Scheme,
    SignatureFormat,
    SignFunction,
    check_known,
)
from redrive.worker import scopes
from redrive.worker.error_details import location_of, package_of
from redrive.worker.outcomes import error_name

THREADS_PER_TENANT: Final = 4
"""Maximum concurrent calls of one sync signing function for one tenant, including calls that have timed out."""
THREADS_PER_FUNCTION: Final = 128
"""Maximum concurrent calls of one sync signing function for all tenants."""


class SchemeHeaders(NamedTuple):
    """The headers that signature schemes add to one request."""

    headers: Sequence[tuple[bytes, bytes]] = ()
    credentials: Sequence[bytes] = ()
    """The values that functions returned. They may be tokens, so they must not be stored."""


class SchemeSigner:
    """Applies signature formats and calls signing functions. Use an instance on one event loop only."""

    def __init__(self, schemes: Mapping[str, Scheme]) -> None:
        self._schemes = schemes
        self._function_slots: defaultdict[str, asyncio.Semaphore] = defaultdict(
            partial(asyncio.Semaphore, THREADS_PER_FUNCTION)
        )
        self._tenant_slots: WeakValueDictionary[tuple[str, str], asyncio.Semaphore] = WeakValueDictionary()

    async def sign(self, names: Sequence[str], webhook: OutgoingWebhook, timeout_s: float) -> SchemeHeaders:
        """Return the headers of the named schemes, or raise :class:`SecretUnavailable`. Later headers win."""
        headers: dict[str, tuple[bytes, bytes]] = {}
        credentials: list[bytes] = []
        for name in names:
            if name == STANDARD:
                continue
            try:
                check_known([name], self._schemes)
                scheme = self._schemes[name]
                added = (
                    scheme.sign(webhook)
                    if isinstance(scheme, SignatureFormat)
                    else await self._call(name, scheme, webhook, timeout_s)
                )
                for header, value in added.items():
                    check_signature_header(header, value, with_standard=STANDARD in names)
                    headers[received_name(header)] = (header.encode(), value.encode())
            except InvalidInput as exc:
                message = f"cannot sign with {name}: {exc.message}"
                raise SecretUnavailable(message, param="signatures", hint=exc.hint) from None
            if not isinstance(scheme, SignatureFormat):
                credentials += (value.encode() for value in added.values())
        return SchemeHeaders(list(headers.values()), credentials)

    async def _call(
        self, name: str, function: SignFunction, webhook: OutgoingWebhook, timeout_s: float
    ) -> Mapping[str, str]:
        """Call a signing function. Raises :class:`InvalidInput` without its own message, which may be secret."""
        timeout = asyncio.timeout(timeout_s)
        try:
            async with timeout:
                if inspect.iscoroutinefunction(function):
                    result = scopes.call_async(function, webhook)
                else:
                    result = await self._call_in_thread(name, function, webhook)
                headers = await result if inspect.isawaitable(result) else result
        except (Exception, SystemExit) as exc:
            if timeout.expired():
                raise InvalidInput(f"the function did not return within {timeout_s:g} s") from None
            location = location_of(exc, package_of(function))
            raise InvalidInput(
                f"the function raised {error_name(exc)}{f' at {location}' if location else ''}"
            ) from None
        if not isinstance(headers, Mapping) or not headers:
            raise InvalidInput("the function must return a dict with at least one header")
        return headers

    async def _call_in_thread(self, name: str, function: SignFunction, webhook: OutgoingWebhook) -> Any:
        """Call a sync function in a new thread, so that a call that hangs occupies none of the worker's threads.

        A thread cannot be interrupted, so its slots are released when the function returns, not at the timeout.
        """
        tenant_slots = self._tenant_slots.setdefault((name, webhook.tenant), asyncio.Semaphore(THREADS_PER_TENANT))
        held_slots: list[asyncio.Semaphore] = []
        executor = DaemonExecutor(1, f"redrive-signer-{name}")

        def release(finished: asyncio.Future[Any] | None = None) -> None:
            if finished is not None and not finished.cancelled():
                finished.exception()  # otherwise asyncio logs the message of an exception raised after the timeout
            for slots in held_slots:
                slots.release()

        try:
            for slots in (tenant_slots, self._function_slots[name]):
                await slots.acquire()
                held_slots.append(slots)
            call = executor.start(
                partial(contextvars.copy_context().run, scopes.call, function, webhook, thread_ends=True)
            )
        except BaseException:
            release()
            raise
        finally:
            executor.shutdown(wait=False)
        call.add_done_callback(release)
        await asyncio.wait([call])  # unlike awaiting the call itself, this does not cancel it at the timeout
        return call.result()
