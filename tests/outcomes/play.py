"""``python -m tests.outcomes.play SEED URL`` prints a scenario's observations as JSON, and the worker's own errors.

With ``-`` as the seed, it reads a pickled scenario, which may be a busy one, from standard input.
"""

import gc
import json
import logging
import os
import pickle
import sys

from tests.outcomes.crossed_scenario import CrossedScenario
from tests.outcomes.scenario import Scenario, generate
from tests.outcomes.simulated_time import SimulatedTime, SteppedTime


def main(scenario, url):
    gc.disable()
    logging.getLogger().setLevel(logging.CRITICAL)
    for name in ("asyncio", "redrive.worker", "redrive.alerts"):
        logging.getLogger(name).setLevel(logging.ERROR)
    logging.getLogger("redrive.repair").setLevel(logging.WARNING)
    if isinstance(scenario, Scenario):
        clock = SimulatedTime(scenario.seed)
        from tests.outcomes.world import World
    elif isinstance(scenario, CrossedScenario):
        clock = SteppedTime(scenario.seed)
        from tests.outcomes.crossed_world import CrossedWorld as World
    else:
        clock = SteppedTime(scenario.seed)
        from tests.outcomes.busy_world import BusyWorld as World
    return clock.loop.run_until_complete(World(scenario, url, clock).play())


if __name__ == "__main__":
    chosen = pickle.load(sys.stdin.buffer) if sys.argv[1] == "-" else generate(int(sys.argv[1]))
    json.dump(main(chosen, sys.argv[2]), sys.stdout)
    sys.stdout.flush()
    os._exit(0)  # jobs may still hang
