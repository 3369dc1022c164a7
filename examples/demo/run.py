"""``make demo``: deliver, fail, crash and recover against a real receiver, then prove what happened.

    python examples/demo/run.py                  in a temporary folder
    python examples/demo/run.py --keep FOLDER    in that folder, which is kept
    python examples/demo/run.py --check FOLDER   only the cross-check, on a kept folder

Exits 0 only if the cross-check finds no violation.
"""

import argparse
import base64
import hashlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import show
from checker.evidence import ProducerLog
from evidence import LEDGER, PRODUCER, CrossCheck, Evidence, Kill
from scenario import ANSWERS, INVOICES, LEASE_S, ORDERS, REPEATS, SLOW_S, TENANT, application, events, register
from scenario import worker_environment as environment

from receiver import Receiver, RecordedRequest
from redrive import Conflict, Redrive
from redrive.domain.identity import event_id, to_text

LIMIT_S = 55.0
WORKER = Path(__file__).with_name("worker.py")


def main() -> int:
    parser = argparse.ArgumentParser(description="deliver, fail, crash and recover; then prove what happened")
    parser.add_argument("--keep", nargs="?", const="", metavar="FOLDER", help="keep the ledger and the logs")
    parser.add_argument("--check", type=Path, metavar="FOLDER", help="only cross-check a folder saved with --keep")
    options = parser.parse_args()
    if options.check is not None:
        if not (options.check / LEDGER).is_file():
            parser.error(f"{options.check} holds no {LEDGER}")
        return finish(CrossCheck.of(options.check))
    if options.keep is None:
        with tempfile.TemporaryDirectory(prefix="redrive-demo-") as temporary:
            return demo(Path(temporary))[0]
    folder = Path(options.keep or tempfile.mkdtemp(prefix="redrive-demo-")).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.iterdir()):
        parser.error(f"{folder} is not empty")
    status, example = demo(folder)
    show.look_further(folder, example)
    return status


def demo(folder: Path) -> tuple[int, str]:
    """Run the demo. Return the exit status and the ID of the delivery whose timeline was shown."""
    started_at = time.monotonic()
    secret = "whsec_" + base64.b64encode(os.urandom(32)).decode()
    with Receiver(folder, script=ANSWERS, secrets=[secret]) as receiver, application(folder, receiver.port) as app:
        app.init()
        names = register(app, {path[1:]: receiver.url(path) for path in ANSWERS})
        show.setting(receiver.port)
        publish(app, folder)
        kill = crash(folder, app, receiver, secret)
        if not kill.received:
            raise SystemExit("demo: the worker was killed with nothing in flight")
        show.crashed(kill)
        recover(folder, receiver.port, secret, started_at)
        receiver.stop()
        evidence = Evidence.read(app, names, receiver.requests())
        show.outcomes(evidence)
        example = show.timeline(app, evidence)
        show.dead_letters(app, names)
    return finish(CrossCheck.of(folder), time.monotonic() - started_at), example


def publish(app: Redrive, folder: Path) -> None:
    """Publish everything, some of it twice, and one event with a payload that changed."""
    batch = events()
    log = ProducerLog(folder / PRODUCER)
    for event in batch:
        log.tried(event=to_text("evt", event_id(TENANT, str(event.event_id))))
    started_at = time.monotonic()
    accepted = app.publish_many(batch)
    elapsed_s = time.monotonic() - started_at
    # The producer's independent record of acknowledged events.
    for event, publication in zip(batch, accepted, strict=True):
        log.acknowledged(publication.deliveries, hashlib.sha256(event.payload).hexdigest(), publication.event_id)
    log.close()
    deliveries = sum(len(publication.deliveries) for publication in accepted)
    republished = app.publish_many(batch[:REPEATS])
    repeated = sum(not publication.created for publication in republished)
    refused = 0
    try:
        app.publish("order.paid", b'{"order": "A-0000", "total_cents": 1}', event_id="order-0", tenant=TENANT)
    except Conflict:
        refused = 1
    show.published(len(batch), deliveries, elapsed_s, repeated, refused)
    if (len(batch), repeated, refused) != (ORDERS + INVOICES, REPEATS, 1):
        raise SystemExit("demo: deduplication did not work")


def crash(folder: Path, app: Redrive, receiver: Receiver, secret: str) -> Kill:
    """Start a worker and SIGKILL it while requests are in flight."""
    worker = start(folder, receiver.port, secret)
    try:
        request_count = wait_for_moment(worker, receiver)
    finally:
        worker.kill()
        worker.wait()
    return Kill.read(app, worker.pid, request_count, receiver.requests())


def wait_for_moment(worker: subprocess.Popen[bytes], receiver: Receiver) -> int:
    """Wait until most events have had one attempt and a retry is in flight."""
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline and worker.poll() is None:
        requests = receiver.requests()
        if len(requests) >= ORDERS + ORDERS // 2 and retrying(requests):
            return len(requests)
        time.sleep(0.01)
    raise SystemExit("demo: the worker exited or timed out before a retry was in flight")


def retrying(requests: list[RecordedRequest]) -> bool:
    since = time.time_ns() // 1000 - int(SLOW_S / 2 * 1e6)
    recent = [request for request in requests[-100:] if request["at_us"] > since and request["path"] == "/flaky"]
    return any(request["n"] > 1 and request["answer"] == 200 for request in recent)


def recover(folder: Path, port: int, secret: str, demo_started_at: float) -> None:
    """Run a second worker until all retries and expired leases are processed."""
    started = time.monotonic()
    worker = start(folder, port, secret)
    try:
        with show.working(f"worker {worker.pid} is draining; the killed worker's leases expire after {LEASE_S:g} s"):
            status = worker.wait(LIMIT_S - (started - demo_started_at))
    except subprocess.TimeoutExpired:
        raise SystemExit("demo: the second worker did not finish in time") from None
    finally:
        worker.kill()
        worker.wait()
    if status != 0:
        raise SystemExit(f"demo: the second worker failed with status {status}")
    show.recovered(worker.pid, time.monotonic() - started)


def start(folder: Path, port: int, secret: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, str(WORKER), str(folder), str(port)], env=environment(secret))


def finish(check: CrossCheck, elapsed_s: float | None = None) -> int:
    show.cross_check(check, elapsed_s)
    return 0 if check.ok else 1


if __name__ == "__main__":
    sys.exit(main())
