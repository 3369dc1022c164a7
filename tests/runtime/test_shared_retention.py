"""An application's retention never deletes the history that another application in the same ledger keeps."""

from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
from tests.support.cli_rig import call, ok, run
from tests.support.copies import copy_of
from tests.support.fleet_support import execute

from redrive import Redrive, WorkerSettings
from redrive.testing import Clock

pytestmark = pytest.mark.slow
UNBOUNDED = "redrive_ledger_eventual_size_bytes +Inf"
LEDGER_SWEEP = {"tidy": {"cron": "@hourly", "handler": "sweep", "payload": {"policy": "ledger"}}}


@pytest.fixture
def clock():
    return Clock(datetime.now(UTC) - timedelta(days=2))  # commands read the real time


@pytest.fixture
def deploy(url, clock):
    """Return a function that starts an application with one handler, and finishes one job."""

    def start(handler, retention, other_handlers=(), **options):
        worker = WorkerSettings(slots=2, solo_children=0)
        app = stack.enter_context(Redrive(url, clock=clock, retention=retention, worker=worker, **options))
        for name in (handler, *other_handlers):
            app.handler(name)(lambda context, payload: None)
        app.init()
        app.enqueue(handler, key=1)
        app.run(burst=True)
        return app

    with ExitStack() as stack:
        yield start


def count_jobs(url):
    return execute(url, "SELECT count(*) FROM {s}delivery WHERE handler <> 'sweep'")[0][0]


@pytest.mark.parametrize("schedules", [None, LEDGER_SWEEP], ids=["hourly", "scheduled"])
@pytest.mark.parametrize(
    "names", [(None, None), ("billing", "shop"), (None, "shop")], ids=["unnamed", "named", "mixed"]
)
@pytest.mark.promise("retention-shared")
def test_longer_period_of_a_stopped_application_applies(url, deploy, clock, schedules, names):
    deploy("bill", {"delivered": "100d"}, name=names[0])
    shop = deploy("ship", {"delivered": "1h"}, schedules=schedules, name=names[1])
    clock.advance("99d")
    shop.run(burst=True)
    assert count_jobs(url) == 2
    clock.advance("2d")
    shop.run(burst=True)
    assert count_jobs(url) == 0


@pytest.mark.promise("retention-shared")
@pytest.mark.parametrize(("name", "retention"), [("billing", None), ("billing", "delivered=forever"), (None, None)])
def test_history_of_another_application_is_kept_until_it_is_forgotten(url, deploy, clock, name, retention):
    deploy("bill", retention, name=name)
    shop = deploy("ship", "delivered=1h", name="shop")
    clock.advance("1d")
    shop.run(burst=True)
    assert count_jobs(url) == 2
    ok("ledger", "forget-application", name or "default", "--reason", "retired", "--ledger", url)
    clock.advance("2h")
    shop.run(burst=True)
    assert count_jobs(url) == 0


@pytest.mark.promise("retention-shared")
@pytest.mark.parametrize("way", ["library", "init", "ledger migrate"])
def test_longer_period_of_an_application_without_workers_applies(url, deploy, clock, monkeypatch, way):
    shop = deploy("ship", "delivered=1h", name="shop")
    if way == "library":
        with Redrive(url, name="billing", retention="delivered=forever") as billing:
            billing.init()
    else:
        monkeypatch.setenv("REDRIVE_NAME", "billing")
        monkeypatch.setenv("REDRIVE_RETENTION", "delivered=forever")
        ok(*way.split(), "--ledger", url)
        monkeypatch.delenv("REDRIVE_NAME")
    clock.advance("8d")
    shop.run(burst=True)
    assert count_jobs(url) == 1


def test_periods_that_are_not_recorded_are_not_reported_as_in_effect(url, deploy, clock, monkeypatch):
    clock.advance("2d")
    shop = deploy("ship", "delivered=1h", name="shop")
    monkeypatch.setenv("REDRIVE_RETENTION", "delivered=forever")
    assert "not recorded" in read_checks(url)["shared retention"]["value"]
    assert str(shop.retention) in ok("status", "--ledger", url).out


@pytest.mark.parametrize("name", ["shop", None])
def test_removed_handler_does_not_keep_a_later_deploy_from_shortening_the_period(url, deploy, clock, name):
    deploy("bill", "delivered=90d", name=name, other_handlers=["retired"])
    for retention in ("delivered=90d", "delivered=90d", "delivered=1h", "delivered=1h"):
        clock.advance("3d")
        deploy("bill", retention, name=name)
    assert count_jobs(url) == 0


@pytest.mark.parametrize(("name", "kept"), [("shop", 0), (None, 1)])
def test_shorter_period_with_a_removed_handler_needs_a_name(url, deploy, clock, name, kept):
    deploy("bill", "delivered=forever", name=name, other_handlers=["refund"])
    clock.advance("60d")
    deploy("bill", "delivered=1h", name=name)
    assert count_jobs(url) == kept


def test_shortened_period_applies_once_the_earlier_workers_have_stopped(url, deploy, clock):
    earlier = deploy("bill", {"delivered": "forever"})
    clock.advance("2h")
    earlier.run(burst=True)
    later = deploy("bill", {"delivered": "1h"})
    assert count_jobs(url) == 1
    clock.advance("4h")  # twice the gap between the earlier burst runs
    later.run(burst=True)
    assert count_jobs(url) == 0


def test_periods_for_different_states_delete_nothing(url, deploy, clock):
    deploy("bill", {"dead": "1h", "removed_endpoints": "1h"})
    shop = deploy("ship", {"delivered": "1h", "removed_endpoints": "1h"})
    clock.advance("2h")
    shop.run(burst=True)
    assert (count_jobs(url), shop.operations.retention().ran_at) == (2, clock())


@pytest.mark.parametrize(("retention", "warns"), [("delivered=1h", True), (None, True), ("delivered=10d", False)])
def test_worker_and_check_warn_of_other_periods(url, deploy, caplog, retention, warns):
    deploy("bill", "delivered=10d")
    deploy("ship", retention)
    assert (
        any("forget-application" in record.message for record in caplog.records if record.levelname == "WARNING")
        == warns
    )
    checks = run("check", "--ledger", url, "-o", "json", *(["--retention", retention] if retention else [])).json
    assert ("shared retention" in [check["check"] for check in checks["checks"]]) == warns


def test_adopted_copy_applies_only_its_own_periods(url, deploy, request):
    deploy("bill", "delivered=forever").close()
    with (
        copy_of(url, request) as copy_url,
        Redrive(copy_url, environment="staging", retention="delivered=1h") as staging,
    ):
        staging.adopt_ledger("development", reason="refresh")
        assert count_jobs(copy_url) == 1
        staging.run(burst=True)
        assert count_jobs(copy_url) == 0


def read_checks(url):
    return {check["check"]: check for check in run("check", "--ledger", url, "-o", "json").json["checks"]}


@pytest.mark.parametrize("retention", ["delivered=1h", None])
def test_check_and_status_show_the_periods_in_effect(url, deploy, clock, monkeypatch, retention):
    clock.advance("2d")
    billing = deploy("bill", "delivered=10d,identity=20d")
    if retention:
        monkeypatch.setenv("REDRIVE_RETENTION", f"{retention},identity=1d")
    assert billing.retention.window in read_checks(url)["retention"]["value"]
    assert str(billing.retention) in ok("status", "--ledger", url).out


def test_status_reports_the_last_purge_of_a_worker_that_stopped_days_ago(url, deploy):
    billing = deploy("bill", "delivered=10d")
    (row,) = [line for line in ok("status", "--ledger", url).out.splitlines() if line.startswith("retention")]
    assert "workers" in row
    assert str(billing.retention) not in row


def test_size_is_unbounded_while_another_application_keeps_everything(url, deploy, clock, monkeypatch):
    clock.advance("2d")
    periods = "delivered=1d,no_op=1d,cancelled=1d,dead=1d"
    monkeypatch.setenv("REDRIVE_RETENTION", periods)
    shop = deploy("ship", periods)
    assert UNBOUNDED not in shop.metrics()
    deploy("bill", "delivered=forever")
    assert UNBOUNDED in shop.metrics()
    assert str(shop.retention) not in ok("status", "--ledger", url).out


def test_periods_of_a_stopped_application_do_not_limit_the_size(deploy, clock):
    deploy("bill", "delivered=1d,no_op=1d,cancelled=1d,dead=1d")
    shop = deploy("ship", None)
    assert UNBOUNDED not in shop.metrics()
    clock.advance("3d")
    assert UNBOUNDED in shop.metrics()


def test_purge_overrides_another_application_only_with_the_option(url, deploy, monkeypatch):
    deploy("bill", "delivered=10d")
    monkeypatch.setenv("REDRIVE_RETENTION", "delivered=1h")
    purge = ("ledger", "purge", "--ledger", url, "-o", "json")
    assert ok(*purge).json["delivered"] == 0
    assert ok(*purge, "--retention", "delivered=1h").json["delivered"] == 1


@pytest.mark.parametrize(("is_running", "deleted"), [(True, 0), (False, 1)])
def test_purge_keeps_the_longer_period_of_its_own_running_worker(url, deploy, tmp_path, is_running, deleted):
    deploy("bill", "delivered=10d")
    source = f"from redrive import Redrive\napp = Redrive({url!r})\napp.handler('bill')(lambda context, job: None)\n"
    (tmp_path / "billing.py").write_text(source)
    (tmp_path / "redrive.toml").write_text('app = "billing:app"\nretention.delivered = "1h"\n')
    if is_running:
        assert call("worker", "--burst", "--retention", "delivered=10d", cwd=tmp_path).code == 0
    assert call("ledger", "purge", "-o", "json", cwd=tmp_path).json["delivered"] == deleted
