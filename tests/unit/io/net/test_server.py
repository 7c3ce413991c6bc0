"""The bearer-token check that all of Rota's servers share."""

import pytest
from starlette.datastructures import Headers

from rota.io.net.server import has_bearer_token


def authorization(value: bytes) -> Headers:
    return Headers(raw=[(b"authorization", value)])


@pytest.mark.parametrize("value", [b"Bearer secret", b"bearer secret", b"BEARER  secret"])
def test_the_right_token_is_accepted_whatever_the_case_of_the_scheme(value: bytes) -> None:
    assert has_bearer_token(authorization(value), "secret")


@pytest.mark.parametrize("allow_bare", [False, True])
@pytest.mark.parametrize("value", [b"", b"Bearer", b"Bearer Secret", b"Bearer sec", b"Basic secret", b"Bearer \xff"])
def test_a_wrong_token_or_scheme_is_rejected(value: bytes, allow_bare: bool) -> None:
    assert not has_bearer_token(authorization(value), "secret", allow_bare=allow_bare)


def test_a_missing_header_is_rejected() -> None:
    assert not has_bearer_token(Headers(), "secret", allow_bare=True)


def test_a_token_without_a_scheme_is_accepted_only_on_request() -> None:
    assert not has_bearer_token(authorization(b"secret"), "secret")
    assert has_bearer_token(authorization(b"secret"), "secret", allow_bare=True)


def test_a_non_ascii_token_is_compared_as_utf8_bytes() -> None:
    assert has_bearer_token(authorization("Bearer schlüssel".encode()), "schlüssel")
