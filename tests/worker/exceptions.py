"""Exceptions raised from modules with known source."""

import json
from typing import Any

SOURCE = """\
def charge(call):
    parse(call)

def parse(call):
    call("{")
"""


def load(filename: str, package: str = "shop") -> Any:
    module: dict[str, Any] = {"__name__": f"{package}.billing" if package else "__main__", "__package__": package}
    exec(compile(SOURCE, filename, "exec"), module)
    return module["charge"]


def raised(charge: Any, call: Any = json.loads) -> Exception:
    try:
        charge(call)
    except Exception as exc:
        return exc
    raise AssertionError("nothing was raised")
