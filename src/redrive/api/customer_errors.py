"""Errors as customers see them: without the server's settings, commands, addresses or key names."""

import logging
import secrets

from redrive.api.errors import InternalError, Overloaded
from redrive.errors import (
    ConfigError,
    ForbiddenAddress,
    InvalidInput,
    LedgerError,
    MaybeDone,
    NotFound,
    RedriveError,
)

_log = logging.getLogger("redrive.api")


def for_customer(original: RedriveError) -> RedriveError:
    """Return a copy of an error with the same code and status. A server fault's own message goes to the log.

    Only hints about the request's arguments are kept, because a customer cannot act on the others.
    """
    exc = type(original).__new__(type(original))  # the constructors of subclasses take different arguments
    vars(exc).update(vars(original))
    if isinstance(exc, InternalError):
        exc.message = f"internal error; quote request {exc.request_id} to support"
    elif not isinstance(exc, Overloaded) and (exc.http_status >= 500 or isinstance(exc, LedgerError | ConfigError)):
        request_id = secrets.token_hex(6)
        _log.warning("request %s: %s", request_id, "; ".join(filter(None, (exc.message, exc.hint))))
        outcome = "may have taken effect; check before you retry" if isinstance(exc, MaybeDone) else "failed"
        exc.message, exc.param = f"because of a problem on our side, the request {outcome}", None
        exc.hint = f"if this continues, quote request {request_id} to support"
    elif isinstance(exc, ForbiddenAddress) or not isinstance(exc, InvalidInput | NotFound):
        exc.hint = None
    return exc
