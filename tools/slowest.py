"""Prints the slowest twenty tests of a run, from the reports (JUnit XML) that pytest wrote into a folder.

    tools/slowest.py FOLDER

A test's time holds its fixtures' too: the first one of a file pays for what the file shares.
"""

from __future__ import annotations

import sys
import xml.etree.ElementTree as ET
from pathlib import Path

MAX_ROWS = 20


def times(folder: Path) -> list[tuple[float, str, str]]:
    """Seconds, the report's name and the test, slowest first."""
    durations = [
        (float(case.get("time", 0)), report.stem, f"{case.get('classname')}::{case.get('name')}")
        for report in folder.glob("*.xml")
        for case in ET.parse(report).iter("testcase")
        if case.find("skipped") is None
    ]
    return sorted(durations, reverse=True)


def main() -> int:
    """Exit status: 1 when there is no test to tell of."""
    folder = Path(sys.argv[1])
    durations = times(folder)
    if not durations:
        print(f"slowest: no report of any test in {folder}", file=sys.stderr)
        return 1
    print(f"the slowest {min(MAX_ROWS, len(durations))} of {len(durations)} tests:")
    for seconds, report, test in durations[:MAX_ROWS]:
        print(f"{seconds:7.1f} s  {report}  {test[:150]}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
