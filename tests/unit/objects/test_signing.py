"""The folder store's presigned URLs, which any change invalidates."""

from urllib.parse import parse_qsl, urlsplit

import pytest

from rota.objects.signing import Grant, refusal, signed_url

SECRET = b"fixture"
GRANT = Grant("PUT", "a/ü b", 1000, 60, "video/mp4")


def error_code(
    url: str, *, method: str = "PUT", key: str = "a/ü b", kind: str = "video/mp4", now: float = 1000
) -> str | None:
    query = dict(parse_qsl(urlsplit(url).query))
    denied = refusal(SECRET, method=method, key=key, query=query, content_type=kind, now=now)
    return None if denied is None else denied.code


def test_a_url_is_valid_until_it_expires() -> None:
    url = signed_url("https://x.invalid/objects", SECRET, GRANT)
    assert url.startswith("https://x.invalid/objects/a/%C3%BC%20b?")
    assert [error_code(url, now=now) for now in (100, 1000, 1059.9, 1060)] == [None, None, None, "AccessDenied"]
    assert error_code(url, now=99) == "RequestTimeTooSkewed"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("method=PUT", "method=GET"), ("date=1000", "date=1001"), ("expires=60", "expires=61"), ("mp4", "mp5"),
        ("signature=", "signature=x"), ("&signature", "&other"), ("date=1000", "date=x"), ("expires=60", "expires=6e1"),
        ("expires=60", "expires=%2B60"), ("expires=60", "expires=060"), ("expires=60", "expires=%D9%A6%D9%A0"),
        ("expires=60", "expires=60&more=1"), ("method=PUT", "Method=PUT"), ("expires=60", f"expires={'6' * 5000}"),
    ],
)  # fmt: skip
def test_any_change_invalidates_a_url(old: str, new: str) -> None:
    url = signed_url("https://x.invalid", SECRET, GRANT).replace(old, new)
    assert error_code(url) in ("SignatureDoesNotMatch", "AccessDenied")


def test_a_url_is_bound_to_its_method_key_and_content_type() -> None:
    url = signed_url("https://x.invalid", SECRET, GRANT)
    assert error_code(url, method="GET") == "MethodNotAllowed"
    assert error_code(url, key="a/b") == "SignatureDoesNotMatch"
    assert error_code(url, kind="video/mp4;x") == "SignatureDoesNotMatch"
