"""Presigned S3 PUT URLs: the signed headers must be exactly what a client sends."""

from datetime import UTC, datetime
from urllib.parse import urlsplit

import pytest

from rota.objects.credentials import Credentials
from rota.objects.sigv4 import Bucket, Signer

NOW = datetime(2026, 11, 30, 12, 0, 0, tzinfo=UTC)


def url_for(endpoint: str) -> str:
    signer = Signer(Bucket(endpoint, "media", "us-east-1"), Credentials("key", "secret"), NOW)
    return signer.presign("PUT", "runner-staging/1/2", content_type="video/mp4", expires_s=60)


@pytest.mark.parametrize(
    ("written", "sent"),
    [
        ("https://store.example:443", "store.example"), ("https://Store.Example", "store.example"),
        ("http://store.example:80/", "store.example"), ("https://store.example:80", "store.example:80"),
        ("https://store.example:8443/s3", "store.example:8443"), ("http://[::1]:9000", "[::1]:9000"),
        ("http://[FE80::1]:80", "[fe80::1]"),
    ],
)  # fmt: skip
def test_the_host_is_signed_as_clients_send_it(written: str, sent: str) -> None:
    """Clients omit the scheme's default port, so signing it would make the signature mismatch."""
    parts = urlsplit(url_for(written))
    assert parts.netloc == sent
    plain = f"{parts.scheme}://{sent}{urlsplit(written).path}"
    assert url_for(written) == url_for(plain)


def test_other_hosts_have_other_signatures() -> None:
    assert len({url_for(f"https://{name}") for name in ("a.example", "b.example", "a.example:444")}) == 3
