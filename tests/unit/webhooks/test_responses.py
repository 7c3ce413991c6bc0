"""What a target's response means for its delivery."""

import pytest

from rota.webhooks.responses import Response, error_of, retry_after_s, status_of


@pytest.mark.parametrize(
    ("header", "wait_s"),
    [
        (" 120 ", 120),
        ("9" * 400, 3600),
        ("Thu, 01 Jan 1970 00:10:00 GMT", 540),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0),
        ("-5", 0),
        ("nan", 0),
        ("soon", 0),
        ("", 0),
    ],
)
def test_retry_after_is_seconds_or_a_date_within_a_bound(header, wait_s):
    assert retry_after_s(header, now=60) == wait_s


HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n"


def test_a_date_without_a_zone_is_in_utc():
    assert retry_after_s("Thu Jan  1 00:10:00 1970", now=0) == 600
    assert retry_after_s("Thu, 01 Jan 1970 01:10:00 +0100", now=0) == 600


@pytest.mark.parametrize(
    ("start", "status"),
    [
        (b"HTTP/1.1 200 OK\r\n", 200),
        (b"\r\nHTTP/1.0  503\n", 503),
        (b"HTTP/1.1 101 Switching Protocols\r\n", 101),
        (b"HTTP/1.1 100 Continue\n\nHTTP/1.1 410 Gone\n", 410),
        pytest.param(HINTS * 9 + b"HTTP/1.1 204 No Content\r\n", 204, id="nine interim responses"),
    ],
)
def test_the_status_is_that_of_the_final_response(start, status):
    assert status_of(start) == status


def test_there_is_no_status_until_its_line_is_complete():
    response = HINTS + b"HTTP/1.1 200 OK\r\n"
    assert {status_of(response[:length]) for length in range(len(response))} == {None}


@pytest.mark.parametrize(
    "start",
    [
        b"SSH",
        b"HTTP/2 200\r\n",
        b"HTTP/1.1 099\r\n",
        b"HTTP/1.1 2000\r\n",
        HINTS + b"<html>",
        pytest.param(HINTS * 10, id="ten interim responses"),
    ],
)
def test_anything_else_is_not_http(start):
    assert status_of(start) == 0


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (101, "HTTP 101"),
        (200, None),
        (299, None),
        (300, "HTTP 300: redirects are not followed"),
        (399, "HTTP 399: redirects are not followed"),
        (400, "HTTP 400"),
    ],
)
def test_only_2xx_is_a_success(status, error):
    assert error_of(status) == error


@pytest.mark.parametrize(
    ("status", "wait_s", "asks"), [(429, 0, True), (503, 1, True), (503, 0, False), (None, 0, False)]
)
def test_a_target_asks_to_wait_with_429_or_retry_after(status, wait_s, asks):
    assert Response(status, "failed", retry_after_s=wait_s).asks_to_wait is asks
