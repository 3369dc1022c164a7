"""Applications that share a ledger keep their own schedules and event types, through deploys, naming and upgrades."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime

import pytest
from tests.support import stored
from tests.support.fleet_support import execute

from redrive import ConfigError, Conflict, NotFound, Redrive, WorkerSettings
from redrive.domain.units import DAY
from redrive.ledger import opening
from redrive.ledger.maintenance.shared_retention import read_periods
from redrive.ledger.tables.subscriptions import read_catalog
from redrive.runtime.deployment import describe_deployment, forget_application, refresh_deployment, start_deployment
from redrive.runtime.internals import AppInternals
from redrive.testing import Clock
from redrive.webhooks.endpoint_template import stored_template

pytestmark = pytest.mark.slow
HOURLY = {"every": "1h", "catch_up": "all", "overlap": "allow"}


class Fleet:
    """Creates applications in one ledger, and collects the name of the one that did each run."""

    def __init__(self, url, stack):
        self.url, self._stack = url, stack
        self.clock = Clock(datetime(2026, 8, 21, 8, 30, tzinfo=UTC))
        self.runs = []

    def app(self, name=None, handler="bill", schedule=None, types=None, template=None, **options):
        app = Redrive(
            self.url,
            name=name,
            clock=self.clock,
            worker=WorkerSettings(slots=2, solo_children=0),
            schedules={"nightly": {"handler": handler, **schedule}} if schedule else None,
            endpoint_template=template if types is None else {"event_types": types},
            **options,
        )
        app.handler(handler)(lambda context, payload: self.runs.append(name))
        self._stack.enter_context(app).init()
        return app

    def work(self, *arguments, after="0s", **options):
        self.clock.advance(after)
        app = self.app(*arguments, **options)
        app.run(burst=True)
        return app

    def decisions(self):
        return [decision for (decision,) in execute(self.url, "SELECT decision FROM {s}job_occurrence")]

    def start(self, app):
        """Register a worker that stays running."""
        start_deployment(AppInternals(app), is_burst=False)
        columns = "name, host, pid, version, routes, started_at, seen_at"
        values = f"'{app.name} {id(app)}', 'host', 1, '1', '[]', {self.clock()}, {self.clock()}"
        execute(self.url, f"INSERT INTO {{s}}worker ({columns}) VALUES ({values})")
        worker = execute(self.url, "SELECT max(worker) FROM {s}worker")[0][0]
        refresh_deployment(app.ledger, describe_deployment(AppInternals(app)), worker)
        return worker


@pytest.fixture
def fleet(url):
    with ExitStack() as stack:
        yield Fleet(url, stack)


def catalog(app):
    return app.ledger.read_sync(read_catalog)


@pytest.mark.promise("schedule-application")
@pytest.mark.parametrize("names", [("billing", "shop"), (None, "shop"), ("billing", None), (None, None)], ids=str)
def test_worker_with_another_applications_schedule_name_is_refused_and_changes_nothing(fleet, names):
    owner = fleet.work(names[0], "bill", HOURLY, ["invoice.paid"])
    fleet.clock.advance("3d")
    intruder = fleet.app(names[1], "ship", HOURLY, ["order.sent"])
    listed = catalog(owner)  # init() declares the catalog of a named application
    with pytest.raises(ConfigError, match="nightly"):
        intruder.run(burst=True)
    assert catalog(owner) == listed
    assert [view.handler for view in owner.schedules.list()] == ["bill"]


@pytest.mark.critical
@pytest.mark.promise("schedule-application")
def test_one_of_two_applications_that_start_together_is_refused(fleet):
    apps = [fleet.app(name, name, HOURLY) for name in ("billing", "shop")]
    with ThreadPoolExecutor(2) as pool:
        starts = [pool.submit(start_deployment, AppInternals(app), is_burst=False) for app in apps]
    assert {type(start.exception()) for start in starts} == {ConfigError, type(None)}


@pytest.mark.promise("schedule-application")
def test_naming_an_application_and_rolling_back_neither_loses_nor_repeats_a_run(fleet):
    fleet.work(None, "bill", HOURLY)
    for name in ("billing", None, "billing"):
        fleet.work(name, "bill", HOURLY, after="1h")
    assert (fleet.runs, fleet.decisions()) == (["billing", None, "billing"], ["run"] * 3)
    with pytest.raises(ConfigError, match="billing"):
        fleet.work("shop", "bill", HOURLY)


@pytest.mark.promise("schedule-application")
def test_renamed_application_continues_its_schedules_once_its_old_name_is_forgotten(fleet):
    app = fleet.work("billing", "bill", HOURLY)
    with pytest.raises(ConfigError) as refusal:
        fleet.work("payments", "bill", HOURLY, after="2h")
    assert "forget-application billing" in refusal.value.hint
    assert forget_application(app.ledger, "billing", actor="ada", reason="renamed") == ["nightly"]
    fleet.work("payments", "bill", HOURLY)
    assert (fleet.runs, fleet.decisions()) == (["payments"] * 2, ["run"] * 2)


@pytest.mark.promise("schedule-application")
def test_schedule_moves_with_its_position_once_its_application_is_deployed_without_it(fleet):
    fleet.work("billing", "bill", HOURLY)
    fleet.work("billing", "bill", after="1m")
    fleet.clock.advance("1h")
    fleet.work("shop", "ship", HOURLY)
    assert (fleet.runs, fleet.decisions()) == (["shop"], ["run"])
    with pytest.raises(ConfigError, match="nightly"):
        fleet.work("billing", "bill", HOURLY)


@pytest.mark.parametrize("name", ["billing", "default"])
def test_running_or_unknown_application_is_not_forgotten(fleet, name):
    app = fleet.app(name, retention="delivered=9d")
    fleet.start(app)
    with pytest.raises(Conflict):
        forget_application(app.ledger, name, actor="ada", reason="retired")
    with pytest.raises(NotFound) as error:
        forget_application(app.ledger, "biling", actor="ada", reason="retired")
    assert name in error.value.hint


def test_forgetting_the_default_application_keeps_its_running_workers(fleet):
    fleet.work(None, "ship", types=["order.sent"], retention="delivered=forever")
    app = fleet.app(None, "bill", HOURLY, ["invoice.paid"], retention="delivered=9d")
    fleet.start(app)
    assert forget_application(app.ledger, "default", actor="ada", reason="retired") == []
    assert (catalog(app), list(read_periods(app.ledger))) == ({"invoice.paid"}, [app.retention])


@pytest.mark.promise("endpoint-catalog-shared")
@pytest.mark.parametrize("name", [None, "shop"])
def test_old_worker_that_restarts_keeps_a_new_type_until_the_deploy_is_rolled_back(fleet, name):
    old, new = ["order.paid"], ["order.paid", "order.sent"]
    for types in (old, new, old):
        app = fleet.work(name, types=types, after="1m")
    assert catalog(app) == set(new)
    assert catalog(fleet.work(name, types=old, after="61m")) == set(old)


@pytest.mark.promise("endpoint-catalog-shared")
def test_removed_type_is_listed_while_a_worker_with_it_runs(fleet):
    fleet.start(fleet.app(types=["order.paid", "order.flagged"]))
    assert catalog(fleet.work(types=["order.paid"], after="1m")) == {"order.paid", "order.flagged"}
    assert catalog(fleet.work(types=["order.paid"], after="5m")) == {"order.paid"}


@pytest.mark.promise("endpoint-catalog-shared")
@pytest.mark.parametrize("names", [("billing", "shop"), (None, None)], ids=["named", "unnamed"])
def test_applications_catalogs_are_combined(fleet, names):
    fleet.work(names[0], "bill", types=["invoice.paid"])
    fleet.work(names[1], "ship", types=["order.sent"], after="90d")
    assert catalog(fleet.work(names[1], "ship", types=["order.paid"], after="1m")) == {"invoice.paid", "order.paid"}


@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.parametrize(("other_days", "kept_days"), [(90, {7}), (400, {7, 90, 400})], ids=["equal", "different"])
def test_upgrade_keeps_periods_that_differ_until_they_are_forgotten(url, other_days, kept_days):
    stored.load("1.0.0rc2.dev0+244cc2f", url)
    ((seen_at,),) = execute(url, "SELECT max(seen_at) FROM {s}worker")
    for handler, days in (("bill", 90), ("ship", other_days)):
        key = f"retention periods|delivered={days}d, identity=500d|{handler}"
        execute(url, f"INSERT INTO {{s}}maintenance (job, ran_at) VALUES ('{key}', {seen_at})")
    opening.create(url, "development", force=True)
    with Redrive(url, retention="delivered=7d", clock=lambda: seen_at + 50 * DAY) as app:
        assert execute(url, "SELECT catch_up FROM {s}job_schedule WHERE name = 'close-books'") == [("latest",)]
        assert {rules.delivered // DAY for rules in read_periods(app.ledger)} == {90, other_days}
        for handler in ("bill", "ship"):
            app.handler(handler)(lambda context, payload: None)
        start_deployment(AppInternals(app), is_burst=False)
        assert {rules.delivered // DAY for rules in read_periods(app.ledger)} == kept_days


def test_template_of_a_stopped_worker_gives_way_to_a_running_workers(fleet):
    def release(quota):
        return fleet.app("shop", template={"max_endpoints": quota})

    running = release(5)
    worker = fleet.start(running)
    release(9).run(burst=True)
    assert running.ledger.read_sync(stored_template).max_endpoints == 9
    refresh_deployment(running.ledger, describe_deployment(AppInternals(running)), worker)
    assert running.ledger.read_sync(stored_template).max_endpoints == 5
