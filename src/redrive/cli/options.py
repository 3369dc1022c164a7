"""Destination and retry policy options, and their conversion to settings."""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import typer

from redrive.cli.values import read_seconds
from redrive.domain.policy import Jitter, OnUnknown, Policy
from redrive.domain.quantities import parse_size
from redrive.errors import ConfigError, InvalidInput
from redrive.webhooks.setting_changes import SETTING_NAMES, apply_changes
from redrive.webhooks.settings import DestinationSettings, SigningSecret

_EVENTS_PANEL: Final = "Events and signing"
_RETRY_PANEL: Final = "Retry policy"
_CONNECTION_PANEL: Final = "Connection"
_RESPONSE_PANEL: Final = "Response handling"


def _option(annotation: Any, name: str, panel: str, text: str, metavar: str | None = None) -> Any:
    return Annotated[annotation | None, typer.Option(name, help=text, rich_help_panel=panel, metavar=metavar)]


def _text_option(name: str, panel: str, text: str, metavar: str = "TEXT") -> Any:
    return _option(str, name, panel, text, metavar)


def _repeatable_option(name: str, panel: str, text: str, metavar: str = "TEXT") -> Any:
    return _option(list[str], name, panel, f"{text}; repeatable", metavar)


OPTIONS: Final[Mapping[str, Any]] = {
    "event_types": _repeatable_option(
        "--event-type",
        _EVENTS_PANEL,
        "Event type to subscribe to, such as order.paid, order.* or order.** (default: all)",
        "FILTER",
    ),
    "channels": _repeatable_option(
        "--channel", _EVENTS_PANEL, "Send only the events that have this channel (default: all events)", "NAME"
    ),
    "scope": _text_option(
        "--scope",
        _EVENTS_PANEL,
        "Label within the tenant, such as a project, for deliveries whose event has no scope",
        "NAME",
    ),
    "headers": _repeatable_option(
        "--header",
        _EVENTS_PANEL,
        "Header to send with every request, with credentials written as 'Name: env:VAR'",
        "'NAME: VALUE'",
    ),
    "secrets": _repeatable_option(
        "--secret", _EVENTS_PANEL, "Reference to a signing secret: env:NAME or file:/path", "REF"
    ),
    "generate_secret": _text_option(
        "--generate-secret", _EVENTS_PANEL, "Write a new signing secret to this file and use it", "FILE"
    ),
    "signatures": _repeatable_option(
        "--signature",
        _EVENTS_PANEL,
        "Signature format: standard, github, stripe, svix or one that you define (default: standard)",
        "NAME",
    ),
    "max_attempts": _option(
        int, "--max-attempts", _RETRY_PANEL, "Maximum attempts, including the first (default: 24)", "N"
    ),
    "max_age": _text_option(
        "--max-age",
        _RETRY_PANEL,
        "Age at which an unfinished delivery is dead-lettered (default: 7d for webhooks, 2d for jobs)",
        "TIME",
    ),
    "base": _text_option(
        "--base", _RETRY_PANEL, "Delay before the first retry (default: 5s for webhooks, 1s for jobs)", "TIME"
    ),
    "factor": _option(
        float, "--factor", _RETRY_PANEL, "Exponential backoff multiplier (default: 4 for webhooks, 2 for jobs)", "X"
    ),
    "cap": _text_option("--cap", _RETRY_PANEL, "Maximum retry delay (default: 8h for webhooks, 3h for jobs)", "TIME"),
    "floor": _text_option(
        "--floor", _RETRY_PANEL, "Minimum retry delay (default: 1s for webhooks, 0s for jobs)", "TIME"
    ),
    "jitter": _option(Jitter, "--jitter", _RETRY_PANEL, "How retry delays are randomized (default: equal)"),
    "retry_after_cap": _text_option(
        "--retry-after-cap", _RETRY_PANEL, "Maximum Retry-After delay to honour (default: 1d)", "TIME"
    ),
    "count_throttled": _option(
        bool,
        "--count-throttled/--no-count-throttled",
        _RETRY_PANEL,
        "Count responses of 429, or 503 with Retry-After, against --max-attempts (default: off)",
    ),
    "on_unknown": _option(
        OnUnknown,
        "--unknown",
        _RETRY_PANEL,
        "Action after an attempt that may have taken effect, such as a timeout (default: retry)",
    ),
    "confirm": _text_option(
        "--confirm",
        _RETRY_PANEL,
        "Name of the @app.confirm function that checks whether an attempt took effect, for --unknown confirm",
        "NAME",
    ),
    "url": _text_option("--url", _CONNECTION_PANEL, "URL that receives the webhooks", "URL"),
    "allow_http": _option(
        bool,
        "--allow-http/--no-allow-http",
        _CONNECTION_PANEL,
        "Allow a plain HTTP URL; also requires the allow_http setting (default: off)",
    ),
    "dns": _text_option("--dns-timeout", _CONNECTION_PANEL, "DNS lookup timeout (default: 5s)", "TIME"),
    "connect": _text_option("--connect-timeout", _CONNECTION_PANEL, "TCP connection timeout (default: 5s)", "TIME"),
    "tls": _text_option("--tls-timeout", _CONNECTION_PANEL, "TLS handshake timeout (default: 5s)", "TIME"),
    "first_byte": _text_option(
        "--first-byte-timeout", _CONNECTION_PANEL, "Timeout for the first response byte (default: 15s)", "TIME"
    ),
    "total": _text_option("--total-timeout", _CONNECTION_PANEL, "Timeout for the whole request (default: 30s)", "TIME"),
    "ca_file": _text_option(
        "--ca-file", _CONNECTION_PANEL, "Absolute path of a PEM CA bundle (default: the system's)", "PATH"
    ),
    "client_cert_file": _text_option(
        "--client-cert-file", _CONNECTION_PANEL, "Absolute path of the PEM client certificate for mutual TLS", "PATH"
    ),
    "client_key_file": _text_option(
        "--client-key-file", _CONNECTION_PANEL, "Absolute path of the client certificate's private key", "PATH"
    ),
    "proxy": _text_option(
        "--proxy",
        _CONNECTION_PANEL,
        "HTTP CONNECT proxy: HOST:PORT, a URL, or env:NAME for a URL with a password",
        "URL",
    ),
    "proxy_authorization": _text_option(
        "--proxy-authorization",
        _CONNECTION_PANEL,
        "Reference to the proxy's credentials: env:NAME or file:/path",
        "REF",
    ),
    "credential_scope": _text_option(
        "--credential-scope",
        _CONNECTION_PANEL,
        "Name shared by destinations that use one account at the receiver; a 429 from one throttles them all",
        "NAME",
    ),
    "acknowledge": _text_option(
        "--acknowledge",
        _RESPONSE_PANEL,
        "HTTP statuses that count as delivered, such as 200-204 (default: 2xx, or 204 if internal)",
        "STATUSES",
    ),
    "duplicate_status": _option(
        int,
        "--duplicate-status",
        _RESPONSE_PANEL,
        "HTTP status with which the receiver reports a duplicate; counts as delivered",
        "STATUS",
    ),
    "duplicate_header": _text_option(
        "--duplicate-header",
        _RESPONSE_PANEL,
        "Response header that reports a duplicate when true (default: webhook-duplicate)",
        "NAME",
    ),
    "overrides": _repeatable_option(
        "--override", _RESPONSE_PANEL, "Outcome to assign to an HTTP status, such as 404=retryable", "STATUS=OUTCOME"
    ),
    "certificate": _text_option(
        "--certificate",
        _RESPONSE_PANEL,
        "Outcome of a TLS certificate error: permanent or retryable (default: permanent, or retryable if internal)",
        "OUTCOME",
    ),
    "reports_outcomes": _option(
        bool,
        "--reports-outcomes/--no-reports-outcomes",
        _RESPONSE_PANEL,
        "Read an internal destination's job outcomes from its JSON responses, and retry other failures (default: off)",
    ),
    "excerpt": _option(
        int,
        "--excerpt",
        _RESPONSE_PANEL,
        "Characters of an error response to store after redaction, up to 1000 (default: 0)",
        "N",
    ),
    "max_response_body": _text_option(
        "--max-response-body",
        _RESPONSE_PANEL,
        "Maximum size of a response body to read (default: 64KiB)",
        "SIZE",
    ),
}
ADD_OPTIONS: Final = {name: option for name, option in OPTIONS.items() if name != "url"}

_POLICY_FIELDS: Final = (
    "max_age",
    "base",
    "cap",
    "floor",
    "retry_after_cap",
    "max_attempts",
    "factor",
    "jitter",
    "on_unknown",
    "count_throttled",
)
POLICY_OPTIONS: Final = {name: OPTIONS[name] for name in _POLICY_FIELDS}
_TIMEOUTS: Final = ("dns", "connect", "tls", "first_byte", "total")
_READERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "max_response_body": lambda text: parse_size(text, "max_response_body"),
    "headers": lambda items: tuple(map(_parse_header, items)),
    "secrets": lambda items: tuple(map(SigningSecret, items)),
    "overrides": lambda items: tuple(map(_parse_override, items)),
}


def settings_from_options(
    base: DestinationSettings, options: Mapping[str, Any], clear: list[str] | None = None
) -> DestinationSettings:
    """Return ``base`` with the settings in ``clear`` reset to their defaults and the given options applied."""
    values = {name: value for name, value in options.items() if value not in (None, []) and name != "generate_secret"}
    policy = {name: values.pop(name) for name in _POLICY_FIELDS if name in values}
    timeouts = {name: read_seconds(values.pop(name), f"{name}_timeout") for name in _TIMEOUTS if name in values}
    changes = {name: _READERS[name](value) if name in _READERS else value for name, value in values.items()}
    cleared = apply_changes(base, dict.fromkeys(map(_setting_to_clear, clear or ())))
    return apply_changes(cleared, {**changes, "policy": policy, "timeouts": timeouts})


def with_options[P: Policy](base: P, options: Mapping[str, Any]) -> P:
    """Return ``base`` with the given :data:`POLICY_OPTIONS` options applied."""
    try:
        return base.overlay(Policy(**options))
    except ConfigError as exc:
        raise InvalidInput(exc.message, param=exc.param, hint=exc.hint) from None


def _setting_to_clear(name: str) -> str:
    """Return the setting that ``--clear`` names. A list may be named in the singular, like its flag."""
    valid_names = [setting for setting in SETTING_NAMES if setting != "url"]
    singular = name.replace("-", "_")
    for setting in (singular, f"{singular}s"):
        if setting in valid_names:
            return setting
    raise InvalidInput(
        f"cannot clear unknown setting {name!r}", param="clear", hint=f"one of: {', '.join(valid_names)}"
    )


def _parse_header(text: str) -> tuple[str, str]:
    """Parse ``Name: value``. The error omits the text, which may contain a credential."""
    name, colon, value = text.partition(":")
    if not colon:
        raise InvalidInput("--header must have the form 'Name: value'", param="headers")
    # Strip only the spaces after the colon, so that header validation sees any other whitespace.
    return name, value.lstrip(" ")


def _parse_override(text: str) -> tuple[str, str]:
    status, equals, outcome = text.partition("=")
    if not equals:
        raise InvalidInput(
            "--override must have the form STATUS=OUTCOME", param="overrides", hint="for example 404=retryable"
        )
    return status.strip(), outcome.strip()
