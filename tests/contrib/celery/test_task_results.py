"""The failures and successes that a real Celery worker reports, on each pool."""

import signal
from pathlib import Path

import pytest
import redis
from tests.support.celery_shop import Shop
from tests.support.cli_rig import ok
from tests.support.waiting import until

pytestmark = pytest.mark.full
KILL_AT_ACK = """
import kombu
kombu.Message.ack_log_error = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
"""


def open_keys(shop: Shop) -> list[str]:
    return sorted(letter.key for letter in shop.app.operations.dead_letters().items)


def test_expected_and_private_failures_and_the_arguments_of_a_retry_are_not_stored(shop: Shop) -> None:
    shop.configure(capture={"store_error_message": True})
    with shop.celery_worker("--pool", "solo"):
        shop.send("expected")
        shop.send("private")
        task_id = shop.send("give_up", "swordfish")
        until(lambda: task_id in open_keys(shop))
    (letter,) = shop.dead_letters(1)
    message = shop.app.operations.attempts(letter.delivery)[0].message
    assert "give_up" in message
    assert "swordfish" not in message


@pytest.mark.parametrize(("pool", "acks_late"), [("threads", True), ("gevent", False), ("solo", False)])
def test_exception_that_escapes_celery_is_captured(shop: Shop, pool: str, acks_late: bool) -> None:
    shop.configure(celery={"task_acks_late": acks_late})
    calls = [("unstored",), ("broken_handler",), ("leave", True), ("leave", False)]
    task_ids = [shop.send(*call) for call in calls]
    for _ in calls if pool == "solo" else ():
        with shop.celery_worker("--pool", pool) as worker:  # such an exception can end a solo worker
            until(lambda: worker.poll() is not None or len(open_keys(shop)) == len(calls))
            worker.terminate()
            worker.wait(60)
    with shop.celery_worker("--pool", pool):
        task_ids.append(shop.send("charge", 1))
        until(lambda: open_keys(shop) == sorted(task_ids))
    with redis.Redis.from_url(shop.settings["broker_url"]) as client:
        assert client.llen(shop.queue) == 0


@pytest.mark.parametrize("pool", ["prefork", "gevent"])
@pytest.mark.parametrize("acks_late", [False, True])
def test_cold_shutdown_either_requeues_or_captures_a_running_task(shop: Shop, pool: str, acks_late: bool) -> None:
    shop.configure(celery={"task_acks_late": acks_late})
    with shop.celery_worker("--pool", pool, REMAP_SIGTERM="SIGQUIT") as worker:
        shop.send("wait")
        shop.send("wait")
        until(lambda: len(shop.completed()) == 2)
        # Celery cancels only the tasks that its main process knows to have started, and waits for the others.
        until(lambda: len(list(Path().glob("accepted-*"))) == 2)
        worker.send_signal(signal.SIGTERM if acks_late else signal.SIGQUIT)
        worker.wait(60)
    Path("fixed").touch()
    with shop.celery_worker():
        last = shop.send("charge", 1)
        until(lambda: last in open_keys(shop))
    reruns, captured = len(shop.completed()) - 2, len(open_keys(shop)) - 1
    assert reruns + captured == 2


@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent"])
def test_task_that_finishes_during_a_warm_shutdown_is_not_captured(shop: Shop, pool: str) -> None:
    with shop.celery_worker("--pool", pool) as worker:
        shop.send("wait")
        until(shop.completed)
        worker.terminate()
        until(lambda: "Warm shutdown" in Path("celery.log").read_text())
        Path("fixed").touch()
        worker.wait(60)
    assert shop.app.operations.verify().checked == 0


@pytest.mark.promise("celery-shutdown-keeps-failures")
def test_failure_is_reported_before_its_message_is_acknowledged(shop: Shop) -> None:
    Path("killed.py").write_text(Path("shop.py").read_text() + KILL_AT_ACK)
    with shop.celery_worker("--pool", "threads", module="killed") as worker:
        task_id = shop.producer.send_task("killed.fail_late").id
        assert worker.wait(60) == -signal.SIGKILL
    with shop.celery_worker():
        assert until(lambda: open_keys(shop)) == [task_id]


def test_first_run_that_outlives_its_connection_closes_the_dead_letter_of_the_second(
    shop: Shop, rabbitmq_url: str
) -> None:
    shop.settings["broker_url"] = shop.producer.conf.broker_url = rabbitmq_url
    shop.configure()
    with shop.celery_worker():
        task_id = shop.send("outlive")
        until(shop.completed)
        shop.producer.control.broadcast("disconnect", {"queue": shop.queue})
        assert until(lambda: open_keys(shop)) == [task_id]
        Path("fixed").touch()
        until(lambda: not open_keys(shop))


@pytest.mark.promise("celery-replay-needs-evidence")
def test_replay_has_the_result_of_the_replacement(shop: Shop) -> None:
    shop.configure(celery={"result_backend": shop.settings["broker_url"]})
    shapes = ("task", "chain", "group", "chord", "nested")
    with shop.celery_worker(), shop.redrive_worker():
        for shape in shapes:
            shop.send("delegate", shape, 1)
            # A later task of its own chain fails, which is not the replay's failure.
            later = shop.producer.signature("shop.decline", immutable=True, task_id=f"after-{shape}")
            shop.send("delegate", shape, 2, chain=[later])
        shop.dead_letters(2 * len(shapes))
        Path("fixed").touch()
        replay = shop.replay()
        until(lambda: len(open_keys(shop)) == 2 * len(shapes))
        until(lambda: shop.app.plans.show(replay.id).delivered >= len(shapes))
    timelines = [ok("show", letter.delivery).out for letter in shop.dead_letters(1)]
    assert sum("belongs to a chord" in timeline for timeline in timelines) == 2
    replay = shop.app.plans.show(replay.id)
    assert (replay.delivered, replay.failed) == (len(shapes), len(shapes))


@pytest.mark.parametrize("broker", ["redis_url", "rabbitmq_url", "sqs_url"])
def test_retried_or_redelivered_success_closes_the_dead_letter(
    shop: Shop, broker: str, request: pytest.FixtureRequest
) -> None:
    shop.settings["broker_url"] = request.getfixturevalue(broker).replace("http", "sqs")
    if broker == "sqs_url":
        options = {"region": "us-east-1", "is_secure": False, "wait_time_seconds": 1, "visibility_timeout": 5}
        shop.settings["broker_transport_options"] = options
    shop.producer.conf.update(shop.settings)
    shop.configure(capture={})
    with shop.celery_worker():
        for expected in (["redelivered", "retried"], []):
            for name in ("redelivered", "retried"):
                shop.send("recover", kwargs={"tenant": name}, task_id=name)
            until(lambda keys=expected: open_keys(shop) == keys)
            Path("fixed").touch()
