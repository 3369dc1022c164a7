"""``python -m tests.outcomes.play SEED URL`` prints a scenario's observations as JSON, and the worker's own errors."""

import gc
import json
import logging
import os
import sys

from tests.outcomes.scenario import generate
from tests.outcomes.simulated_time import SimulatedTime


def main(seed, url):
    gc.disable()
    logging.getLogger().setLevel(logging.CRITICAL)
    for name in ("asyncio", "redrive.worker", "redrive.alerts"):
        logging.getLogger(name).setLevel(logging.ERROR)
    logging.getLogger("redrive.repair").setLevel(logging.WARNING)
    clock = SimulatedTime(seed)
    from tests.outcomes.world import World

    return clock.loop.run_until_complete(World(generate(seed), url, clock).play())


if __name__ == "__main__":
    json.dump(main(int(sys.argv[1]), sys.argv[2]), sys.stdout)
    sys.stdout.flush()
    os._exit(0)  # jobs may still hang
