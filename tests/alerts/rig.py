"""Hand-made health reports, and an application that sends alerts on a manual clock."""

import json
import shlex
from dataclasses import replace
from functools import partialmethod

from tests.support.cli_rig import ok
from tests.support.duties import run_duties

from redrive import Permanent, Redrive
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, HealthReport, WorkBlocker
from redrive.ledger.records import Count
from redrive.ledger.stats.duties import DutyKind

SECRET_PATH = "/services/T0/s3cr3t"


def blocker(name, code="hanging", scope="handler", tenant=None, severity="incident"):
    return WorkBlocker(
        id=f"blk_{code}_{name}",
        code=BlockerCode(code),
        severity=BlockerSeverity(severity),
        scope=scope,
        name=name,
        tenant=tenant,
        since_at=1_000_000,
        waiting=Count(7),
        summary=f"{name} is {code}",
        remedy="fix it",
        command=f"redrive why --handler '{name}'",
    )


def report(now, blockers, complete=True):
    return HealthReport(now_at=now, healthy=not blockers, complete=complete, totals=(), blockers=tuple(blockers))


def young_report(now, blockers):
    """Report blockers that are too new for a digest."""
    return report(now, [replace(incident, since_at=now) for incident in blockers])


def create_app(url, clock, **options):
    app = Redrive(url, clock=clock, **options)

    @app.handler("job")
    async def job(context, payload):
        if payload == "bad":
            raise Permanent("broken")

    return app


def stop_sequence(app, tenant="acme"):
    """Enqueue a sequence whose first job will stop it."""
    for key in ("bad", "ok"):
        app.enqueue("job", key, key=key, tenant=tenant, sequence="order", on_dead="block")


def survey_after(app, clock, *delays):
    """Run the duty after each delay, as a newly started worker would."""
    for delay in delays:
        clock.advance(delay)
        run_duties(app, DutyKind.ALERTS)


def plan_command(app, clock, notice, monkeypatch):
    """Return the plan of a notice's command. The replay itself would wait for a worker."""
    monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=clock))  # for the CLI
    ok("--ledger", app.url, "replay", "plan", *shlex.split(notice["command"])[2:], "--reason", "fixed")
    [replay] = app.plans.list()
    return replay


def received(hooks):
    return [json.loads(body) for path, _, body in hooks.seen if path == SECRET_PATH]
