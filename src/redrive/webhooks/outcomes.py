"""Classification of HTTP responses and network failures into delivery outcomes.

The defaults, which a destination can override:

======================================================  ============================================
result                                                  outcome
======================================================  ============================================
2xx, or the statuses in ``acknowledge``                 delivered, regardless of the body
2xx not in ``acknowledge``                              unknown ``bad_response``
3xx                                                     permanent ``http_3xx``; never followed
401, 403, 407                                           retryable ``credential_refused``
408, 409, 423, 425                                      retryable ``http_4xx``
429                                                     retryable ``http_429``
410                                                     permanent ``gone``; the destination is disabled
other 4xx                                               permanent ``http_4xx``
502, 504, 520, 522, 524, 527, 598, 599                  unknown ``http_gateway``
other 5xx                                               retryable ``http_5xx``
1xx as a final status, below 100, above 599             unknown ``bad_response``
unsent: forbidden address                               permanent ``forbidden_address``
unsent: unacceptable certificate                        permanent ``tls`` (configurable)
unsent: deadline                                        retryable ``timeout_unsent``
unsent: name, connection, proxy, other TLS failure      retryable ``dns connect proxy tls``
unsent: local error or exhausted connection pool        deferred ``own_fault``; uses no attempt
sent: deadline                                          unknown ``timeout_sent``
sent: malformed response                                unknown ``bad_response``
sent: anything else                                     unknown ``connection_lost``
======================================================  ============================================

An expired or mismatched certificate is unlikely to be fixed between attempts, so the delivery is dead-lettered
immediately, where an operator will see it. Other handshake failures, such as resets and protocol alerts, are retried.
Rejected credentials are retried too: they are unrelated to the payload and count towards the destination's circuit
breaker, which holds back other deliveries until the credentials are fixed.

A network failure after sending is never classified as retryable, and one before sending is never unknown.
:mod:`redrive.domain.effect` decides whether a response such as a 500 may still have taken effect.
"""

import re
from collections.abc import Iterable, Mapping

from redrive.domain.effect import GATEWAY_STATUSES
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.retry_after import parse_retry_after
from redrive.errors import InvalidInput
from redrive.webhooks.observation import NO_SLOT, Fault, Observation, Phase, Response, TransportFailure

DUPLICATE_HEADER = "webhook-duplicate"
"""Response header that a receiver can set to ``true`` to report a duplicate delivery."""


_TOKEN = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")
_STATUS = re.compile(r"([0-9]{3})(?:-([0-9]{3}))?|([2-5])[xX]{2}")
_OVERRIDE_KINDS = (
    OutcomeKind.DELIVERED,
    OutcomeKind.RETRYABLE,
    OutcomeKind.PERMANENT,
    OutcomeKind.UNKNOWN,
)
_RETRYABLE_4XX = frozenset((408, 409, 423, 425))
_CREDENTIAL_STATUSES = frozenset((401, 403, 407))
_UNSENT_CATEGORIES = {
    Phase.DNS: Category.DNS,
    Phase.CONNECT: Category.CONNECT,
    Phase.PROXY: Category.PROXY,
    Phase.TLS: Category.TLS,
}
_UNRECOGNIZED_STATUS = (OutcomeKind.UNKNOWN, Category.BAD_RESPONSE)


class OutcomeTable:
    """One destination's mapping from responses and failures to outcomes.

    Args:
        acknowledge: The statuses that count as delivered: ``"2xx"``, ``"200-204,409"`` or ``[200, "202-204"]``.
        duplicate_status: A status that counts as delivered and reports a duplicate.
        overrides: Maps a status or range (``"404"``, ``"500-503"``, ``"4xx"``) to ``delivered``, ``retryable``,
            ``permanent`` or ``unknown``. The narrowest match applies, and takes precedence over all other rules,
            including disabling on 410.
        duplicate_header: Response header that reports a duplicate.
        certificate: Outcome of a certificate error: ``permanent`` or ``retryable``.

    Raises:
        InvalidInput: A setting is invalid. Statuses must be 200 to 599, since 1xx is never final.
    """

    def __init__(
        self,
        acknowledge: str | Iterable[int | str] = "2xx",
        duplicate_status: int | None = None,
        overrides: Mapping[int | str, str] | None = None,
        duplicate_header: str = DUPLICATE_HEADER,
        certificate: str = "permanent",
    ) -> None:
        items = acknowledge.split(",") if isinstance(acknowledge, str) else acknowledge
        self.acknowledge = tuple(_parse_status_range(item, "acknowledge") for item in items)
        if not self.acknowledge:
            raise InvalidInput("acknowledge must include at least one status", param="acknowledge")
        if duplicate_status is not None:
            _check_status(duplicate_status, "duplicate_status")
        self.duplicate_status = duplicate_status
        self.overrides = _parse_overrides(overrides or {})
        if self.overrides.get(duplicate_status or 0, OutcomeKind.DELIVERED) != OutcomeKind.DELIVERED:
            raise InvalidInput(
                "duplicate_status counts as delivered, but an override gives it another outcome", param="overrides"
            )
        if not isinstance(duplicate_header, str) or not _TOKEN.fullmatch(duplicate_header):
            raise InvalidInput("duplicate_header is not a valid header name", param="duplicate_header")
        self._duplicate_name = duplicate_header.lower().encode("ascii")
        if certificate not in (OutcomeKind.PERMANENT, OutcomeKind.RETRYABLE):
            raise InvalidInput("certificate must be permanent or retryable", param="certificate")
        self.certificate = OutcomeKind(certificate)
        self._rows: dict[int, Outcome] = {}
        """The outcome of each status that has been received so far."""

    def classify(self, observation: Observation, now_us: int) -> Outcome:
        """Return the outcome of an HTTP exchange. Has no side effects and never raises.

        Args:
            observation: The response or failure.
            now_us: Unix time in microseconds, to interpret a Retry-After date. That header is read for every retryable
                or unknown outcome.
        """
        if isinstance(observation, TransportFailure):
            return self._classify_failure(observation)
        status = observation.status
        base_outcome = self._rows.get(status)  # a cache of outcomes by status
        if base_outcome is None:
            base_outcome = self._rows[status] = self._outcome_for_status(status)
        retry_after: bytes | None = None
        is_duplicate = False
        for name, value in observation.headers:
            if name == b"retry-after":
                # Repeated fields form a list (RFC 9110, 5.3), which makes Retry-After malformed.
                retry_after = value if retry_after is None else retry_after + b", " + value
            elif name == self._duplicate_name:
                is_duplicate = is_duplicate or value.strip().lower() == b"true"
        if base_outcome.kind is OutcomeKind.DELIVERED:
            if not is_duplicate and not observation.truncated:
                return base_outcome
            return _with_response_details(
                base_outcome, observation, duplicate=is_duplicate or base_outcome.flags != Flag.NONE
            )
        retry_after_us = (
            parse_retry_after(retry_after, now_us) if base_outcome.kind is not OutcomeKind.PERMANENT else None
        )
        return _with_response_details(base_outcome, observation, duplicate=is_duplicate, retry_after_us=retry_after_us)

    def _outcome_for_status(self, status: int) -> Outcome:
        kind, category = self._classify_status(status)
        flags = Flag.NONE
        if status == self.duplicate_status:
            category, flags = Category.RECEIVER_DUPLICATE, Flag.RECEIVER_DUPLICATE
        is_gone = status == 410 and kind is OutcomeKind.PERMANENT and status not in self.overrides
        return Outcome(kind, category, status=status, flags=flags, disable_destination=is_gone)

    def _classify_status(self, status: int) -> tuple[OutcomeKind, Category]:
        override = self.overrides.get(status)
        if override is OutcomeKind.DELIVERED or (override is None and self._acknowledges(status)):
            return OutcomeKind.DELIVERED, Category.OK
        default = _default_classification(status)
        return default if override is None else (override, default[1])

    def _acknowledges(self, status: int) -> bool:
        if status == self.duplicate_status:
            return True
        return any(low <= status <= high for low, high in self.acknowledge)

    def _classify_failure(self, failure: TransportFailure) -> Outcome:
        fault = failure.fault
        if failure.sent:
            category = Category.CONNECTION_LOST
            if fault is Fault.TIMEOUT:
                category = Category.TIMEOUT_SENT
            elif fault is Fault.MALFORMED:
                category = Category.BAD_RESPONSE
            return Outcome(OutcomeKind.UNKNOWN, category)
        if fault is Fault.FORBIDDEN or failure.phase is Phase.GUARD:
            return Outcome(OutcomeKind.PERMANENT, Category.FORBIDDEN_ADDRESS)
        if fault is Fault.OURS or failure.detail == NO_SLOT:
            return Outcome(OutcomeKind.DEFERRED, Category.OWN_FAULT)
        if fault is Fault.CERTIFICATE:
            return Outcome(self.certificate, Category.TLS)
        if fault is Fault.TIMEOUT:
            return Outcome(OutcomeKind.RETRYABLE, Category.TIMEOUT_UNSENT)
        # An unsent failure in SEND or HEAD means that the connection closed before the first write.
        return Outcome(OutcomeKind.RETRYABLE, _UNSENT_CATEGORIES.get(failure.phase, Category.CONNECT))


def _default_classification(status: int) -> tuple[OutcomeKind, Category]:
    if status in GATEWAY_STATUSES:
        return OutcomeKind.UNKNOWN, Category.HTTP_GATEWAY
    if status == 429:
        return OutcomeKind.RETRYABLE, Category.HTTP_429
    if status == 410:
        return OutcomeKind.PERMANENT, Category.GONE
    if status in _CREDENTIAL_STATUSES:
        return OutcomeKind.RETRYABLE, Category.CREDENTIAL_REFUSED
    if 300 <= status < 400:
        return OutcomeKind.PERMANENT, Category.HTTP_3XX
    if 400 <= status < 500:
        kind = OutcomeKind.RETRYABLE if status in _RETRYABLE_4XX else OutcomeKind.PERMANENT
        return kind, Category.HTTP_4XX
    if 500 <= status < 600:
        return OutcomeKind.RETRYABLE, Category.HTTP_5XX
    # A 2xx status outside `acknowledge`, or an invalid final status.
    return _UNRECOGNIZED_STATUS


def _with_response_details(
    base_outcome: Outcome, response: Response, *, duplicate: bool, retry_after_us: int | None = None
) -> Outcome:
    flags = base_outcome.flags
    category = base_outcome.category
    if duplicate:
        flags |= Flag.RECEIVER_DUPLICATE
        if base_outcome.kind is OutcomeKind.DELIVERED:
            category = Category.RECEIVER_DUPLICATE
    if response.truncated:
        flags |= Flag.RESPONSE_TRUNCATED
    return Outcome(
        base_outcome.kind, category, response.status, retry_after_us, flags, None, base_outcome.disable_destination
    )


def _check_status(status: object, param: str) -> None:
    if type(status) is not int or not 200 <= status <= 599:
        raise InvalidInput("a status must be 200 to 599", param=param)


def _parse_status_range(item: int | str, param: str) -> tuple[int, int]:
    if isinstance(item, int):
        _check_status(item, param)
        return item, item
    match = _STATUS.fullmatch(item.strip()) if isinstance(item, str) else None
    if match is None:
        raise InvalidInput(
            "a status must have the form 204, 200-204 or 2xx",
            param=param,
            hint="separate multiple statuses with commas",
        )
    low, high, hundred = match.groups()
    if hundred is not None:
        return int(hundred) * 100, int(hundred) * 100 + 99
    first, last = int(low), int(high or low)
    _check_status(first, param)
    _check_status(last, param)
    if first > last:
        raise InvalidInput("a status range must go from low to high", param=param)
    return first, last


def _parse_overrides(overrides: Mapping[int | str, str]) -> dict[int, OutcomeKind]:
    """Return the outcome of each status that an override covers."""
    ranges = [(_parse_status_range(key, "overrides"), kind) for key, kind in overrides.items()]
    ranges.sort(key=lambda item: item[0][0] - item[0][1])  # widest first, so that narrower ranges overwrite it
    kinds_by_status: dict[int, OutcomeKind] = {}
    for (low, high), kind in ranges:
        if kind not in _OVERRIDE_KINDS:
            raise InvalidInput("an override must be delivered, retryable, permanent or unknown", param="overrides")
        kinds_by_status.update(dict.fromkeys(range(low, high + 1), OutcomeKind(kind)))
    return kinds_by_status
