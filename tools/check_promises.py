"""Every promise has a test that shows it, and every planted fault can still be planted.

`docs/promises.toml` lists the promises: a table for each section, an ID and a sentence for each promise. A test says
which of them it shows: ``@pytest.mark.promise("id")``. This fails on a promise that no test shows in `make test`, on a
mark that names no promise, on a marked test that is skipped, and on a mutant that no longer fits its file or turns no
test of a promise red.

What this release does not do yet stands under ``["not in this release"]``, and no test may claim to show it.
"""

from __future__ import annotations

import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from known_tests import Marks, TestIndex
from tree import report, root_argument

from mutants import KEBAB, Mutant, load

INDEX = Path("docs/promises.toml")
LATER = "not in this release"
NOT_SHOWING = {"skip": "is skipped", "skipif": "may be skipped", "xfail": "is expected to fail"}


def malformed(sections: dict[str, Any]) -> Iterator[str]:
    """What is wrong with the index itself."""
    for section, promises in sections.items():
        if not isinstance(promises, dict):
            yield f"{section}: stands outside a section"
            continue
        for name, sentence in promises.items():
            if not KEBAB.fullmatch(name):
                yield f"{name}: the ID is not kebab-case"
            if not isinstance(sentence, str) or not sentence.strip():
                yield f"{name}: its promise is not a sentence"
    tables = [promises for promises in sections.values() if isinstance(promises, dict)]
    yield from (f"{name}: the ID is used twice" for name, n in Counter(i for t in tables for i in t).items() if n > 1)
    sentences = Counter(str(sentence) for table in tables for sentence in table.values())
    yield from (f"written twice: {sentence}" for sentence, n in sentences.items() if n > 1)


def untested_promises(promised: set[str], later: set[str], marked: dict[str, Marks]) -> Iterator[str]:
    """Promises without a test, and marks that show nothing."""
    always = {name for marks in marked.values() if "full" not in marks.names for name in marks.promises}
    sometimes = {name for marks in marked.values() for name in marks.promises}
    for name in sorted(promised - always):
        yield f"{name}: " + ("only `make test-full` shows it" if name in sometimes else "no test shows it")
    for test, marks in marked.items():
        yield from (f"{test} {reason}" for mark, reason in NOT_SHOWING.items() if mark in marks.names)
        for name in sorted(marks.promises - promised):
            yield f"{test} shows {name}, which is " + (LATER if name in later else f"no promise of {INDEX}")


def lacks_promise_test(mutant: Mutant, marked: dict[str, Marks]) -> bool:
    """Whether a planted fault turns no test of a promise red."""
    return not any(test.split("[", 1)[0] in marked for test in mutant.tests)


def main() -> int:
    """Exit status: 1 when a promise is not shown."""
    root = root_argument(__doc__)
    index = TestIndex(root)
    mutants, problems = load(root, index)
    sections = tomllib.loads((root / INDEX).read_text(encoding="utf-8"))
    marked = {test: marks for test, marks in index.all() if marks.promises}
    problems += malformed(sections)
    if not problems:
        later = set(sections.pop(LATER, {}))
        promised = {name for promises in sections.values() for name in promises}
        if not promised:
            problems.append("no promises: nothing was checked")
        problems += untested_promises(promised, later, marked)
        problems += [
            f"mutant {m.name}: none of its tests shows a promise" for m in mutants if lacks_promise_test(m, marked)
        ]
        summary = f"{len(promised)} promises shown by {len(marked)} tests and {len(mutants)} planted faults"
        return report("promises", problems, f"{summary}; {len(later)} {LATER}")
    return report("promises", problems, "")


if __name__ == "__main__":
    sys.exit(main())
