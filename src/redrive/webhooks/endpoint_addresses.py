"""The addresses that customers' endpoints may reach.

Endpoints have their own SSRF policy. A range that it allows does not open an internal destination's private address
and port.
"""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from redrive.domain.internal import NO_OWNER
from redrive.errors import ForbiddenAddress
from redrive.ledger.base import Ledger
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx
from redrive.webhooks.guard import NAT64, AddressPolicy, IPAddress, is_port_allowed
from redrive.webhooks.sender.resolver import literal_address, system_lookup
from redrive.webhooks.url import ParsedUrl, parse_url

InternalOrigins = frozenset[tuple[str, int]]
"""The host and port of each internal destination."""

_PUBLIC_ONLY: Final = AddressPolicy()
_NAT64: Final = ipaddress.IPv6Network(NAT64)
_THIS_HOST: Final = ipaddress.IPv4Address("127.0.0.1")


@dataclass(frozen=True, slots=True)
class InternalHosts:
    """The hosts that have an internal destination on one port. Implements the sender's ``ExcludedHosts``."""

    names: frozenset[str]
    exempt: frozenset[IPAddress]

    def applies_to(self, address: IPAddress) -> bool:
        return _PUBLIC_ONLY._judge(address) is not None and address not in self.exempt

    def matches(self, address: IPAddress, resolved: Iterable[str]) -> bool:
        return _canonical(address) in {_canonical(ipaddress.ip_address(text)) for text in resolved}

    def includes(self, host: str) -> bool:
        """Return whether a URL's host is known to be one of these. May block.

        Only the operator's own names are resolved, because a customer's name server could stall the caller. Other
        names are checked before each connection.
        """
        addresses = _known_addresses(host, may_resolve=host in self.names)
        return any(
            self.matches(address, _known_addresses(name, may_resolve=True))
            for address in filter(self.applies_to, map(ipaddress.ip_address, addresses))
            for name in self.names
        )


class EndpointAddresses:
    """The address rules of endpoints. Without a policy, they reach only public HTTPS addresses."""

    def __init__(self, policy: AddressPolicy | None) -> None:
        self.policy = policy or _PUBLIC_ONLY

    def read_internal(self, tx: Tx) -> InternalOrigins:
        """Read the internal destinations' origins, unless the policy blocks every private address anyway."""
        rows = destinations.list_destinations(tx, NO_OWNER) if self.policy.allowed_private else ()
        urls = (parse_url(row.url) for row in rows if not row.removed)
        return frozenset((url.host, url.port) for url in urls)

    def internal_hosts(self, origins: InternalOrigins, port: int) -> InternalHosts | None:
        """Return the hosts that endpoints must not reach on a port, if there are any.

        An address that the policy lists singly is exempt, for a gateway that serves customers too.
        """
        names = frozenset(host for host, internal_port in origins if internal_port == port)
        if not names:
            return None
        networks = self.policy.allowed_private
        return InternalHosts(names, frozenset(network[0] for network in networks if network.num_addresses == 1))

    def _check_target(self, target: ParsedUrl) -> None:
        """Check a URL against the policy. Raises :class:`ForbiddenAddress` with a message for the customer."""
        if target.scheme == "http" and not self.policy.allow_http:
            hint = "to accept http:// URLs, set endpoint_allow_http"
            raise ForbiddenAddress("the URL must start with https://", param="url", hint=hint)
        try:
            self.policy._check_target(target)
        except ForbiddenAddress as exc:
            if is_port_allowed(self.policy, target):
                raise _not_public_error(target) from None
            hint = "add the port to the endpoint_allowed_ports setting"
            raise ForbiddenAddress(exc.message, param="url", hint=hint) from None

    def refuse_internal(self, ledger: Ledger, target: ParsedUrl) -> None:
        """Refuse an internal destination's address with the same error as any other private address. May block."""
        if self.policy.allowed_private:
            hosts = self.internal_hosts(ledger.read_sync(self.read_internal), target.port)
            if hosts is not None and hosts.includes(target.host):
                raise _not_public_error(target)


def _not_public_error(target: ParsedUrl) -> ForbiddenAddress:
    # One hint covers both causes, so that a customer cannot discover where internal destinations are.
    hint = (
        "a private address must be in endpoint_allowed_private; even in a listed network, "
        "the address and port of an internal destination are refused, so use another address or port"
    )
    return ForbiddenAddress(f"the host {target.host} is not a public address", param="url", hint=hint)


def _canonical(address: IPAddress) -> IPAddress:
    """Return one form for the addresses that can reach the same listening socket."""
    if isinstance(address, ipaddress.IPv6Address) and (address.ipv4_mapped or address in _NAT64):
        address = ipaddress.IPv4Address(address.packed[-4:])
    return _THIS_HOST if address.is_loopback or address.is_unspecified else address


def _known_addresses(host: str, *, may_resolve: bool) -> list[str]:
    if (literal := literal_address(host)) is not None:
        return [literal]
    if host == "localhost" or host.endswith(".localhost"):
        return [str(_THIS_HOST)]
    try:
        return system_lookup(host, 0) if may_resolve else []
    except OSError:  # the name may resolve only on workers
        return []
