"""The Redis client shared by the stream and BullMQ adapters."""

import contextlib
import re
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import urlsplit

from redis import exceptions
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from redrive.brokers.adapters.failures import BrokerErrorFactory
from redrive.brokers.broker import BrokerError, Hazard
from redrive.brokers.settings import QueueSettings
from redrive.domain.outcome import Category
from redrive.errors import ConfigError
from redrive.worker.queues.redis_failover import is_replica_error, reconnect_after_failover
from redrive.worker.queues.url import SINGLE_REDIS_HINT

_CLUSTER_ERRORS: Final = (exceptions.AskError, exceptions.ClusterDownError, exceptions.ClusterCrossSlotError)
_CLUSTER_TEXT: Final = re.compile(r"^(?:MOVED|ASK|CLUSTERDOWN|CROSSSLOT) |in cluster mode|in a cluster node")
_SENTINEL_TEXT: Final = re.compile("unknown command .(?:xadd|xlen|xautoclaim|exists|hget|select).", re.IGNORECASE)


def create_client(settings: QueueSettings, **options: Any) -> Any:
    """Return an unconnected client that never retries, because hidden retries would hide duplicates."""
    url = settings.resolve_url()
    parts = urlsplit(url)
    if not re.fullmatch("[0-9]*", parts.path.strip("/")):  # the client would silently use database 0
        raise ConfigError(f"queues.{settings.name}: the path of url must be a database number", param="queues")
    if parts.scheme == "rediss":
        options.update(ssl_check_hostname=True, ssl_ca_certs=settings.ca_file)
        options.update(ssl_certfile=settings.cert_file, ssl_keyfile=settings.key_file)
    options.update(socket_timeout=settings.timeout, socket_connect_timeout=settings.timeout)
    try:
        client: Any = Redis.from_url(url, retry=Retry(NoBackoff(), 0), protocol=2, **options)
        client.connection_pool.make_connection()  # validates the options without connecting
    except TypeError, ValueError, exceptions.RedisError:
        raise ConfigError(f"queues.{settings.name}: url has an invalid query option", param="queues") from None
    reconnect_after_failover(client.connection_pool)
    return client


async def persistence_hazards(client: Any, failures: BrokerErrorFactory) -> list[Hazard]:
    """Report a server that has no append-only file, or that may evict a queue's keys."""
    with translate_errors(failures):
        try:
            server = await client.info()
        except exceptions.ResponseError:  # INFO can be renamed or denied
            return []
    hazards = []
    if not server.get("aof_enabled", 1):
        problem = "Redis has no append-only file, so a crash loses the messages written since its last snapshot"
        hazards.append(Hazard(problem, "set appendonly yes in the Redis configuration"))
    if (policy := server.get("maxmemory_policy", "")).startswith("allkeys-"):
        problem = f"Redis has maxmemory-policy {policy}, so it can evict the whole queue when its memory is full"
        hazards.append(Hazard(problem, "set maxmemory-policy noeviction in the Redis configuration"))
    return hazards


def translate(failures: BrokerErrorFactory, error: Exception) -> BrokerError:
    """Convert a client exception, keeping only its class or Redis's error code."""
    code = type(error).__name__
    if isinstance(error, exceptions.AuthenticationError | exceptions.NoPermissionError):
        return failures.error(Category.CREDENTIAL_REFUSED, code)
    if isinstance(error, _CLUSTER_ERRORS) or _CLUSTER_TEXT.search(str(error)):
        return failures.unsupported("url names a Redis Cluster node, which redrive does not support", SINGLE_REDIS_HINT)
    if isinstance(error, exceptions.ResponseError):
        if command := _SENTINEL_TEXT.search(str(error)):
            problem = f"the server reports an {command[0]}; url may name a Sentinel, which redrive does not support"
            return failures.unsupported(problem, SINGLE_REDIS_HINT)
        if "used memory > 'maxmemory'" in str(error):
            return failures.blocked("Redis has reached maxmemory")
        if is_replica_error(error):
            return failures.error(Category.CONNECT, "the server is a read-only replica")
        code_match = re.search("WRONGTYPE|NOGROUP|MISCONF|NOREPLICAS", str(error))
        return failures.error(Category.REJECTED, code_match[0] if code_match else code)
    if isinstance(error, exceptions.TimeoutError):
        return failures.error(Category.TIMEOUT_SENT, code)
    if " connecting to " in str(error):
        return failures.error(Category.TLS if "SSL" in str(error) else Category.CONNECT, code)
    return failures.error(Category.CONNECTION_LOST, code)


@contextlib.contextmanager
def translate_errors(failures: BrokerErrorFactory) -> Iterator[None]:
    """Raise client exceptions as :class:`BrokerError`."""
    try:
        yield
    except (exceptions.RedisError, OSError) as error:
        raise translate(failures, error) from None
