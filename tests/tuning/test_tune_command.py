"""``redrive policy tune`` and the console's recovery curve, on ledgers with known answers."""

import asyncio
import shlex
from dataclasses import replace

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_rig import console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, OWN_FAULT, UNSURE, ledger_location

from redrive import DestinationSettings, Permanent, Policy, Retry
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats import attempt_history
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.preview import Selection
from redrive.rehearsal.names import TENANT
from redrive.tuning.simulation.scenario import load

STEP = 10 * MINUTE
STEADY = full_policy(max_attempts=8, base=STEP, factor=1, jitter="none")
QUICK = full_policy(max_attempts=8, jitter="none")
"""Survives an outage of 127 seconds."""
on_sqlite = pytest.mark.parametrize("deployment", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def deployment(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with console_rig(ledger_location(request, tmp_path)) as new_scenario:
        yield new_scenario


def arguments(deployment, *extra_args):
    return "policy", "tune", "--ledger", deployment.app.url, "--environment", "test", "--survive", "0", *extra_args


def run_tune(deployment, *extra_args):
    (finding,) = ok(*arguments(deployment, "-o", "json", *extra_args)).json["items"]
    return finding


def run_jobs(deployment, batches, policy=STEADY, down_for=0):
    """Enqueue a batch and run a worker every ten minutes. A payload is the attempt that succeeds, or 0 for none."""
    app, up_at = deployment.app, deployment.desk.now + down_for
    app.worker_settings = replace(app.worker_settings, solo_children=0)

    @app.handler("export", policy=policy)
    async def export(ctx, needed):
        if not needed:
            raise Permanent("rejected")
        if ctx.attempt < needed or deployment.desk.now < up_at:
            raise Retry

    for step in range(100):
        for number, needed in enumerate(batches[step] if step < len(batches) else ()):
            app.enqueue("export", needed, key=f"{step}-{number}")
        if asyncio.run(app.work(burst=True)).next_due_at is None and step >= len(batches):
            break
        deployment.desk.pass_time(STEP)


def send(deployment, *outcomes):
    """Publish a webhook, and record one outcome per attempt as soon as it is due."""
    deployment.desk.pass_time(STEP)
    deployment.publish()
    for outcome in outcomes:
        deployment.desk.attempt(outcome)


def flaky_destination(deployment, policy=QUICK, hopeless=0):
    deployment.destination("crm", policy=policy)
    for _ in range(hopeless):
        send(deployment, *[BUSY] * policy.max_attempts)
    for number in range(30):
        send(deployment, *([BUSY] if number % 3 else [UNSURE, BUSY]), OK)


@pytest.mark.slow
def test_retry_tuning_recommends_enough_attempts_to_cover_transient_failures(deployment):
    run_jobs(deployment, [[1, 0, needed] for needed in [2] * 20 + [99] * 2 + [3] * 8 + [4] * 2])
    finding = run_tune(deployment, "--handler", "export")
    budget = finding["recommendation"]
    assert (budget["max_attempts"], budget["cap_us"], budget["max_age_us"]) == (4, STEADY.cap, STEADY.max_age)
    assert (budget["attempts_saved"], budget["recoveries_lost"], finding["incidents"]) == (8, 0, 32)
    assert [row["cumulative"] * 32 for row in finding["by_attempt"]] == [20, 28, 30, 30, 30, 30, 30]
    assert [row["cumulative"] * 32 for row in finding["by_age"]] == [20, 30]
    assert finding["change"]["kind"] == "python"
    assert run_tune(deployment, "--target", "90")["recommendation"]["max_attempts"] == 3
    assert run_tune(deployment, "--survive", "1h")["verdict"] == "keep_current"
    longer = run_tune(deployment, "--survive", "2h")
    assert (longer["outage"]["survives"], longer["recommendation"]["max_attempts"]) == (False, 13)


@pytest.mark.full
@on_sqlite
@pytest.mark.promise("tune-keeps-recoveries")
def test_real_workers_lose_no_recovery_under_the_recommended_policy(deployment, tmp_path):
    policy = full_policy(max_attempts=24, base=STEP, factor=1)
    batches = [[1, 99 if step % 4 == 0 else 1, 2] for step in range(42)]

    def delivered(rig):
        return {view.key for view in rig.app.operations.search(limit=1000).items if view.disposition == "delivered"}

    run_jobs(deployment, batches, policy, down_for=5 * STEP)
    finding = run_tune(deployment, "--survive", "30m")
    names = {"Policy": Policy}
    exec(finding["change"]["text"], names)
    with console_rig(tmp_path / "advised.db") as advised:
        run_jobs(advised, batches, names["policy"], down_for=5 * STEP)
        assert delivered(advised) == delivered(deployment)
        saved = finding["totals"]["attempts"] - run_tune(advised)["totals"]["attempts"]
    assert saved == finding["recommendation"]["attempts_saved"] > 0


@pytest.mark.slow
def test_retry_tuning_makes_no_recommendation_from_permanent_failures(deployment):
    run_jobs(deployment, [[1, 0, 0]] * 3)
    finding = run_tune(deployment)
    assert (finding["verdict"], finding["change"], finding["totals"]["rejected_first"]) == (
        "no_retryable_failures",
        None,
        6,
    )


@pytest.mark.full
@pytest.mark.promise("tune-admits-uncertainty")
def test_retry_tuning_counts_one_long_outage_as_a_single_incident(deployment):
    run_jobs(deployment, [[1]] * 33, replace(STEADY, max_attempts=40), down_for=32 * STEP)
    finding = run_tune(deployment)
    assert (finding["verdict"], finding["incidents"], finding["failures"]["recovered"]) == ("too_thin", 1, 32)


@pytest.mark.slow
@on_sqlite
@pytest.mark.promise("tune-admits-uncertainty")
def test_no_retry_policy_is_recommended_when_max_attempts_is_too_low_to_show_if_more_retries_help(deployment):
    run_jobs(deployment, [[2, 3, 4]] * 32, replace(STEADY, max_attempts=3))
    finding = run_tune(deployment)
    assert (finding["verdict"], finding["recommendation"]) == ("cut_off", None)


@pytest.mark.slow
@pytest.mark.promise("tune-only-advises")
def test_command_suggested_by_retry_tuning_applies_the_recommended_policy(deployment, monkeypatch):
    flaky_destination(deployment, hopeless=2)
    for outcomes in ([OK], [BUSY, OK], [BUSY, OK], [OK]):
        send(deployment, *outcomes)
    finding = run_tune(deployment, "--destination", "crm")
    assert deployment.app.destinations.get("crm", tenant="acme").settings.policy == QUICK
    assert finding["unknown_share"] == 10 / 92
    monkeypatch.setattr(attempt_history, "PAGE_DELIVERIES", 4)
    monkeypatch.setattr(attempt_history, "PAGE_ATTEMPTS", 2)
    assert run_tune(deployment) == run_tune(deployment, "--destination", "crm") == finding
    assert ok(*arguments(deployment)).out.splitlines()[-1].endswith("--max-attempts 4")
    command = finding["change"]["text"]
    ok(*shlex.split(command.replace("${LEDGER_URL:?}", deployment.app.url))[1:])
    applied = deployment.app.destinations.get("crm", tenant="acme").settings.policy
    assert applied == replace(QUICK, max_attempts=4)
    send(deployment, BUSY, BUSY, OK)
    later_finding = run_tune(deployment)
    assert (later_finding["change"]["kind"], later_finding["failures"]["recovered"]) == ("none", 33)


def test_retry_tuning_does_not_count_requeues_throttling_or_pauses_as_failures(deployment):
    gate = Gate(GateKind.DESTINATION, deployment.destination("crm", policy=QUICK))
    send(deployment, OWN_FAULT, BUSY, Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429))
    deployment.app.pause(**scope_options(gate), reason="maintenance")
    deployment.desk.pass_time(HOUR)
    deployment.app.resume(**scope_options(gate), reason="done")
    deployment.desk.pass_time(MINUTE)
    assert deployment.work(OK) == 1
    finding = run_tune(deployment)
    totals = finding["totals"]
    assert [(row["attempt"], row["recovered"]) for row in finding["by_attempt"]] == [(2, 1)]
    assert finding["by_age"] == [{"age_us": 2 * MINUTE, "cumulative": 1}]
    assert (totals["attempts"], totals["throttled_attempts"], totals["executing_us"]) == (3, 1, 37_500)
    assert [round(totals[name] / SECOND) for name in ("queued_us", "backoff_us", "blocked_us")] == [1, 3, 3658]


def test_retry_tuning_counts_queue_wait_towards_age_except_during_a_pause(deployment):
    gate = Gate(GateKind.DESTINATION, deployment.destination("crm", policy=QUICK))
    deployment.publish()
    deployment.app.pause(**scope_options(gate), reason="maintenance")
    deployment.desk.pass_time(HOUR)
    deployment.app.resume(**scope_options(gate), reason="done")
    deployment.publish()
    deployment.desk.pass_time(MINUTE)
    deployment.work(OK)
    totals = run_tune(deployment)["totals"]
    assert run_tune(deployment, "--destination", "crm")["totals"] == totals
    assert (totals["longest_wait_us"], totals["queued_us"], totals["executing_us"]) == (MINUTE, 62 * MINUTE, 25_000)


@pytest.mark.slow
def test_retry_tuning_treats_a_successful_replay_as_a_sign_of_too_few_retries(deployment):
    flaky_destination(deployment)
    send(deployment, *[BUSY] * 8)
    send(deployment, OK)
    before = run_tune(deployment)
    deployment.app.releases.start(
        deployment.app.plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="fixed").id
    )
    deployment.release()
    after = run_tune(deployment)
    assert (before["verdict"], after["verdict"]) == ("recommended", "cut_off")
    assert (before["totals"], before["by_attempt"]) == (after["totals"], after["by_attempt"])


@pytest.mark.slow
def test_retry_success_rate_is_not_skewed_when_successes_are_purged_sooner_than_dead_letters(deployment):
    deployment.destination("crm", policy=replace(QUICK, max_attempts=2))
    send(deployment, BUSY, OK)
    send(deployment, BUSY, BUSY)
    deployment.desk.pass_time(3 * DAY)
    send(deployment, BUSY, OK)
    assert [
        run_tune(deployment, *extra_args)["totals"]["deliveries"]
        for extra_args in ((), ("--since", "2027-01-17T00:00Z"))
    ] == [3, 1]
    assert deployment.app.operations.purge(RetentionRules(delivered="1d"), actor="test").delivered == 1
    finding = run_tune(deployment)
    assert (finding["by_attempt"][0]["cumulative"], finding["caveats"][0]["code"]) == (1, "retention")


@pytest.mark.slow
@on_sqlite
@pytest.mark.promise("tune-scenario-is-anonymous")
def test_retry_tuning_exports_its_recommendation_as_a_scenario_and_html_report(deployment, tmp_path):
    flaky_destination(deployment, hopeless=2)
    ok("limit", "set", *arguments(deployment)[2:6], "--destination", "crm", "--rate", "5/s", "--reason", "quota")
    ok(*arguments(deployment, "--save-scenario", "crm.toml", "--html", "crm.html"))
    saved_scenario = load("crm.toml")
    assert (saved_scenario.deliveries, saved_scenario.policies["recommended"].max_attempts) == (32, 4)
    assert saved_scenario.limits.rate.per_second == 5
    assert not any(private in saved_scenario.source for private in ("crm", "acme", "example.com", "E-1"))
    page = (tmp_path / "crm.html").read_text()
    assert page.rindex("Note:") < page.index("destination change")
    assert (page.count("<svg"), page.count("Recommended cap: 4")) == (3, 1)
    current, recommended = ok("policy", "simulate", "crm.toml", "--fleet", "warm", "-o", "json").json["results"]
    assert current["delivered"] == recommended["delivered"]
    assert run(*arguments(deployment, "-o", "json", "--save-scenario", "crm.toml")).error["param"] == "save_scenario"


@on_sqlite
def test_retry_tuning_ignores_test_deliveries(deployment):
    deployment.destination("crm")
    send(deployment, OK)
    settings = deployment.app.destinations.get("crm", tenant="acme").settings
    deployment.app.destinations.add(TENANT, settings, tenant=TENANT)
    assert deployment.app.publish("order.paid", {}, event_id="staged", tenant=TENANT).deliveries
    deployment.desk.attempt(OK)
    assert run_tune(deployment)["destination"] == "crm"
    deployment.app.destinations.remove(TENANT, tenant=TENANT, reason="rehearsal")
    assert run_tune(deployment, "--save-scenario", "crm.toml")["destination"] == "crm"


@pytest.mark.slow
@on_sqlite
def test_doctor_does_not_suggest_fewer_attempts_than_the_destination_now_allows(deployment):
    deployment.destination("crm", policy=replace(QUICK, max_attempts=3))
    for _ in range(6):
        send(deployment, BUSY, BUSY, OK)
    doctor = ("doctor", *arguments(deployment)[2:6])
    assert "--max-attempts 6" in run(*doctor).out
    ok("destination", "change", "crm", "--tenant", "acme", "--max-attempts", "24", *doctor[1:])
    assert "--max-attempts" not in run(*doctor).out


@pytest.mark.slow
@on_sqlite
def test_error_names_the_invalid_option(deployment):
    assert ok(*arguments(deployment, "-o", "json")).json == {"items": []}
    deployment.destination("crm")
    deployment.destination("erp")
    send(deployment, OK, BUSY)
    assert len(ok(*arguments(deployment, "--html", "both.html")).out.splitlines()) == 3
    invalid = {
        "target": "0.99",
        "survive": "24",
        "since": "soon",
        "destination": "crn",
        "handler": "x",
        "html": ".",
        "save_scenario": "a",
    }
    for name, value in invalid.items():
        assert run(*arguments(deployment, "-o", "json", f"--{name.replace('_', '-')}", value)).error["param"] == name


@pytest.mark.slow
def test_console_plots_retry_success_by_attempt_from_a_bounded_sample_of_deliveries(deployment, monkeypatch):
    flaky_destination(deployment)
    browser, path = deployment.browser(tenants=["acme"]), f"/destinations/{deployment.ids['crm']}"
    assert "from 8 to 22" in browser.get(path).text
    assert "33.33,100.00 33.33,33.33 66.67,33.33 66.67,0.00" in browser.get(path).text
    assert deployment.browser("other", tenants=["globex"]).get(path).status_code == 404
    monkeypatch.setattr(attempt_history, "PAGE_DELIVERIES", 7)
    assert "7 incidents" in browser.get(path).text


@pytest.mark.slow
def test_console_retry_chart_for_a_shared_destination_covers_only_the_selected_tenant(deployment):
    for tenant, outcomes in {"acme": [BUSY, OK], "globex": [OK]}.items():
        deployment.desk.enqueue("k", tenant=tenant, destination="mail")
        for outcome in outcomes:
            deployment.desk.attempt(outcome)
    for tenant in ("acme", "globex"):
        deployment.desk.enqueue("waiting", tenant=tenant, destination="mail")
    browser = deployment.browser()
    pages = [browser.get(f"/destinations/mail?tenant={tenant}") for tenant in ("acme", "globex")]
    assert [(page.status_code, 'id="recovery"' in page.text) for page in pages] == [(200, True), (200, False)]


@pytest.mark.slow
def test_budget_of_one_job_type_comes_without_a_command_that_changes_every_type(deployment):
    settings = DestinationSettings("https://jobs.example/run", ("jobs.**",), policy=QUICK)
    deployment.app.destinations.add("jobs", settings, internal=True)
    for _ in range(30):
        deployment.publish(event_type="jobs.order")
        for outcome in (BUSY, OK):
            deployment.desk.pass_time(STEP)
            (lease,) = deployment.desk.reserve(routes=[("http/jobs.order", 1)])
            deployment.desk.end(lease, outcome)
    options = "--ledger", deployment.app.url, "--environment", "test", "--survive", "1h", "-o", "json"
    (finding,) = ok("policy", "tune", "--handler", "http/jobs.order", *options).json["items"]
    assert (finding["verdict"], finding["change"]["kind"], finding["change"]["text"]) == ("recommended", "none", "")
    comparison = shlex.split(finding["change"]["instruction"].partition("redrive ")[2])
    assert [item["handler"] for item in ok(*comparison, *options).json["items"]] == ["http/jobs.order"]


@pytest.mark.slow
def test_budget_of_a_declared_job_type_is_a_table_for_only_that_type(deployment, tmp_path):
    file = tmp_path / "services.toml"
    file.write_text('[services.jobs]\nurl="http://app/"\nsecret="env:UNSET"\njob_types=["jobs.**"]\nmax_attempts=5\n')
    options = "--ledger", deployment.app.url, "--environment", "test", "--config", str(file), "-o", "json"
    ok("init", *options)
    for _ in range(30):
        deployment.publish(event_type="jobs.order")
        for outcome in (BUSY, OK):
            deployment.desk.pass_time(STEP)
            (lease,) = deployment.desk.reserve(routes=[("http/jobs.order", 1)])
            deployment.desk.end(lease, outcome)
    tune = "policy", "tune", "--handler", "http/jobs.order", "--survive", "1h", *options
    (before,) = ok(*tune).json["items"]
    settings = deployment.app.destinations.get("jobs").settings
    file.write_text(file.read_text() + before["change"]["text"])
    ok("init", *options)
    (after,) = ok(*tune).json["items"]
    assert after["policy"] != before["policy"]
    assert deployment.app.destinations.get("jobs").settings == settings
