"""The client of ``app.releases``. It watches a replay by polling, because only the server's side can advance one."""

import threading
import time
from collections.abc import Callable
from typing import Final

from redrive.client.remote import remote_class, remote_service
from redrive.domain.release import ReplayState
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.releases import Releases

_POLL_S: Final = 0.5


class RemoteReleases(remote_class(Releases)):  # type: ignore[misc]
    """The operations of :class:`~redrive.operations.replays.releases.Releases`."""

    def watch(
        self,
        replay_id: str,
        *,
        stop: threading.Event,
        wait_s: float,
        seen: Callable[[ReplayView], None],
        actor: str = "",
    ) -> ReplayView:
        """Poll a replay until it finishes or halts, ``stop`` is set, or it stalls for ``wait_s`` seconds."""
        plans = remote_service(Plans, self._http)
        deadline, last_progress = time.monotonic() + wait_s, None
        while True:
            view = plans.show(replay_id, actor=actor)
            seen(view)
            if view.progress != last_progress:
                last_progress, deadline = view.progress, time.monotonic() + wait_s
            is_finished = not view.progress.in_flight and view.state is not ReplayState.RELEASING
            if is_finished or time.monotonic() >= deadline or stop.wait(_POLL_S):
                return view
