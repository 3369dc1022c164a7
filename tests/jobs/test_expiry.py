"""Jobs that expire unless they start in time."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location, opened

from redrive import InvalidInput, JobCancelled, JobSpec, Permanent, Policy, Redrive, Retry, Snooze
from redrive.domain.units import SECOND
from redrive.health.metrics import parse_metrics
from redrive.ledger.queries.timeline import resolve_seq
from redrive.ledger.records import format_iso
from redrive.ledger.tables.pools import expiry_time
from redrive.operations.replays.preview import Selection
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.promise("job-expiry")]


class Shop:
    """An application whose handler ``ping`` has ``expires="20s"``, on a test clock."""

    def __init__(self, harness, app):
        self.harness, self.app, self.clock = harness, app, harness.clock
        self.calls, self.errors = [], []
        app.handler("ping", expires="20s")(self.handle)
        app.handler("plain")(self.handle)

    def handle(self, context, payload):
        self.calls.append(payload)
        if self.errors:
            raise self.errors.pop()

    def now(self):
        return datetime.fromtimestamp(self.clock() / SECOND, UTC)

    def wait(self, seconds):
        self.harness.pass_time(seconds * SECOND)

    def work(self):
        asyncio.run(self.app.work(burst=True))

    def reap(self):
        asyncio.run(self.app.ledger.reap(200, [0.5], []))

    def is_expired(self, job):
        view = self.app.operations.show(job.delivery_id)
        return (view.disposition, view.last_category, view.attempt) == ("no_op", "expired", 0)

    def expired_totals(self):
        metrics = [metric for metric in parse_metrics(self.app.metrics()) if "jobs_expired" in metric["name"]]
        return {sample["labels"]["handler"]: sample["value"] for metric in metrics for sample in metric["samples"]}

    def incidents(self):
        return [
            (blocker.name, blocker.severity)
            for blocker in self.app.insight.health().blockers
            if blocker.code == "expiring"
        ]


@pytest.fixture(params=LEDGERS)
def shop(request, tmp_path):
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        yield Shop(harness, app)
        harness.pass_time(SECOND)
        assert app.operations.verify().problems == ()


def test_job_that_starts_too_late_ends_as_no_op(shop):
    late = shop.app.enqueue("ping", "late")
    timed = shop.app.enqueue("plain", "timed", expires=shop.now() + timedelta(seconds=25))
    shop.app.enqueue("ping", "delayed", delay="15s")
    shop.app.enqueue("ping", "own", expires="1m")
    assert "it expires unless it starts by" in shop.app.insight.explain(late.delivery_id).next_step
    shop.wait(30)
    assert asyncio.run(shop.app.ledger.overdue())
    shop.reap()
    assert shop.is_expired(late)
    assert shop.is_expired(timed)
    shop.work()
    assert sorted(shop.calls) == ["delayed", "own"]
    assert shop.expired_totals() == {"ping": 1, "plain": 1}
    assert shop.app.insight.explain(late.delivery_id).summary == "Expired before it started"
    with pytest.raises(JobCancelled, match="expired"):
        shop.app.results.wait(late.delivery_id)


@pytest.mark.parametrize(
    "options", [{}, {"lock": "a"}, {"policy": Policy(max_age="30500ms")}], ids=["plain", "ordered", "aged"]
)
def test_worker_does_not_start_a_job_that_the_reaper_has_missed(shop, options):
    job = shop.app.enqueue("ping", **options)
    shop.wait(30)
    postpone = "UPDATE @job_options SET expiry_check_at = expiry_check_at + ?"
    shop.harness.change(postpone, 3600 * SECOND)
    shop.work()
    assert (shop.calls, shop.is_expired(job), shop.app.operations.show(job.delivery_id).fence) == ([], True, 1)
    shop.wait(1)
    shop.reap()
    shop.reap()
    assert shop.expired_totals() == {"ping": 1}


@pytest.mark.parametrize("signal", [Retry(after="1m"), Snooze("1m")], ids=["retry", "snooze"])
def test_started_job_never_expires(shop, signal):
    shop.errors.append(signal)
    shop.app.enqueue("ping", 1)
    shop.work()
    shop.wait(600)
    shop.work()
    assert shop.calls == [1, 1]


def test_replay_and_correction_never_expire(shop):
    shop.errors += [Permanent("rejected"), Permanent("rejected")]
    replayed, corrected = shop.app.enqueue("ping", 1), shop.app.enqueue("ping", 2)
    shop.work()
    shop.app.correct(corrected.delivery_id, 3, reason="wrong number")
    shop.harness.register("other", '[["ping",1]]')
    shop.app.releases.start(shop.app.plans.create(Selection(deliveries=(replayed.delivery_id,)), reason="fixed").id)
    shop.wait(60)
    shop.work()
    assert sorted(shop.calls) == [1, 1, 2, 3]


@pytest.mark.parametrize("option", ["lock", "sequence"])
@pytest.mark.critical
def test_expired_job_frees_its_key_without_a_worker_for_it(shop, option):
    foreign = {"allow_unknown": True, "policy": full_policy(), "expires": "20s", option: "a"}
    first, second = (shop.app.enqueue("unserved", number, **foreign) for number in range(2))
    shop.app.enqueue("plain", "next", **{option: "a"})
    shop.wait(21)
    shop.work()
    assert (shop.calls, shop.is_expired(first), shop.is_expired(second)) == (["next"], True, True)


def test_max_age_does_not_dead_letter_a_job_that_can_expire(shop):
    short = Policy(max_age="10s")
    job = shop.app.enqueue("ping", "late", policy=short)
    shop.app.enqueue("ping", "in time", policy=short, expires="1h")
    shop.wait(15)
    shop.reap()
    shop.wait(15)
    shop.work()
    assert (shop.calls, shop.is_expired(job), shop.expired_totals()) == (["in time"], True, {"ping": 1})


def test_new_work_is_not_merged_into_a_job_that_has_expired(shop):
    old = shop.app.enqueue("ping", 1, key="k", if_pending="keep")
    shop.wait(20)
    assert shop.app.enqueue("ping", 1, key="k", if_pending="keep").created
    shop.wait(2)
    shop.work()
    assert (shop.calls, shop.is_expired(old)) == ([1], True)


def test_debounce_moves_the_expiry_with_the_due_time(shop):
    jobs = set()
    for _ in range(6):
        jobs.add(shop.app.enqueue("ping", 1, key="k", debounce="10s").delivery_id)
        shop.wait(8)
        shop.reap()
    shop.wait(5)
    shop.work()
    assert (shop.calls, len(jobs)) == ([1], 1)


def test_merged_job_gets_the_later_expiry(shop):
    short, long, never = {"expires": "20s"}, {"expires": "60s"}, {}
    at = {"expires": shop.now() + timedelta(seconds=70)}
    pairs = [(short, short, 30), (short, long, 70), (long, short, 60), (short, at, 70), (at, short, 70)]
    pairs += [(short, never, None), (never, short, None)]
    cases = [(*way, *pair) for way in [("keep", 1), ("replace", 1), ("replace", 2)] for pair in pairs]
    start = shop.clock()
    for key, (mode, _, first, _, _) in enumerate(cases):
        shop.app.enqueue("plain", 1, key=key, if_pending=mode, **first)
    shop.wait(10)
    for key, (mode, payload, first, second, seconds) in enumerate(cases):
        job = shop.app.enqueue("plain", payload, key=key, if_pending=mode, **second)
        expires_at = shop.app.ledger.read_sync(lambda tx, job=job: expiry_time(tx, resolve_seq(tx, job.id)))
        is_restarted = payload == 2 and first is long
        assert job.created == (payload == 2)
        assert expires_at == (seconds and start + (70 if is_restarted else seconds) * SECOND), cases[key]
    shop.wait(25)
    shop.work()
    assert len(shop.calls) == len(cases) - 3


def test_expiry_that_no_job_could_meet_is_refused(shop):
    soon = shop.now() + timedelta(minutes=1)
    shop.app.enqueue("plain", key="k", if_pending="reschedule", expires=soon)
    for options in (
        {"expires": 0},
        {"expires": "soon"},
        {"expires": datetime(2100, 1, 1)},  # noqa: DTZ001
        {"expires": soon - timedelta(minutes=2)},
        {"expires": soon, "delay": "2m"},
        {"expires": soon, "at": soon},
        {"expires": soon, "key": "d", "debounce": "2m"},
    ):
        with pytest.raises(InvalidInput) as refusal:
            shop.app.enqueue("plain", **options)
        assert refusal.value.param == "expires"
    assert len(shop.app.operations.search().items) == 1
    with pytest.raises(InvalidInput):
        shop.app.handler("timed", expires=soon)


def test_batch_counts_an_expired_member_as_cancelled(shop):
    callbacks = {"on_success": JobSpec("plain", "success"), "on_complete": JobSpec("ping", "complete")}
    batch = shop.app.batch([JobSpec("ping", "late"), JobSpec("plain", "member")], **callbacks)
    shop.wait(60)
    shop.work()
    assert (shop.calls, batch.status().state, batch.status().cancelled) == (["member", "complete"], "failed", 1)


def test_producer_without_the_handler_gets_its_expiry(shop):
    with Redrive(shop.harness.url, environment="test", clock=shop.clock) as other:
        shop.work()
        job = other.enqueue("ping", "late", allow_unknown=True)
        shop.wait(15)
        other.enqueue("ping", "in time", allow_unknown=True)
    shop.wait(15)
    shop.work()
    shop.wait(1)
    shop.reap()
    assert (shop.calls, shop.is_expired(job), shop.expired_totals()) == (["in time"], True, {"ping": 1})


def test_handler_whose_jobs_all_keep_expiring_is_an_incident_until_one_runs(shop):
    def expire_jobs(count):
        for _ in range(count):
            shop.app.enqueue("ping")
        shop.wait(200)
        shop.reap()

    expire_jobs(10)
    expire_jobs(1)
    assert shop.incidents() == []
    expire_jobs(1)
    assert shop.incidents() == [("ping", "incident")]
    shop.app.enqueue("ping")
    shop.work()
    assert shop.incidents() == []
    expire_jobs(1)
    assert (shop.incidents(), shop.expired_totals()) == ([], {"ping": 13})


def test_task_defaults_and_schedules_set_the_expiry():
    schedules = {"configured": {"every": "1h", "handler": "tick", "expires": "1m"}}
    app = Redrive(task_defaults={"expires": "1s"}, schedules=schedules)
    tick = app.schedule("decorated", every="1h", expires="2m")(app.task(name="tick")(lambda: None))
    exempt = app.task(name="exempt", expires=None)(lambda: "ran")
    with Sandbox(app) as box:
        late, kept = tick.enqueue(), exempt.enqueue()
        box.clock.advance("2s")
        box.drain()
        assert (app.operations.show(late.delivery_id).is_expired, kept.result()) == (True, "ran")
        app.pause(handler="tick", reason="nothing claims it")
        box.run_for("1h")
        box.clock.advance("3m")
        box.drain()
        for name, seconds in (("configured", 60), ("decorated", 120)):
            run = app.schedules.history(name)[-1]
            view, entry = app.operations.show(run.delivery), app.operations.timeline(run.delivery)[-1]
            assert run.is_expired
            assert format_iso(view.first_queued_at + seconds * SECOND) in entry.text
    with pytest.raises(InvalidInput, match="only to jobs"):
        Redrive(schedules={"event": {"every": "1h", "event_type": "a", "destination": "b", "expires": "1m"}})


def test_expired_job_runs_no_failure_callback_and_a_callback_never_expires(shop):
    shop.errors.append(Permanent("rejected"))
    shop.app.enqueue("plain", "failed", on_failure="ping")
    late = shop.app.enqueue("plain", "late", on_failure="ping", expires="20s", delay="30s")
    shop.work()
    shop.wait(1)
    shop.app.pause(handler="ping", reason="delay the callback")
    shop.errors.append(Permanent("rejected"))
    shop.app.enqueue("plain", "second", on_failure="ping")
    shop.work()
    shop.wait(60)
    shop.app.resume(handler="ping", reason="run the callback")
    shop.work()
    assert (shop.calls, shop.is_expired(late)) == (["failed", "failed", "second", "second"], True)


@pytest.mark.full
def test_expired_job_works_with_pools_and_is_erased_if_sensitive(shop):
    with Redrive(shop.harness.url, environment="test", clock=shop.clock) as app:
        app.configure_webhooks(secret_keys="k" * 32)
        app.handler("secret", expires="20s", sensitive=True, pool="unserved")(shop.handle)
        job = app.enqueue("secret", "password", tenant="acme")
        shop.wait(21)
        shop.reap()
        assert shop.is_expired(job)
        assert shop.harness.ask("SELECT length(payload) FROM @delivery")[0][0] == 0


def test_recovery_reports_an_expired_job_as_expired(shop):
    job = shop.app.enqueue("ping")
    shop.wait(21)
    shop.reap()
    assert shop.app.plans.preview(Selection(deliveries=(job.id,))).left_out == {"expired": 1}


def test_call_with_expires_none_never_expires(shop):
    shop.work()
    shop.app.enqueue("ping", "kept", expires=None)
    shop.wait(60)
    shop.work()
    assert shop.calls == ["kept"]


def test_repeat_of_a_call_after_its_expiry_is_a_duplicate(shop):
    expires = shop.now() + timedelta(seconds=5)
    job = shop.app.enqueue("plain", key="k", expires=expires)
    shop.wait(10)
    repeat, late = (shop.app.enqueue("plain", key=key, expires=expires) for key in ("k", "new"))
    shop.work()
    assert (repeat.id, repeat.created, shop.is_expired(late), shop.calls) == (job.id, False, True, [])


def test_batch_callback_has_only_the_expiry_of_its_own_spec(shop):
    shop.work()
    shop.app.batch([], on_success=JobSpec("ping", "success"), on_complete=JobSpec("ping", "complete", expires="5s"))
    shop.wait(60)
    shop.work()
    assert shop.calls == ["success"]


def test_batch_callback_ignores_an_expiry_that_its_handler_gained_later(shop):
    with Redrive(shop.harness.url, environment="test", clock=shop.clock) as earlier_release:
        earlier_release.handler("ping")(shop.handle)
        earlier_release.handler("plain")(shop.handle)
        earlier_release.batch([JobSpec("plain", "member")], on_success=JobSpec("ping", "success"))
    shop.app.pause(handler="ping", as_is=True, reason="delay the callback")
    shop.work()
    shop.wait(60)
    shop.reap()
    shop.app.resume(handler="ping", reason="run the callback")
    shop.work()
    assert shop.calls == ["member", "success"]


def test_pause_warns_of_the_handlers_whose_jobs_still_expire(shop):
    shop.work()
    job = shop.app.enqueue("ping", tenant="acme")
    assert shop.app.pause(handler="plain", reason="test").warnings == ()
    for scope in ({"handler": "ping"}, {"tenant": "acme"}):
        (warning,) = shop.app.pause(**scope, reason="test").warnings
        assert "jobs of ping can expire" in warning
    shop.wait(21)
    shop.reap()
    assert shop.is_expired(job)
