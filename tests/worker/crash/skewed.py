"""The scenario on a host whose clock is wrong: ``python -m tests.worker.crash.skewed SECONDS ROLE FOLDER [SLOTS]``.

Only what the handlers log about themselves keeps the true time: the logs are the observer's.
"""

import sys
import time
from types import SimpleNamespace

_real_time_ns, _real_time = time.time_ns, time.time


def main() -> None:
    skew_s = int(sys.argv.pop(1))
    time.time_ns = lambda: _real_time_ns() + skew_s * 1_000_000_000
    time.time = lambda: _real_time() + skew_s
    from examples.demo.checker import evidence
    from tests.worker.crash import scenario

    vars(evidence)["time"] = SimpleNamespace(time_ns=_real_time_ns)
    scenario.main()


if __name__ == "__main__":
    main()
