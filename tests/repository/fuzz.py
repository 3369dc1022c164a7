"""Looks for inputs that break a parser, by what they reach in it.

    python -m tests.repository.fuzz url -max_total_time=60

The options are libFuzzer's. It ends with an error, and the input, at the first one that breaks the parser.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["redrive"]):
    from tests.repository.parsing import SAMPLES, try_one


def main() -> None:
    """Run the fuzzer on the parser that the first argument names."""
    name = sys.argv.pop(1)
    with tempfile.TemporaryDirectory() as corpus:
        for number, sample in enumerate(SAMPLES[name]):
            (Path(corpus) / str(number)).write_bytes(sample)
        atheris.Setup([*sys.argv, corpus], lambda data: try_one(name, data))
        atheris.Fuzz()


if __name__ == "__main__":
    main()
