"""Creation of SSL contexts and mapping of TLS errors to short codes."""

import contextlib
import os
import re
import ssl
import sys
from functools import lru_cache
from pathlib import Path
from typing import Final

from redrive.webhooks.observation import Fault, Phase, TransportFailure
from redrive.webhooks.sender.request import Tls

_VERIFY_CODES = {
    9: "not_yet_valid",
    10: "expired",
    18: "self_signed",
    19: "self_signed_in_chain",
    20: "unknown_issuer",
    21: "unverified_leaf",
    23: "revoked",
    24: "invalid_ca",
    26: "wrong_purpose",
    62: "hostname_mismatch",
    64: "address_mismatch",
}
"""Names for OpenSSL's X509_V_ERR codes. OpenSSL's messages are not used because they contain the host name."""

NO_AUTHORITIES: Final = "no_authorities"
"""``TransportFailure.detail`` when this host has no CA certificates and cannot verify any server."""
_HASHED_CERT_NAME = re.compile(r"[0-9a-f]{8}\.[0-9]+")
"""File names that OpenSSL looks for in a CA directory."""


class TlsContexts:
    """LRU cache of SSL contexts. A context is rebuilt when one of its files changes."""

    def __init__(self) -> None:
        self._cached_context = lru_cache(maxsize=256)(lambda tls, stamps: _create_context(tls))

    def get(self, tls: Tls) -> ssl.SSLContext:
        """Return the context for ``tls``. Raises OSError if a file is unusable or there are no CA certificates."""
        stamps = tuple(_file_stamp(path) for path in (tls.ca_file, tls.client_cert_file, tls.client_key_file))
        return self._cached_context(tls, stamps)


class NoAuthorities(OSError):
    """The host has no CA certificates, which is common in slim images and new Python installations on macOS."""


def has_authorities() -> bool:
    """Return whether this host has system CA certificates."""
    try:
        _create_context(Tls())
    except NoAuthorities:
        return False
    return True


def _has_ca_directory() -> bool:
    """Check for a CA directory. OpenSSL loads it during handshakes, so a new context does not count its files."""
    paths = ssl.get_default_verify_paths()
    folders = map(Path, os.environ.get(paths.openssl_capath_env, paths.openssl_capath).split(os.pathsep))
    return any(
        _HASHED_CERT_NAME.fullmatch(file.name) for folder in folders if folder.is_dir() for file in folder.iterdir()
    )


def _file_stamp(path: str | None) -> tuple[int, int, int] | None:
    if path is None:
        return None
    stat = Path(path).stat()
    return stat.st_mtime_ns, stat.st_size, stat.st_ino


def _load_system_authorities(context: ssl.SSLContext) -> None:
    """Trust the default CA file and directory. Unless they are named, OpenSSL 3 lists the directory per handshake."""
    paths = ssl.get_default_verify_paths()
    if sys.platform == "linux" and paths.capath is not None:
        with contextlib.suppress(OSError):
            context.load_verify_locations(paths.cafile, paths.capath)
            return
    context.load_default_certs(ssl.Purpose.SERVER_AUTH)


def _create_context(tls: Tls) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # verifies the chain and the host name
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    if tls.ca_file is None:
        _load_system_authorities(context)
        if not context.cert_store_stats()["x509_ca"] and not _has_ca_directory():
            raise NoAuthorities
    else:
        context.load_verify_locations(cafile=tls.ca_file)
    if tls.client_cert_file is not None:
        # An encrypted key must fail, not ask for a pass phrase on the terminal.
        context.load_cert_chain(tls.client_cert_file, tls.client_key_file, password=lambda: b"")
    return context


def tls_code(exc: ssl.SSLError) -> tuple[Fault, str]:
    """Map an OpenSSL error to a fault and a short code."""
    if isinstance(exc, ssl.SSLCertVerificationError):
        return Fault.CERTIFICATE, _VERIFY_CODES.get(exc.verify_code, f"verify_{exc.verify_code}")
    reason = (exc.reason or type(exc).__name__).lower()[:60]
    if "alert" in reason and ("certificate" in reason or "unknown_ca" in reason):
        return Fault.CERTIFICATE, reason  # the client certificate was rejected or missing
    if "eof" in reason:
        return Fault.LOST, reason
    return Fault.REFUSED, reason


def find_unusable_file(tls: Tls) -> tuple[str, str] | None:
    """Return (setting name, reason code) for the first unusable TLS file, or None if all are usable."""
    for setting in ("ca_file", "client_cert_file", "client_key_file"):
        path = getattr(tls, setting)
        try:
            if path is not None and b"-----BEGIN " not in Path(path).read_bytes():
                return setting, "not_pem"
        except OSError as exc:
            return setting, _error_code(exc)
    for setting, partial_tls in (("ca_file", Tls(tls.ca_file)), ("client_cert_file", tls)):
        try:
            _create_context(partial_tls)
        except NoAuthorities:
            return None
        except OSError as exc:
            return setting, _error_code(exc)
    return None


def key_material_failure(exc: OSError, tls: Tls) -> TransportFailure:
    """Build the failure for a request whose local TLS files are unusable."""
    if isinstance(exc, NoAuthorities):
        return TransportFailure(Phase.TLS, Fault.OURS, sent=False, detail=NO_AUTHORITIES)
    code = "_".join(find_unusable_file(tls) or (_error_code(exc),))
    return TransportFailure(Phase.TLS, Fault.OURS, sent=False, detail=f"key_material_{code}"[:60])


def _error_code(exc: OSError) -> str:
    return tls_code(exc)[1] if isinstance(exc, ssl.SSLError) else type(exc).__name__
