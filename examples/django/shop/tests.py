"""Example tests of tasks in a Django application."""

from unittest.mock import patch

from django.test import TransactionTestCase

from redrive.contrib.django.testing import DjangoSandbox
from shop import tasks
from shop.models import Customer


class SignUpTest(TransactionTestCase):
    """Uses TransactionTestCase because tasks have their own connections and see only committed data."""

    def test_welcome_email_is_retried_with_the_same_id(self) -> None:
        """The retry has the same ID, so the mail server can deduplicate."""
        with DjangoSandbox() as box, patch.object(tasks, "send_mail", side_effect=[False, True]) as sent:
            assert self.client.post("/customers", {"email": "ada@example.org"}).status_code == 201
            box.assert_enqueued(tasks.welcome, times=1)
            sent.assert_not_called()  # nothing runs until drain()
            box.drain()
        assert len({call.kwargs["message_id"] for call in sent.mock_calls}) == 1
        assert sent.call_count == 2
        assert Customer.objects.get().welcomed
