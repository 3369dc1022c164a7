"""The API client's egress proxy."""

import socket
from ipaddress import ip_address

from redrive.webhooks.proxy_setting import ProxyConfig, parse_proxy
from redrive.webhooks.sender.dial import is_direct


class ClientProxy:
    """The client's proxy. It is always sent the host's name, because the API's URL needs no SSRF protection."""

    def __init__(self, setting: object) -> None:
        self._proxy = proxy = ProxyConfig(parse_proxy(setting)).choose(is_internal=True)
        assert proxy is not None
        self.url = f"http://{proxy}"
        """The proxy's address, without credentials, so that errors can quote it."""
        self.headers = {"Proxy-Authorization": proxy.authorization.decode()} if proxy.authorization else {}

    def applies_to(self, host: str) -> bool:
        """Return whether the host is reached through the proxy. A host with a private address is not."""
        try:
            addresses = [ip_address(info[4][0]) for info in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
        except OSError, UnicodeError:  # on some networks, only the proxy can resolve public names
            return True
        return not any(is_direct(self._proxy, address) for address in addresses)
