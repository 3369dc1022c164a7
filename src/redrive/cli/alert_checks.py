"""The parts of ``redrive check`` that concern alerts."""

import asyncio
from contextlib import suppress
from typing import Final

from redrive.alerts.checks import check_refused_notices, send_test_notice
from redrive.alerts.sending import describe_outcome
from redrive.cli.output import verbatim
from redrive.cli.session import CliSession
from redrive.config.alert_target import AlertWebhook, check_alert_target
from redrive.domain.outcome import SUCCESS
from redrive.errors import ConfigError, RedriveError
from redrive.ledger.checks import CheckResult
from redrive.runtime.periodic import alert_receiver
lazy from redrive.runtime.internals import AppInternals

_MAX_RESPONSE_CHARS: Final = 500


def check_alerts(session: CliSession, *, has_schema: bool) -> list[CheckResult]:
    """Check the setting, and look for refused notices even if only the workers have the setting."""
    app = session.app()
    results = [] if app.alerts is None else [check_alert_target(app.alerts, AppInternals(app).job_handlers)]
    if has_schema and session.selected_tenant is None:
        with suppress(RedriveError):  # other checks explain why the ledger cannot be read
            if refused := check_refused_notices(app.operations):
                return [*(result for result in results if result.state != "ok"), refused]
    return results


def send_test_alert(session: CliSession) -> int:
    """Send a test notice, print the response, and return the exit code."""
    app, output = session.app(handlers=True), session.out
    if app.alerts is None:
        raise ConfigError("alerts is not set", param="alerts", hint="set alerts in redrive.toml, or REDRIVE_ALERTS")
    target = alert_receiver(AppInternals(app), app.alerts)
    outcome, body, hint = asyncio.run(send_test_notice(app.ledger, target, app.public_url))
    if isinstance(target, AlertWebhook):
        receiver, response = str(target), target.redact(body.decode(errors="replace"))[:_MAX_RESPONSE_CHARS]
    else:
        receiver, response = f"handler {target.name}", outcome.error or ""
    is_accepted, category = outcome.kind in SUCCESS, outcome.category.value
    if output.is_table:
        verdict = "accepted" if is_accepted else "did not accept"
        output.line(f"{receiver} {verdict} the test notice: {describe_outcome(category, outcome.status)}")
        if hint:
            output.note(f"hint: {hint}")
        if response:
            output.line(verbatim(f"response: {' '.join(response.split())}"))
        if is_accepted:
            output.note("check that the notice appeared, because some receivers accept messages and then drop them")
    else:
        details = {"category": category, "status": outcome.status, "response": response}
        output.document({"ok": is_accepted, "receiver": receiver, **details})
    return 0 if is_accepted else 1
