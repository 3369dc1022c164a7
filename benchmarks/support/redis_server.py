"""A private Redis server for Celery and Dramatiq."""

from tests.support.services.brokers import RedisServer


class VolatileRedis(RedisServer):
    """Redis without an append-only file, which is its default."""

    extra_options = ("--appendonly", "no")
