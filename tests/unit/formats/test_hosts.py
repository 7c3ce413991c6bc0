"""Local hosts and the addresses of proxies, as pure functions. Nothing here opens a socket."""

import pytest

from rota.formats.hosts import is_loopback_host, is_machine_local, proxy_url


@pytest.mark.parametrize("host", ["localhost", "app.localhost", "127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"])
def test_loopback_is_local(host):
    assert is_loopback_host(host) and is_machine_local(host)


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "169.254.7.7", "::ffff:169.254.7.7", "fe80::1%eth0"])
def test_unspecified_and_link_local_addresses_are_local_but_not_loopback(host):
    assert is_machine_local(host) and not is_loopback_host(host)


@pytest.mark.parametrize(
    "host", ["", "notlocalhost", "localhost.example", "127.0.0.1.example", "10.0.0.1", "2001:db8::1"]
)
def test_other_hosts_are_not_local(host):
    assert not is_loopback_host(host) and not is_machine_local(host)


@pytest.mark.parametrize(
    ("configured", "url"),
    [
        ("proxy.example:3128", "http://proxy.example:3128"),
        ("https://proxy.example/", "https://proxy.example/"),
        ("ann@proxy.example", "http://ann:@proxy.example"),
        ("http://ann:p@s:s@proxy.example:1", "http://ann:p%40s%3As@proxy.example:1"),
        ("http://ann:a%2Fb@proxy.example", "http://ann:a%2Fb@proxy.example"),
    ],
)
def test_a_proxy_gets_a_scheme_and_percent_encoded_credentials(configured, url):
    assert proxy_url(configured) == url


@pytest.mark.parametrize("password", ["é", "%C3%A9"])
def test_each_byte_of_a_password_becomes_one_latin_1_character(password):
    assert proxy_url(f"ann:{password}@proxy.example") == "http://ann:%C3%83%C2%A9@proxy.example"


@pytest.mark.parametrize("server", ["", "proxy:port", "proxy:65536", "proxy/path", "proxy?query", "proxy#part", "[::1"])
def test_a_malformed_address_is_refused_without_its_password(server):
    with pytest.raises(ValueError, match="not like http://host:port") as raised:
        proxy_url(f"http://ann:hunter2@{server}")
    assert "hunter2" not in str(raised.value)


def test_a_socks_proxy_is_refused():
    with pytest.raises(ValueError, match="neither http nor https"):
        proxy_url("socks5://proxy.example:1080")
