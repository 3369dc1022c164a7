"""Verify incoming webhooks and process each message once.

::

    inbox = Inbox()

    message = verify(secret, request.headers, body)
    with engine.begin() as connection:
        if inbox.record_if_new(connection, message.id):
            book(connection, message.json())

Works with any Standard Webhooks sender and needs no ledger. SQLAlchemy is imported only when you use ``Inbox``.
"""

from redrive.receiver.message import DUPLICATE, Message, sign, verify
from redrive.webhooks.signing import SignatureInvalid
lazy from redrive.receiver.inbox import Inbox

__all__ = ["DUPLICATE", "Inbox", "Message", "SignatureInvalid", "sign", "verify"]
