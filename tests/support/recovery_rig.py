"""Failing jobs and webhooks, and the steps that run a recovery to its end."""

import html
import re
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from starlette.testclient import TestClient
from tests.support.console_rig import BUSY, INVALID, ConsoleRig
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import Policy
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND

SLOW = full_policy(max_attempts=3, max_age=DAY, base=8 * HOUR, cap=8 * HOUR, floor=HOUR)
ONCE = full_policy(max_attempts=1, max_age=DAY)
TWICE = full_policy(max_attempts=2, max_age=DAY, base=SECOND, cap=SECOND)


def settled(browser: TestClient, page: Any) -> Any:
    """Refresh a page until its background task has finished."""

    def is_done() -> bool:
        nonlocal page
        if "aria-busy" in page.text:
            page = browser.get(html.unescape(re.findall(r'href="([^"]*)" data-key="r"', page.text)[0]))
        return "aria-busy" not in page.text

    until(is_done)
    return page


def run_worker(rig: ConsoleRig) -> None:
    """Run a real worker until nothing is due, with a clock that moves so that short delays end."""
    with ThreadPoolExecutor(1) as executor:
        worker = executor.submit(rig.app.run, burst=True)
        while not worker.done():
            time.sleep(0.005)
            rig.desk.pass_time(SECOND // 20)
        worker.result()
    rig.desk.pass_time(SECOND)


def exhaust_attempts(rig: ConsoleRig) -> None:
    """Run jobs with the policy ``TWICE`` until they have no attempt left."""
    for _ in range(TWICE.max_attempts):
        run_worker(rig)
        rig.desk.pass_time(MINUTE)


def finish(rig: ConsoleRig) -> None:
    """Run everything that a recovery has started."""
    for _ in range(4):  # a burst worker does not advance replays
        rig.desk.pass_time(SECOND)
        for replay in rig.app.releases.list_running():
            rig.app.releases._step(replay.id)
    run_worker(rig)


class Jobs:
    """A handler that raises until it is fixed, and counts its effects."""

    def __init__(self, rig: ConsoleRig) -> None:
        self.rig, self.effects = rig, Counter[str]()
        self.error: type[Exception] | None = KeyError

        @rig.app.handler("job", policy=SLOW)
        async def job(ctx: Any, payload: dict[str, str]) -> None:
            if self.error:
                raise ValueError if payload["key"] == "other" else self.error
            self.effects[payload["key"]] += 1

    def enqueue(self, key: str, tenant: str = "acme", policy: Policy = SLOW) -> None:
        self.rig.app.enqueue("job", {"key": key}, key=key, tenant=tenant, policy=policy)


def fail_webhooks(rig: ConsoleRig, tenant: str = "acme", *, dead: int = 2, waiting: int = 2) -> None:
    rig.publish(dead, tenant)
    rig.work(INVALID)
    rig.publish(waiting, tenant)
    rig.work(BUSY)
    rig.desk.pass_time(2 * SECOND)
