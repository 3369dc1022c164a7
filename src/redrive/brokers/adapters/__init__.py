"""One adapter per broker. Each imports its client library, so it is loaded only when a queue needs it."""

from importlib import import_module

from redrive.brokers.adapters.sandbox import SandboxBroker
from redrive.brokers.broker import Broker
from redrive.brokers.settings import KINDS, QueueSettings
from redrive.errors import ConfigError
from redrive.process import fork

_ADAPTERS = {
    "bullmq": "BullMqAdapter",
    "rabbitmq": "RabbitMqAdapter",
    "redis-stream": "RedisStreamAdapter",
    "sqs": "SqsAdapter",
}


def open_broker(settings: QueueSettings) -> Broker:
    """Return an unconnected adapter. Raises :class:`ConfigError` if the extra is missing or the URL is unusable."""
    if settings.sandboxed:
        return SandboxBroker()
    if settings.adapter is not None:
        provided: Broker = settings.adapter(settings)
        return provided
    try:
        with fork.FORK_LOCK:
            if settings.kind in ("bullmq", "redis-stream"):
                import_module("redis")  # threads deadlock if they begin its import with different submodules
            module = import_module(f"{__name__}.{settings.kind.replace('-', '_')}")
    except ModuleNotFoundError as error:
        extra = KINDS[settings.kind].extra
        raise ConfigError(
            f"queues.{settings.name} needs the Python package {error.name}, which is not installed",
            param="queues",
            hint=f"install redrive with its {extra} extra: redrive[{extra}]",
        ) from None
    if settings.ca_file or settings.cert_file:
        settings.tls_context()
    broker: Broker = getattr(module, _ADAPTERS[settings.kind])(settings)
    return broker
