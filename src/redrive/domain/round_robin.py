"""Weighted round robin, a claim at a time."""

from __future__ import annotations


def dealt(weights: dict[int, int], last: int, left: int, count: int) -> tuple[dict[int, int], tuple[int, int] | None]:
    """How many of ``count`` leases each tenant gets, and where the next deal goes on.

    Tenants take turns in the order of ``weights``, and a turn is as many leases as the tenant weighs. Four leases for
    A, which weighs 2, and B, which weighs 1, go to A A B A: that is ``{A: 3, B: 1}``, and ``(A, 1)``, since one lease
    is left of A's turn. The next deal is given these two as ``last`` and ``left``, and begins with that lease (None:
    there is nobody). So a thousand deals of one lease come to the same as one deal of a thousand.
    """
    turns = dict.fromkeys(weights, 0)
    if left:
        turns[last] = min(left, count)
        if count <= left:
            return turns, (last, left - count)
    rounds, rest = divmod(count - left, sum(weights.values()) or 1)
    order = [*(share for share in weights if share != last or not left), *([last] if left else ())]
    then = (order[-1], 0) if order else None
    for share in order:
        more = min(weights[share], rest)
        turns[share] += rounds * weights[share] + more
        if more:
            then = (share, weights[share] - more)
        rest -= more
    return turns, then
