"""The REST parameters of a payload that is either a JSON value or bytes."""

import base64
from collections.abc import Mapping
from typing import Any

from redrive.access.request import RequestField
from redrive.errors import InvalidInput
from redrive.wire.caller import Caller
from redrive.wire.forms import JsonField
from redrive.wire.values import Base64


class PayloadForm:
    """An argument of type ``bytes | Any``, which is sent as ``payload`` or as ``payload_base64``."""

    def __init__(self, field: RequestField) -> None:
        bytes_description = "Base64 bytes of an event or imported message to send instead of `payload`."
        self.fields = {
            "payload": JsonField(Any, field.description),
            "payload_base64": JsonField(Base64, bytes_description, accepts_null=True),
        }

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Return the payload. A missing one is refused, so that an undefined variable cannot become null."""
        if sent.get("payload_base64") is not None:
            return sent["payload_base64"]
        if "payload" not in sent:
            raise InvalidInput("payload is missing", param="payload", hint="set payload or payload_base64")
        return sent["payload"]

    def write(self, argument: Any) -> dict[str, Any]:
        """Return the parameter that suits the payload's type."""
        if isinstance(argument, bytes | bytearray | memoryview):
            return {"payload_base64": base64.b64encode(argument).decode()}
        return {"payload": argument}
