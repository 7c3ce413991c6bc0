"""What an S3 error means, whether a retry can cure it, and what its message advises."""

import pytest

from rota.errors import ObjectNotFound
from rota.objects.s3_errors import S3Error, rejection


@pytest.mark.parametrize(
    ("key", "status", "code", "kind"),
    [
        ("a", 404, "NoSuchKey", ObjectNotFound),
        ("a", 200, "NoSuchKey", ObjectNotFound),
        ("a", 404, "", ObjectNotFound),
        ("a", 404, "NoSuchBucket", S3Error),
        ("a", 403, "", S3Error),
        ("", 404, "", S3Error),
    ],
)
def test_a_missing_bucket_or_listing_is_not_a_missing_object(key, status, code, kind):
    assert type(rejection("GET", key, status=status, code=code)) is kind


@pytest.mark.parametrize(
    ("status", "code", "transient"),
    [
        (200, "InternalError", True),
        (300, "", False),
        (400, "InvalidRequest", False),
        (400, "RequestTimeout", True),
        (403, "AccessDenied", False),
        (408, "", True),
        (429, "", True),
        (499, "", False),
        (500, "", True),
        (501, "NotImplemented", False),
        (503, "", True),
    ],
)
def test_a_retry_can_cure_timeouts_throttling_and_failures_of_the_server(status, code, transient):
    error = rejection("PUT", "a", status=status, code=code)
    assert (error.status, error.code, error.transient) == (status, code, transient)


@pytest.mark.parametrize(
    ("key", "response", "answer"),
    [
        ("a", {"status": 500, "code": ""}, "500 to GET 'a'."),
        ("", {"status": 503, "code": "SlowDown"}, "503 SlowDown to a listing."),
        ("a", {"status": 200, "code": "InternalError"}, "200 with the error InternalError to GET 'a'."),
        ("a", {"status": 200, "code": ""}, "200 with the error document to GET 'a'."),
        (
            "a",
            {"status": 400, "code": "", "bucket_region": "eu-west-1"},
            "400 to GET 'a', and the bucket is in the region eu-west-1.",
        ),
        ("a", {"status": 400, "code": "", "bucket_region": "<no region>"}, "400 to GET 'a'."),
    ],
)
def test_the_message_names_the_response_and_the_request(key, response, answer):
    assert str(rejection("GET", key, **response)) == f"The object store cannot be used: it answered {answer}"


@pytest.mark.parametrize(
    ("status", "code", "hint"),
    [
        (300, "AccessDenied", "follows no redirects"),
        (400, "ExpiredToken", "Renew the session token"),
        (403, "SignatureDoesNotMatch", "Check the credentials"),
        (404, "NoSuchBucket", "Create the bucket"),
    ],
)
def test_a_known_error_says_what_to_do(status, code, hint):
    assert hint in str(S3Error("it failed", status=status, code=code))
