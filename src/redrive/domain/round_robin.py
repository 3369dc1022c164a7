"""Weighted round robin that keeps its position between claims."""


def allocate_leases(
    weights: dict[int, int], last: int, left: int, count: int
) -> tuple[dict[int, int], tuple[int, int] | None]:
    """Distribute ``count`` leases among tenants, and return the allocation and the position to resume from.

    Tenants take turns in the order of ``weights``, each getting its weight in leases. With weights A=2 and B=1, four
    leases go to A A B A. The result is ``{A: 3, B: 1}`` and ``(A, 1)``, since one lease of A's turn remains. Pass that
    position as ``last`` and ``left`` next time, so that many small calls allocate the same as one large call. The
    position is None if there are no tenants.
    """
    allocation = dict.fromkeys(weights, 0)
    if left:
        allocation[last] = min(left, count)
        if count <= left:
            return allocation, (last, left - count)
    rounds, remainder = divmod(count - left, sum(weights.values()) or 1)
    order = [*(tenant_id for tenant_id in weights if tenant_id != last or not left), *([last] if left else ())]
    resume_position = (order[-1], 0) if order else None
    for tenant_id in order:
        extra = min(weights[tenant_id], remainder)
        allocation[tenant_id] += rounds * weights[tenant_id] + extra
        if extra:
            resume_position = (tenant_id, weights[tenant_id] - extra)
        remainder -= extra
    return allocation, resume_position
