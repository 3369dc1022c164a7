"""Example tests of enqueuing and handlers in a Django application."""

from __future__ import annotations

from unittest.mock import patch

from django.db import connection
from django.test import TransactionTestCase

from redrive.testing import Sandbox
from shop import jobs
from shop.models import Customer


def sandbox() -> Sandbox:
    """Create a sandbox in the test database."""
    return Sandbox(jobs.jobs, ledger=f"sqlite:///{connection.settings_dict['NAME']}")


class SignUpTest(TransactionTestCase):
    """Uses TransactionTestCase because handlers have their own connections and see only committed data."""

    def test_welcome_email_is_retried_with_the_same_id(self) -> None:
        """The retry has the same ID, so the mail server can deduplicate."""
        with sandbox() as box, patch.object(jobs, "send_mail", side_effect=[False, True]) as sent:
            assert self.client.post("/customers", {"email": "ada@example.org"}).status_code == 201
            box.assert_enqueued("welcome", times=1)
            sent.assert_not_called()  # nothing runs until drain()
            box.drain()
        assert len({call.kwargs["message_id"] for call in sent.mock_calls}) == 1
        assert sent.call_count == 2
        assert Customer.objects.get().welcomed
