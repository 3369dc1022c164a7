"""SSRF protection: restricts the addresses and ports that webhooks can reach.

The check runs when a destination is saved and again on the resolved addresses before each connection, which prevents
DNS rebinding. ``ipaddress.is_global`` is not enough: it is True for ``64:ff9b::7f00:1``,
``2002:7f00:1::1``, ``::127.0.0.1``, ``fec0::1`` and others. The tables here cover the IANA special-purpose registries
(RFC 6890 and its updates), multicast, and every form that embeds an IPv4 address.

By default, IPv6 is limited to global unicast (2000::/3) and the well-known NAT64 prefix.
"""

import ipaddress
import socket
from collections.abc import Iterable
from dataclasses import dataclass

from redrive.errors import ConfigError, ForbiddenAddress
from redrive.webhooks.url import ParsedUrl, looks_numeric

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network

NOT_AN_ADDRESS = "not_an_address"
ZONE = "zone"
NOT_UNICAST = "not_global_unicast"

DENIED_IPV4: tuple[tuple[str, str], ...] = (
    ("0.0.0.0/8", "unspecified"),
    ("10.0.0.0/8", "private"),
    ("100.64.0.0/10", "shared"),
    ("127.0.0.0/8", "loopback"),
    ("169.254.0.0/16", "link_local"),
    ("172.16.0.0/12", "private"),
    ("192.0.0.0/24", "reserved"),
    ("192.0.2.0/24", "documentation"),
    ("192.88.99.0/24", "6to4_relay"),
    ("192.168.0.0/16", "private"),
    ("198.18.0.0/15", "benchmarking"),
    ("198.51.100.0/24", "documentation"),
    ("203.0.113.0/24", "documentation"),
    ("224.0.0.0/4", "multicast"),
    ("240.0.0.0/4", "reserved"),
)
"""Blocked IPv4 ranges with their reason codes."""

DENIED_IPV6: tuple[tuple[str, str], ...] = (
    ("::/128", "unspecified"),
    ("::1/128", "loopback"),
    ("::/96", "ipv4_compatible"),
    ("::ffff:0:0/96", "ipv4_mapped"),
    ("::ffff:0:0:0/96", "ipv4_translated"),
    ("64:ff9b::/32", "nat64"),
    ("::/8", "reserved"),
    ("100::/64", "discard"),
    ("2001::/32", "teredo"),
    ("2001::/23", "reserved"),
    ("2001:db8::/32", "documentation"),
    ("2002::/16", "6to4"),
    ("3fff::/20", "documentation"),
    ("5f00::/16", "segment_routing"),
    ("fc00::/7", "private"),
    ("fe80::/10", "link_local"),
    ("fec0::/10", "site_local"),
    ("ff00::/8", "multicast"),
)
"""Blocked IPv6 ranges with their reason codes. The longest matching prefix applies."""

ALLOWED_IPV6: tuple[str, ...] = ("2001:3::/32", "2001:4:112::/48", "2001:20::/28", "2001:30::/28")
"""Globally reachable parts of 2001::/23. The PCP, TURN and SRP anycast addresses (2001:1::1 to 2001:1::3) stay blocked
because they reach the nearest server, which is on the local network.
"""

NAT64 = "64:ff9b::/96"
"""The well-known NAT64 prefix (RFC 6052). Its addresses are checked by the embedded IPv4 address."""

_LOW32 = 0xFFFF_FFFF
_ISATAP = frozenset((0x0000_5EFE, 0x0200_5EFE))  # RFC 5214, 6.1, with the u bit either way
_EMBEDDING = {"ipv4_compatible", "ipv4_mapped", "ipv4_translated", "teredo", "6to4"}
_GLOBAL_UNICAST = "2000::/3"


def _most_specific_first(ranges: Iterable[tuple[str, str | None]]) -> list[tuple[IPNetwork, str | None]]:
    networks = ((ipaddress.ip_network(text), reason) for text, reason in ranges)
    return sorted(networks, key=lambda item: -item[0].prefixlen)


_IPV4 = _most_specific_first([("0.0.0.0/0", None), *DENIED_IPV4])
_IPV6 = _most_specific_first(
    [("::/0", NOT_UNICAST), *DENIED_IPV6, *((text, None) for text in (_GLOBAL_UNICAST, *ALLOWED_IPV6, NAT64))]
)
_SERVICE_NETWORKS = tuple(
    ipaddress.ip_network(text)
    for text, code in (*DENIED_IPV4, *DENIED_IPV6)
    if code in ("private", "shared", "loopback")
)
_NAT64_HIGH = int(ipaddress.IPv6Network(NAT64).network_address) >> 32


@dataclass(frozen=True, slots=True)
class AddressPolicy:
    """SSRF policy. By default, only HTTPS to public addresses on port 443 is allowed.

    Attributes:
        allowed_private: Private networks to allow. Embedded forms stay blocked: 10.0.0.0/8 does not allow
            ``::ffff:10.0.0.1`` or ``64:ff9b::10.0.0.1``.
        allowed_ports: Ports that a URL may use.
        allow_http: Allow plain HTTP, including on port 80. Each destination must also opt in; callers clear this flag
            for those that have not.

    Raises:
        ConfigError: A port is out of range, or an entry is not an IP network.
    """

    allowed_private: tuple[IPNetwork, ...] = ()
    allowed_ports: frozenset[int] = frozenset({443})
    allow_http: bool = False

    def __post_init__(self) -> None:
        for port in self.allowed_ports:
            if type(port) is not int or not 1 <= port <= 65535:
                raise ConfigError("an allowed port must be 1 to 65535", param="allowed_ports")
        for network in self.allowed_private:
            if not isinstance(network, (ipaddress.IPv4Network, ipaddress.IPv6Network)):
                raise ConfigError(
                    "an allowed private range must be an IP network",
                    param="allowed_private",
                    hint="for example 127.0.0.0/8",
                )

    @classmethod
    def build(
        cls,
        allowed_private: Iterable[str] = (),
        allowed_ports: Iterable[int] = (443,),
        allow_http: bool = False,
    ) -> AddressPolicy:
        """Create a policy from CIDR strings such as ``10.0.0.0/8``. Raises :class:`ConfigError` if one is invalid."""
        networks: list[IPNetwork] = []
        for text in allowed_private:
            try:
                networks.append(ipaddress.ip_network(text))
            except ValueError, TypeError:
                raise ConfigError(
                    "an allowed private range is not a CIDR, or has bits set beyond its prefix",
                    param="allowed_private",
                    hint="for example 127.0.0.0/8",
                ) from None
        return cls(tuple(networks), frozenset(allowed_ports), allow_http)

    def _for_service(self, port: int) -> AddressPolicy:
        """Return the policy for a declared service's own URL, which may be private. Link-local ranges stay blocked."""
        return AddressPolicy((*self.allowed_private, *_SERVICE_NETWORKS), frozenset({port}), allow_http=True)

    def _judge(self, address: object) -> str | None:
        """Return None if the address is allowed, or a reason code if it is blocked. Never raises.

        ``address`` is an ``ipaddress`` object or a string; anything else is blocked. The code comes from the tables
        above or is ``not_global_unicast``, ``zone`` or ``not_an_address``. A blocked IPv4 address embedded in IPv6
        gives ``<form>:<code>``, such as ``nat64:loopback``.
        """
        if isinstance(address, str):
            if "%" in address:
                return ZONE
            try:
                address = ipaddress.ip_address(address)
            except ValueError:
                return NOT_AN_ADDRESS
        if not isinstance(address, IPAddress):
            return NOT_AN_ADDRESS
        if isinstance(address, ipaddress.IPv6Address) and address.scope_id is not None:
            return ZONE
        if any(address in network for network in self.allowed_private):
            return None
        return _range_reason(address) if address.version == 4 else _ipv6_block_reason(address)

    def _check_target(self, target: ParsedUrl) -> None:
        """Check a URL without resolving it, and raise :class:`ForbiddenAddress` if it is blocked.

        Covers the scheme, the port, IP literals (including forms such as ``0x7f.1`` that C libraries accept) and
        ``localhost`` (RFC 6761). Host names are checked when connecting.
        """
        if target.scheme != "https" and not self.allow_http:
            hint = "use https, or set allow_http both for the destination and in redrive.toml (in code, address_policy)"
            raise _forbidden_error("plain http is not allowed", hint)
        if not is_port_allowed(self, target):
            raise _forbidden_error(f"port {target.port} is not allowed", "add the port to the allowed_ports setting")
        host = target.host
        if target.is_literal:
            reason = self._judge(host)
        elif looks_numeric(host):
            try:
                reason = self._judge(socket.inet_ntoa(socket.inet_aton(host)))
            except OSError:
                reason = NOT_AN_ADDRESS
        elif host == "localhost" or host.endswith(".localhost"):
            reason = self._judge("127.0.0.1") and self._judge("::1")
        else:
            reason = None
        if reason is not None:
            raise _forbidden_error(
                f"SSRF protection blocks {host} ({reason})",
                "to allow a private network, add it to the allowed_private setting",
            )


def is_port_allowed(policy: AddressPolicy, target: ParsedUrl) -> bool:
    """Return whether a policy allows a URL's port."""
    return target.port in policy.allowed_ports or (policy.allow_http and target.scheme == "http" and target.port == 80)


def _range_reason(address: IPAddress) -> str | None:
    """Return the reason code of the most specific range that contains an address."""
    return next(reason for network, reason in (_IPV4 if address.version == 4 else _IPV6) if address in network)


def _embedded_reason(number: int) -> str | None:
    """Return the reason code of the IPv4 address in the lowest 32 bits of a number."""
    return _range_reason(ipaddress.IPv4Address(number & _LOW32))


def _ipv6_block_reason(address: IPAddress) -> str | None:
    number = int(address)
    if number >> 32 == _NAT64_HIGH:
        ipv4_reason = _embedded_reason(number)
        return None if ipv4_reason is None else f"nat64:{ipv4_reason}"
    reason = _range_reason(address)
    if reason is None:
        if (number >> 32) & _LOW32 in _ISATAP:
            ipv4_reason = _embedded_reason(number)
            return None if ipv4_reason is None else f"isatap:{ipv4_reason}"
        return None
    if reason in _EMBEDDING:
        # Always blocked. The embedded address only refines the reason code.
        if reason == "6to4":
            embedded_ipv4 = number >> 80
        elif reason == "teredo":
            embedded_ipv4 = ~number  # RFC 4380, 4: the client's address is stored inverted
        else:
            embedded_ipv4 = number
        ipv4_reason = _embedded_reason(embedded_ipv4)
        return reason if ipv4_reason is None else f"{reason}:{ipv4_reason}"
    return reason


def _forbidden_error(message: str, hint: str) -> ForbiddenAddress:
    return ForbiddenAddress(message, param="url", hint=hint)
