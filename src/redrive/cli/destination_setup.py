"""Address checks, warnings and secret generation for adding or changing a destination."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from redrive.cli.session import CliSession
from redrive.errors import ForbiddenAddress, InvalidInput, RedriveError
from redrive.process.dry_run import describe_change
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.headers import is_sensitive
from redrive.webhooks.secrets import is_stored_ref
from redrive.webhooks.sender.tls import find_unusable_file
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.signature_formats import PRESETS, STANDARD
from redrive.webhooks.signing import generate_secret
from redrive.webhooks.url import parse_url


def check_address(session: CliSession, settings: DestinationSettings) -> None:
    """Check the URL against the SSRF policy. The error's hint lists every setting needed to allow it."""
    if session.api_client is not None:
        return  # The server applies its own policy.
    policy = session.app().address_policy
    try:
        settings._target(policy)
    except ForbiddenAddress as exc:
        target = parse_url(settings.url)
        config_lines = []
        if target.scheme == "http" and not policy.allow_http:
            config_lines.append("allow_http = true")
        if target.port not in policy.allowed_ports:
            ports = sorted({*policy.allowed_ports, target.port})
            config_lines.append(f"allowed_ports = {ports}")
        networks = _missing_networks(policy, target.host)
        if networks:
            allowed_networks = [*map(str, policy.allowed_private), *networks]
            config_lines.append(f"allowed_private = {allowed_networks}".replace("'", '"'))
        flag = (
            " and pass --allow-http for this destination" if target.scheme == "http" and not settings.allow_http else ""
        )
        hint = exc.hint
        if config_lines:
            flag_suffix = f",{flag}" if flag else ""
            hint = "\n".join(
                [f"to allow this URL, put these lines at the top of redrive.toml{flag_suffix}:", *config_lines]
            )
        elif flag:
            hint = "to allow this URL, pass --allow-http for this destination"
        raise ForbiddenAddress(exc.message, param=exc.param, hint=hint) from None


def load_signing(session: CliSession, settings: DestinationSettings) -> None:
    """Import the application if the destination needs secret keys or signature formats that it may define."""
    has_stored_secrets = any(is_stored_ref(secret.ref) for secret in settings.secrets)
    if has_stored_secrets or not {STANDARD, *PRESETS}.issuperset(settings.signatures):
        session.import_app()


def load_proxy(session: CliSession) -> None:
    """Import the application before a test request, because it may set the proxy."""
    if session.settings.proxy is None:
        try:
            session.import_app()
        except RedriveError as exc:
            session.out.warn(f"a proxy that the application sets is not used: {exc.message}")


def warn_of_token(session: CliSession, url: str) -> None:
    """Warn if a query parameter looks like a credential. The warning omits the parameter's value."""
    names = [name for name, _ in parse_qsl(urlsplit(url).query, keep_blank_values=True) if is_sensitive(name)]
    if names:
        session.out.warn(
            f"URL parameter {', '.join(dict.fromkeys(names))} looks like a credential, and URLs are stored in plain "
            "text; if the receiver accepts a header, use --header 'NAME: env:VARIABLE' instead"
        )


def warn_of_files(session: CliSession, settings: DestinationSettings) -> None:
    """Warn about an unusable certificate file. This is not an error, because it may exist only on worker hosts."""
    if session.api_client is not None:
        return  # the server reads them
    problem = find_unusable_file(settings._tls())
    if problem is not None:
        setting, code = problem
        advice = "save it as PEM (Base-64)" if code == "not_pem" else "workers need a PEM (Base-64) file at that path"
        session.out.warn(f"{setting} {getattr(settings, setting)} cannot be used on this host ({code}): {advice}")


def _missing_networks(policy: AddressPolicy, host: str) -> list[str]:
    """Return the networks to allow for a loopback or private host. Other blocked ranges are never suggested."""
    if host == "localhost" or host.endswith(".localhost"):
        return ["127.0.0.0/8", "::1/128"] if policy._judge("127.0.0.1") and policy._judge("::1") else []
    reason = policy._judge(host)
    if reason == "loopback":
        return ["::1/128" if ":" in host else "127.0.0.0/8"]
    if reason == "private":
        return [f"{host}/128" if ":" in host else f"{host}/32"]
    return []


@contextlib.contextmanager
def new_secret(session: CliSession, path: str | None) -> Iterator[str | None]:
    """Write a new signing secret to an owner-only file and yield its reference. Delete it if the block fails."""
    if path is None:
        yield None
        return
    if session.api_client is not None:
        raise InvalidInput(
            "--generate-secret writes a local file, which the API server cannot read",
            param="generate_secret",
            hint="store the secret on the server, then pass --secret env:NAME or --secret file:/path",
        )
    file = Path(path).absolute()
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise InvalidInput(
            f"{file} already exists",
            param="generate_secret",
            hint=f"a secret is never overwritten: choose another file, or use it with --secret file:{file}",
        ) from None
    except OSError as exc:
        raise InvalidInput(f"{file} cannot be created: {exc.strerror}", param="generate_secret") from None
    try:
        describe_change(f"write a new signing secret to {file}")  # a dry run ends with an exception, which deletes it
        with os.fdopen(descriptor, "w", encoding="ascii") as stream:
            stream.write(generate_secret() + "\n")
            stream.flush()
            os.fsync(stream.fileno())
        yield f"file:{file}"
    except BaseException:
        file.unlink(missing_ok=True)
        raise
