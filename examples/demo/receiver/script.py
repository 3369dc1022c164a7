"""Validates and evaluates response scripts. See the package's docstring for the format."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

Answer = Mapping[str, Any]
Script = Mapping[str, Mapping[str, Any]]
OK: Final[Answer] = {"status": 200}


class ResponseScript:
    """The test receiver's scripted responses for each URL path. Raises :class:`ValueError` if the script is invalid."""

    def __init__(self, script: Script) -> None:
        self._paths = {path: _parse_shares(path, entry) for path, entry in script.items()}

    def answer(self, path: str, delivery: str, n: int) -> Answer:
        """Return the response to a delivery's ``n``-th request to a path, counting from 1.

        A hash of the delivery's ID selects one of the path's response lists, so a delivery always gets the same list.
        The last response repeats.
        """
        buckets = self._paths.get(path) or self._paths.get("*")
        if buckets is None:
            return OK
        digest = hashlib.sha256(delivery.encode("latin-1", "replace")).digest()
        position = int.from_bytes(digest[:6], "big") / 2**48
        responses = next(responses for upper_bound, responses in buckets if position < upper_bound)
        return responses[min(n, len(responses)) - 1]


def _parse_shares(path: str, entry: Mapping[str, Any]) -> list[tuple[float, Sequence[Answer]]]:
    """Parse a path's script into ``(cumulative fraction of deliveries, responses)`` buckets."""
    if set(entry) == {"answers"}:
        return [(2.0, _check_responses(path, entry["answers"]))]
    if set(entry) != {"share"}:
        raise ValueError(f"{path}: specify either answers or share")
    buckets: list[tuple[float, Sequence[Answer]]] = []
    upper_bound = 0.0
    for fraction, responses in entry["share"].items():
        if fraction != "default":
            if not 0 <= float(fraction) <= 1:
                raise ValueError(f"{path}: a share must be 0 to 1, not {fraction}")
            upper_bound += float(fraction)
            buckets.append((upper_bound, _check_responses(path, responses)))
    if upper_bound > 1 + 1e-9:
        raise ValueError(f"{path}: the shares add up to more than 1")
    return [*buckets, (2.0, _check_responses(path, entry["share"].get("default", [OK])))]


def _check_responses(path: str, responses: Sequence[Answer]) -> Sequence[Answer]:
    if not responses:
        raise ValueError(f"{path}: the script lists no responses")
    for response in responses:
        kinds = {"status", "hang_s", "rst", "close"} & set(response)
        extra_keys = set(response) - kinds - {"effect"}
        allowed = {"headers", "delay_s", "body"} if kinds == {"status"} else set()
        if len(kinds) != 1 or not extra_keys <= allowed:
            raise ValueError(f"{path}: invalid response: {response!r}")
        if "status" in kinds and not 200 <= response["status"] <= 599:
            raise ValueError(f"{path}: status must be 200 to 599, not {response['status']}")
    return responses
