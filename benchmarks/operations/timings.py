"""The times of one ledger's calls, and their comparison between two ledgers."""

import enum
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from fnmatch import fnmatch
from typing import Final, NamedTuple

SHOWN: Final = 10
NOISE_S: Final = 0.005
"""Growth is calculated as if a faster call had taken this long."""


class Kind(enum.Enum):
    """Decides how a call's time is judged."""

    READ = "pages and reading calls"
    """Limited to a second."""
    CHANGE = "changes"
    BULK_READ = "calls that must read the whole ledger, or a selection that grows with it"


class Refused(Exception):
    """The product refused a call, so its time is no measurement."""


class SampleComplete(Exception):
    """Stops a long call after a fixed amount of work."""


class Call(NamedTuple):
    """Identifies the same call on both ledgers."""

    interface: str
    user: str
    name: str
    case: str = ""

    def __str__(self) -> str:
        return " ".join(self).strip()


@dataclass
class Timings:
    """The results on one ledger."""

    pattern: str = "*"
    """Wildcard pattern of the calls to make."""
    seconds: dict[Call, float] = field(default_factory=dict)
    kinds: dict[Call, Kind] = field(default_factory=dict)
    refusals: dict[Call, str] = field(default_factory=dict)
    untimed: dict[str, str] = field(default_factory=dict)
    """The reason for each operation, command or page that is left out on purpose."""

    def measure[T](self, call: Call, kind: Kind, function: Callable[[], T]) -> T | None:
        """Time a call, and return its result unless it was refused."""
        if not fnmatch(str(call), self.pattern):
            return None
        started_at = time.monotonic()
        try:
            result = function()
        except SampleComplete:
            result = None
        except Refused as refusal:
            self.refusals[call] = str(refusal)
            return None
        except Exception as error:
            error.add_note(f"while timing {call}")
            raise
        self.seconds[call], self.kinds[call] = time.monotonic() - started_at, kind
        return result

    def unexpected_refusals(self, smaller: Timings) -> list[str]:
        """Return the refusals of calls that a smaller ledger accepted, and of operations that have no other case.

        Other refusals are expected: the tests' cases include invalid calls, and changes that an earlier case has made.
        """
        timed = {call[:3] for call in self.seconds}
        return [
            f"{call}: {reason}"
            for call, reason in self.refusals.items()
            if call[:3] not in timed or call in smaller.seconds
        ]

    def slowest(self, kind: Kind, *interfaces: str) -> float:
        """Return the longest time in milliseconds."""
        calls = [call for call in self.seconds if self.kinds[call] is kind and call.interface in interfaces]
        return 1000 * max(self.seconds[call] for call in calls)


def print_worst(small: Timings, large: Timings, count: int = SHOWN) -> None:
    """Print the worst calls of each kind by time and by growth. An operation appears once, with its worst case."""

    def growth(call: Call) -> float:
        return large.seconds[call] / max(small.seconds[call], NOISE_S) if call in small.seconds else 0

    for kind in Kind:
        calls = [call for call in large.seconds if large.kinds[call] is kind]
        for order, key in (("time", large.seconds.__getitem__), ("growth", growth)):
            print(f"    Worst {kind.value}, by {order} (small ledger, large ledger, growth):")
            for call in _first_of_each_name(sorted(calls, key=key, reverse=True))[:count]:
                before_ms, after_ms = 1000 * small.seconds.get(call, 0), 1000 * large.seconds[call]
                print(f"    {before_ms:>7,.0f} ms {after_ms:>7,.0f} ms {growth(call):>6.1f}x  {call}")
    print("    Not timed:")
    for reason in dict.fromkeys(large.untimed.values()):
        print(f"      {reason}: {', '.join(name for name in large.untimed if large.untimed[name] == reason)}")


def _first_of_each_name(calls: Iterable[Call]) -> list[Call]:
    first: dict[str, Call] = {}
    for call in calls:
        first.setdefault(call.name, call)
    return list(first.values())
