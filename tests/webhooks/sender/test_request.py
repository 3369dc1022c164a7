"""Requests are checked when they are made, and go out byte for byte."""

import pytest
from tests.support.sender_rig import build_request

from redrive.errors import InvalidInput
from redrive.webhooks.sender.request import RESERVED_HEADERS, HttpEndpoint, IPAddress, Proxy, Timeouts, Tls


def allow(address: IPAddress) -> str | None:
    return None


HTTP = HttpEndpoint("http", "a.example", 80, guard=allow)


@pytest.mark.parametrize(
    ("scheme", "host", "port", "expected"),
    [
        ("http", "a.example", 80, b"a.example"),
        ("http", "a.example", 443, b"a.example:443"),
        ("https", "a.example", 443, b"a.example"),
        ("https", "a.example", 8443, b"a.example:8443"),
        ("https", "2001:db8::1", 443, b"[2001:db8::1]"),
        ("http", "2001:db8::1", 81, b"[2001:db8::1]:81"),
    ],
)
def test_the_host_header_names_the_port_only_where_it_is_not_the_default(scheme, host, port, expected):
    request = build_request(HttpEndpoint(scheme, host, port, guard=allow), b"/", [], b"")
    assert b"\r\nHost: " + expected + b"\r\n" in request.wire


def test_request_is_serialized_byte_for_byte():
    body = b'{"\\u001B": 1.0, "b":\xc3\xa9}\n'
    request = build_request(HTTP, b"/hook?a=%20b", [(b"Content-Type", b"application/json"), (b"X", b"")], body)
    assert request.wire == (
        b"POST /hook?a=%20b HTTP/1.1\r\nHost: a.example\r\nAccept-Encoding: identity\r\n"
        b"Content-Type: application/json\r\nX: \r\nUser-Agent: redrive\r\nContent-Length: 24\r\n\r\n" + body
    )


def test_caller_can_override_the_user_agent():
    wire = build_request(HTTP, b"/", [(b"User-agent", b"mine")], b"").wire
    assert wire.lower().count(b"user-agent:") == 1
    assert b"User-agent: mine\r\n" in wire


def test_request_that_opts_out_of_connection_reuse_sends_connection_close():
    assert b"\r\nConnection: close\r\n" in build_request(HTTP, b"/", [], b"", fresh=True).wire
    assert b"connection:" not in build_request(HTTP, b"/", [], b"").wire.lower()


@pytest.mark.parametrize("name", sorted(RESERVED_HEADERS))
def test_caller_cannot_set_headers_that_the_sender_manages(name):
    for spelling in (name, name.title(), name.upper(), name.replace(b"-", b"_"), name.title().replace(b"-", b"_")):
        with pytest.raises(InvalidInput):
            build_request(HTTP, b"/", [(spelling, b"x")], b"")


@pytest.mark.promise("bad-headers")
@pytest.mark.parametrize("bad", [b"\r", b"\n", b"\r\n", b"\0", b"\x1f", b"\x7f", b"\r\nX-Injected: 1"])
def test_control_characters_in_a_header_value_are_rejected(bad):
    for value in (bad, b"a" + bad, bad + b"a", b"a" + bad + b"b"):
        with pytest.raises(InvalidInput):
            build_request(HTTP, b"/", [(b"X-A", b"fine"), (b"X-B", value)], b"")


def test_tab_and_non_ascii_bytes_are_allowed_in_a_header_value():
    assert b"X: a\tb\xe9\r\n" in build_request(HTTP, b"/", [(b"X", b"a\tb\xe9")], b"").wire


@pytest.mark.promise("bad-headers")
@pytest.mark.parametrize("name", [b"", b"a b", b"a:", b"a\r\n", b"a\0", b" a", b"a ", b"\xc3\xa9", b"a\tb"])
def test_header_name_must_be_a_token(name):
    with pytest.raises(InvalidInput):
        build_request(HTTP, b"/", [(name, b"x")], b"")


@pytest.mark.parametrize(
    "target", [b"", b"a", b"http://x/", b"/a b", b"/a\r\n", b"/a\0", b"/a#b", b"*", b"/\x7f", b"/\xc3\xa9"]
)
def test_request_target_must_be_a_path_of_visible_ascii(target):
    with pytest.raises(InvalidInput):
        build_request(HTTP, target, [], b"")


@pytest.mark.parametrize(
    "host", ["", "a b", "a/b", "a@b", "[::1]", "fe80::1%eth0", "a\\b", "a\r\n", "é.example", ".a", "a" * 254]
)
def test_host_must_be_an_ascii_name_or_ip_literal(host):
    with pytest.raises(InvalidInput):
        HttpEndpoint("http", host, 80, guard=allow)


@pytest.mark.parametrize("port", [0, -1, 65_536])
def test_out_of_range_port_is_rejected(port):
    with pytest.raises(InvalidInput):
        HttpEndpoint("http", "a", port, guard=allow)
    with pytest.raises(InvalidInput):
        Proxy("a", port)


def test_scheme_must_be_http_or_https():
    with pytest.raises(InvalidInput):
        HttpEndpoint("ftp", "a", 80, guard=allow)  # type: ignore[arg-type]


@pytest.mark.promise("bad-policy")
@pytest.mark.parametrize("value", [0.0, -1.0, float("nan"), float("inf"), 86_401.0])
@pytest.mark.parametrize("name", ["dns", "connect", "tls", "first_byte", "total"])
def test_timeouts_are_positive_and_finite(name, value):
    with pytest.raises(InvalidInput):
        Timeouts(**{name: value})


def test_endpoints_are_equal_only_when_every_field_is_equal():
    base = ("https", "a.example", 443)
    endpoint, same = HttpEndpoint(*base, guard=allow), HttpEndpoint(*base, guard=allow)
    assert endpoint == same
    assert hash(endpoint) == hash(same)
    variants = [
        HttpEndpoint("http", "a.example", 443, guard=allow),
        HttpEndpoint("https", "b.example", 443, guard=allow),
        HttpEndpoint("https", "a.example", 444, guard=allow),
        HttpEndpoint(*base, guard=lambda address: None),
        HttpEndpoint(*base, guard=allow, tls=Tls(ca_file="ca.pem")),
        HttpEndpoint(*base, guard=allow, tls=Tls(client_cert_file="c.pem", client_key_file="k.pem")),
        HttpEndpoint(*base, guard=allow, proxy=Proxy("p", 3128)),
        HttpEndpoint(*base, guard=allow, proxy=Proxy("p", 3128, b"Basic eA==")),
    ]
    assert len({endpoint, *variants}) == 1 + len(variants)


def test_request_repr_contains_no_credentials_or_body():
    proxy = Proxy("p", 3128, b"Basic c2VjcmV0")
    endpoint = HttpEndpoint("https", "a.example", 443, guard=allow, proxy=proxy)
    request = build_request(endpoint, b"/", [(b"Authorization", b"Bearer s3cret")], b"pa55")
    assert not any(word in repr(request) for word in ("s3cret", "c2VjcmV0", "pa55"))


def test_proxy_authorization_containing_a_line_break_is_rejected():
    with pytest.raises(InvalidInput):
        Proxy("p", 3128, b"Basic x\r\nX: y")
