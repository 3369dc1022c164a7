"""Division of claims among first attempts, retries and replays."""

from redrive.domain.ports import LaneDemand


class Lanes:
    """Divides a worker's claims among three lanes: first attempts, retries and replays.

    The fraction ``share`` of claimed work is split evenly between retries and replays. Lanes get whole claims rather
    than part of each, because a throttled claim often returns a single lease, which would always go to the lane served
    first. The ledger gives unused quota to the other lanes.
    """

    def __init__(self, share: float) -> None:
        """Set the fraction ``share`` of claimed deliveries for which retries or replays are preferred to new work."""
        self._share = share
        self._retry_credit = 0.0
        self._replay_credit = 0.0
        """The numbers of deliveries that retries and replays are owed, which grow with every claim."""

    def wants(self, count: int) -> LaneDemand:
        """Choose whether the next claim of ``count`` deliveries prefers first attempts, retries or replays.

        Retries and replays each earn half of ``share`` of every claim as credit. The one with more credit gets the
        whole claim once that credit covers half of it.
        """
        self._retry_credit += count * self._share / 2
        self._replay_credit += count * self._share / 2
        if max(self._retry_credit, self._replay_credit) < count / 2 or not self._share:
            return LaneDemand(count)
        if self._retry_credit >= self._replay_credit:
            self._retry_credit -= count
            return LaneDemand(0, count, 0)
        self._replay_credit -= count
        return LaneDemand(0, 0, count)

    def refund(self, demand: LaneDemand) -> None:
        """Undo the accounting for a claim that found nothing, so that its lane keeps the turn.

        A throttled destination makes empty claims recur in a fixed pattern, which could take every turn of one lane.
        """
        earned = sum(demand) * self._share / 2
        self._retry_credit += demand.retry - earned
        self._replay_credit += demand.redrive - earned
