"""Django app configuration."""

from django.apps import AppConfig


class ReceiverConfig(AppConfig):  # type: ignore[misc]
    """Configuration of the webhook inbox app."""

    name = "redrive.receiver.django"
    label = "redrive_receiver"
    verbose_name = "Received webhooks"
