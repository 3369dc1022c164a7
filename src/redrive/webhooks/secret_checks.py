"""Checks of a destination's secrets: their format when it is saved, and their expiry for ``redrive check``."""

from collections.abc import Iterator, Mapping
from typing import Final

from redrive.domain.options import errors_at
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables import destinations
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.secret_expiry import expired_at, rotation_hint
from redrive.ledger.tx import Tx
from redrive.webhooks.headers import is_header_value
from redrive.webhooks.secrets import Secret, SecretUnavailable, is_stored_ref, looks_like_ref, parse_ref, read_value
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.signature_formats import PRESETS, STANDARD, Scheme, SignatureFormat, check_known
from redrive.webhooks.signing import Signer

_MAX_LISTED: Final = 5
"""Maximum number of destinations that a finding names."""


def refuse_malformed_secrets(
    settings: DestinationSettings, previous: DestinationSettings | None = None, schemes: Mapping[str, Scheme] = PRESETS
) -> None:
    """Raise :class:`InvalidInput` for an unknown signature scheme, or a secret that this host can read but not use.

    A reference that cannot be read is accepted, because it may resolve only on the workers. So are the references in
    ``previous``, so that a malformed secret does not prevent its own rotation or an unrelated change.

    This reads the host's environment and files, so authorize the caller first.
    """
    unchanged = set() if previous is None else set(_references(previous))
    if previous is not None and settings.signatures != previous.signatures:
        unchanged = {reference for reference in unchanged if reference[0] != "secrets"}
    if previous is None or settings.signatures != previous.signatures:
        with errors_at():
            check_known(settings.signatures, schemes)
    formats = [scheme for name in settings.signatures if isinstance(scheme := schemes.get(name), SignatureFormat)]
    if formats and not settings.secrets:
        raise InvalidInput("a signature format requires a signing secret", param="secrets", hint="add one to secrets")
    for param, ref in _references(settings):
        if is_stored_ref(ref):
            raise InvalidInput(
                f"the secret {ref} belongs to an endpoint", param=param, hint="use env:NAME or file:/absolute/path"
            )
        if (param, ref) in unchanged or (secret := _read_secret(ref)) is None:
            continue
        if param == "secrets":
            try:
                if STANDARD in settings.signatures:
                    Signer([secret], text_keys=settings._allows_text_keys)
                for signature_format in formats:
                    signature_format._key(secret.reveal().decode("utf-8", "surrogateescape"))
            except InvalidInput as exc:
                hint = exc.hint or "--generate-secret FILE creates a valid secret"
                raise InvalidInput(f"the secret {ref} cannot be used: {exc.message}", param=param, hint=hint) from None
        elif not secret.reveal() or not is_header_value(secret.reveal()):
            raise InvalidInput(
                f"the secret {ref} cannot be used as a header value",
                param=param,
                hint="store it as one line of visible ASCII",
            )


def _references(settings: DestinationSettings) -> Iterator[tuple[str, str]]:
    """Yield each secret reference with the name of its setting."""
    yield from (("secrets", secret.ref) for secret in settings.secrets)
    yield from (("headers", value) for _, value in settings.headers if looks_like_ref(value))
    if settings.proxy_authorization is not None:
        yield "proxy_authorization", settings.proxy_authorization


def _read_secret(text: str) -> Secret | None:
    """Return a reference's value, or None if this host has none. An empty variable counts as unset."""
    ref = parse_ref(text)
    try:
        value = read_value(ref)
    except SecretUnavailable:
        return None
    return Secret(value) if value or ref.kind == "file" else None


def check_expiry(ledger: Ledger) -> list[CheckResult]:
    """Return a warning if there are destinations whose signing secrets have all expired."""
    estimate = ledger.estimate()

    def query(tx: Tx) -> list[DestinationRow]:
        now = ledger_now(tx, estimate)
        return [
            row
            for row in destinations.list_destinations(tx, None)
            if not row.removed and expired_at(row, now) is not None
        ]

    expired = ledger.read_sync(query)
    if not expired:
        return []
    names = ", ".join(
        row.name if row.is_internal else f"{row.name} (tenant {row.tenant})" for row in expired[:_MAX_LISTED]
    )
    more_text = f" and {len(expired) - _MAX_LISTED:,} more" if len(expired) > _MAX_LISTED else ""
    problem = f"deliveries are deferred because every secret has expired: {names}{more_text}"
    return [warning("signing secrets", problem, rotation_hint(expired[0].tenant, expired[0].name))]
