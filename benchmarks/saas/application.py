"""The redrive application of both producers and workers."""

from benchmarks.saas.workers import ENCRYPTION_KEY_VARIABLE
from redrive import Redrive
from redrive.webhooks.guard import AddressPolicy


def application(url: str, receiver_port: int = 0) -> Redrive:
    """Return an application with default settings, except that SSRF protection allows the receiver."""
    if not receiver_port:
        return Redrive(url)
    app = Redrive(url, endpoint_address_policy=AddressPolicy.build(["127.0.0.1/32"], [receiver_port]))
    app.configure_webhooks(secret_keys=[f"env:{ENCRYPTION_KEY_VARIABLE}"])
    return app


def sensitive_application(url: str) -> Redrive:
    """Return an application whose tasks are sensitive."""
    return Redrive(url, secret_keys=[f"env:{ENCRYPTION_KEY_VARIABLE}"], task_defaults={"sensitive": True})
