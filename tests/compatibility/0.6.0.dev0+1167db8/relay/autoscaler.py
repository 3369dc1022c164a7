"""Wait for a ticket, as an autoscaler does, and print it."""

import os

import redis
from shop import QUEUE

with redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=90) as broker:
    print(broker.blmove(QUEUE, QUEUE, 60, "LEFT", "LEFT"))
