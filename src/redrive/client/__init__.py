"""Python client for the REST API, with the same methods, records and exceptions as :class:`~redrive.Redrive`.

Example::

    shop = Client("https://ops.example.com", token)
    shop.publish("order.paid", {"order": "A-1"}, event_id="A-1")
    shop.operations.dead_letter_counts()
"""

from redrive.client.client import Client as Client
