"""Lists the tests that no stage could run, from the JUnit XML reports in a folder.

tools/not_run.py FOLDER
"""

import sys
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))

from tests.support.services.not_run import REASON_PREFIX, SkippedTest, suite_of, summary


def read_report(report: Path) -> list[SkippedTest]:
    """Return the skipped tests of one report, without the expected failures."""
    return [
        SkippedTest(suite_of(case.get("classname", "")), skip.get("message", "").removeprefix(REASON_PREFIX))
        for case in ET.parse(report).iter("testcase")
        for skip in case.iter("skipped")
        if skip.get("type") != "pytest.xfail"
    ]


def write_report(report: Path, suite: str, requirements: Mapping[str, str]) -> None:
    """Write a report for a stage that pytest does not run. ``requirements`` maps each test to the one it lacks."""
    root = ET.Element("testsuite", name=suite)
    for test, requirement in requirements.items():
        case = ET.SubElement(root, "testcase", classname=suite, name=test)
        ET.SubElement(case, "skipped", message=REASON_PREFIX + requirement)
    report.parent.mkdir(parents=True, exist_ok=True)
    ET.ElementTree(root).write(report, encoding="utf-8")


def main() -> None:
    """Print the summary of all reports."""
    skipped = [test for report in Path(sys.argv[1]).glob("*.xml") for test in read_report(report)]
    if skipped:
        print(f"tests not run: {len(skipped)}, each listed under its first missing requirement")
        print("\n".join(summary(skipped)))


if __name__ == "__main__":
    main()
