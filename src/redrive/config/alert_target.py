"""The ``alerts`` setting: the handler or webhook URL that receives notices."""

import re
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from redrive.domain.spelling import did_you_mean
from redrive.domain.values import check_slug
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.checks import CheckResult, check_from_error, ok
from redrive.webhooks.secrets import SecretRef, SecretUnavailable, parse_ref, read_value
from redrive.webhooks.url import ParsedUrl, parse_url

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.webhooks.proxy_setting import ProxyConfig

_SLACK_PREFIX: Final = "slack+"
_SLACK_HOSTS: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})
_HINT: Final = "set alerts to a handler's name, an http(s) or slack+http(s) URL, or env:NAME or file:PATH with the URL"


@dataclass(frozen=True, slots=True, kw_only=True)
class AlertWebhook:
    """A URL that receives notices. Any part of it may be a secret, including the host."""

    url: ParsedUrl = field(repr=False)
    is_slack: bool
    proxy: ProxyConfig | None = None

    def __str__(self) -> str:
        return "Slack URL (hidden)" if self.is_slack else "webhook URL (hidden)"

    def redact(self, text: str) -> str:
        """Hide each word of the URL in a response. Error pages quote the URL, with any escaping of its punctuation."""
        address = f"{self.url.host_header.decode()}{self.url.target.decode()}"
        words = sorted(re.findall(r"[^\W_]+", f"{address} {unquote(address)}"), key=len, reverse=True)
        patterns = (word if len(word) > 3 else rf"(?<![^\W_]){word}(?![^\W_])" for word in words)
        return re.sub("|".join(patterns), "***", text, flags=re.IGNORECASE)


AlertTarget = str | AlertWebhook | SecretRef
"""A handler's name, a URL, or a reference to a URL."""


def parse_alert_target(value: object) -> AlertTarget:
    """Parse the setting without reading a reference. Raise :class:`ConfigError`, which never quotes a URL."""
    if not isinstance(value, str):
        raise _invalid(f"it must be text, not {type(value).__name__}")
    is_reference = value.startswith(("env:", "file:"))
    if "://" in value:
        return _parse_webhook(value)
    try:
        return parse_ref(value, "alerts") if is_reference else check_slug(value, "alerts")
    except InvalidInput as exc:
        raise _invalid(exc.message if is_reference else "it is neither a handler's name nor a URL") from None


def resolve_alert_target(target: AlertTarget, handlers: Collection[str]) -> str | AlertWebhook:
    """Return the handler's name or the URL. Raise :class:`ConfigError` if the handler or the reference is missing."""
    if isinstance(target, SecretRef):
        try:
            return _parse_webhook(read_value(target).decode(errors="replace"))
        except SecretUnavailable as exc:
            raise _invalid(exc.message) from None
    if isinstance(target, str) and target not in handlers:
        raise ConfigError(
            f"alerts names handler {target!r}, which this application does not have",
            param="alerts",
            hint=did_you_mean(target, handlers, "register that handler, or correct its name"),
        )
    return target


def check_alert_target(target: AlertTarget, handlers: Collection[str]) -> CheckResult:
    """Check that a worker could start with this target. Nothing is sent."""
    try:
        return ok("alerts", resolve_alert_target(target, handlers))
    except ConfigError as exc:
        return check_from_error("alerts", exc)


def _parse_webhook(text: str) -> AlertWebhook:
    try:
        url = parse_url(text.removeprefix(_SLACK_PREFIX))
    except InvalidInput as exc:
        raise _invalid(exc.message) from None
    return AlertWebhook(url=url, is_slack=text.startswith(_SLACK_PREFIX) or url.host in _SLACK_HOSTS)


def _invalid(problem: str) -> ConfigError:
    return ConfigError(f"alerts is invalid: {problem}", param="alerts", hint=_HINT)
