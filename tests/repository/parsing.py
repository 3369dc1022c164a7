"""What redrive parses from people, files and receivers, as functions of bytes that may raise only the errors named.

`test_parsing.py` feeds them random text.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.support.fake_transport import Rig

from redrive.config.settings import load
from redrive.domain.event_filter import EventFilter
from redrive.domain.identity import delivery_id, from_text
from redrive.domain.limits import Rate
from redrive.domain.payload import parse_json_bytes
from redrive.domain.retry_after import parse_retry_after
from redrive.domain.text import strip_bom
from redrive.domain.values import duration_us
from redrive.errors import RedriveError
from redrive.webhooks.signing import verify
from redrive.webhooks.url import parse_url


def _text(function: Callable[[str], object]) -> Callable[[bytes], object]:
    return lambda data: function(data.decode("utf-8", "surrogateescape"))


def _configuration(data: bytes) -> object:
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "redrive.toml").write_bytes(data)
        return load(environ={}, cwd=Path(folder))


def _response(data: bytes) -> object:
    async def exchange() -> object:
        rig = Rig()
        try:
            answer = rig.start()
            rig.feed([data[:7], data[7:]])
            rig.connection.connection_lost(None)
            return await asyncio.wait_for(answer, 5)
        finally:
            for end in rig.ends:
                end.close()

    return asyncio.run(exchange())


def _signature(data: bytes) -> object:
    headers = {"webhook-id": "msg_1", "webhook-timestamp": "1", "webhook-signature": data.decode("latin-1")}
    return verify("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", headers, b"{}", now=1.0)


TARGETS: Final[dict[str, Callable[[bytes], object]]] = {
    "configuration": _configuration,
    "delivery-id": _text(lambda text: from_text("dlv", text)),
    "duration": _text(duration_us),
    "event-filter": _text(EventFilter.parse),
    "json": lambda data: parse_json_bytes(strip_bom(data), unique_keys=True),
    "key": _text(lambda text: delivery_id("handler", "tenant", text)),
    "rate": _text(Rate.parse),
    "response": _response,
    "retry-after": lambda data: parse_retry_after(data, 1_700_000_000_000_000),
    "signature": _signature,
    "url": _text(parse_url),
}
"""By name. Each returns a value or raises a :class:`RedriveError`, which says what is wrong."""

SAMPLES: Final[dict[str, list[bytes]]] = {
    "configuration": [
        b'slots = 5\n[limits.tenant.acme]\nrate = "5/s"\n',
        b'[profile.prod]\nledger = "sqlite:///x.db"\n',
    ],
    "delivery-id": [b"dlv_7gyxqycwp4ts0w4r45pg89tepj"],
    "duration": [b"1h30m", b"500ms", b"1.5h", b"2 s"],
    "event-filter": [b"order.*", b"order.paid", b"*"],
    "json": [b'{"a": [1, 2.5e3, "\\ud83d\\ude00", null]}', b"[[[[1e400]]]]"],
    "key": [b"user-7"],
    "rate": [b"5/s", b"100/min", b"30/10s"],
    "response": [b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", b"HTTP/1.0 503 x\r\nRetry-After: 5\r\n\r\n"],
    "retry-after": [b"120", b"Fri, 31 Dec 1999 23:59:59 GMT", b"Friday, 31-Dec-99 23:59:59 GMT"],
    "signature": [b"v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="],
    "url": [b"https://example.com:8443/hooks?a=b", b"http://[::1]/", b"https://xn--bcher-kva.example/"],
}


def try_one(name: str, data: bytes) -> None:
    """Any other error than ours is a defect."""
    with contextlib.suppress(RedriveError):
        TARGETS[name](data)
