"""Create the named marker files and remove the others."""

import sys
from pathlib import Path

for name in ("outage", "slow", "crash", "hourly"):
    Path(name).unlink(missing_ok=True)
for name in sys.argv[1:]:
    Path(name).touch()
