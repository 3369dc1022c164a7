"""The example alert rules, and queries to a Prometheus server."""

import json
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

from tests.support.waiting import DEADLINE_S

ALERTS = Path(__file__).parents[2] / "examples" / "monitoring" / "alerts.yml"


def query(address: str, expression: str) -> list[float] | None:
    """Return the values of an instant query, or None while Prometheus is starting."""
    try:
        with urlopen(
            f"http://{address}/api/v1/query?{urlencode({'query': expression})}", timeout=DEADLINE_S
        ) as response:
            return [float(sample["value"][1]) for sample in json.load(response)["data"]["result"]]
    except HTTPError as response:
        response.close()
        return None
    except OSError:
        return None
