"""A Django project that runs the same two tasks on any of the compared queues."""

import json
import os
from dataclasses import asdict, dataclass
from typing import Self

_VARIABLE = "BENCH_DEPLOYMENT"


@dataclass(frozen=True, slots=True)
class Deployment:
    """The configuration that the project's processes read from their environment."""

    queue: str
    url: str
    is_persistent: bool = False
    broker_url: str = ""

    @classmethod
    def load(cls) -> Self:
        return cls(**json.loads(os.environ[_VARIABLE]))

    def variables(self) -> dict[str, str]:
        return {_VARIABLE: json.dumps(asdict(self)), "DJANGO_SETTINGS_MODULE": f"{__name__}.settings"}
