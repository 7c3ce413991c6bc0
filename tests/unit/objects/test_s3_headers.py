"""The headers that only some stores need."""

import pytest

from rota.objects.s3_headers import ENCRYPTION, KMS_KEY_ID, asks_for_md5, header_form, signs_md5, was_decompressed

URL = "https://store.invalid/a"


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"x-goog-stored-content-encoding": "gzip"}, True),
        ({"x-goog-stored-content-encoding": "gzip", "Content-Encoding": "gzip"}, False),
        ({"x-goog-stored-content-encoding": "identity"}, False),
        ({}, False),
    ],
)
def test_an_object_was_decompressed_if_only_its_stored_form_is_compressed(headers, expected):
    assert was_decompressed(headers) is expected


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (400, b"Missing required header: Content-MD5", True),
        (400, b"<Code>MissingContentMD5</Code>", True),
        (400, b"<Code>InvalidRequest</Code>", False),
        (403, b"SignedHeaders: content-md5;host", False),
    ],
)
def test_only_a_bad_request_that_names_the_header_asks_for_md5(status, body, expected):
    assert asks_for_md5(status, body) is expected


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("a=b&X-Amz-SignedHeaders=content-md5%3Bhost", True),
        ("X-Amz-SignedHeaders=host%3Bx-content-md5", False),
        ("name=content-md5", False),
    ],
)
def test_a_url_signs_md5_if_its_signed_headers_list_it(query, expected):
    assert signs_md5(query) is expected


def test_a_url_without_a_second_signature_keeps_its_parameters():
    url = f"{URL}?{ENCRYPTION}=AES256&X-Amz-Signature=first"
    assert header_form(url) == (url, {})


@pytest.mark.parametrize(
    ("query", "headers"),
    [
        (f"{ENCRYPTION}=AES256", {ENCRYPTION: "AES256"}),
        (f"{KMS_KEY_ID}=key%2F1&{ENCRYPTION}=aws%3Akms", {ENCRYPTION: "aws:kms", KMS_KEY_ID: "key/1"}),
    ],
)
def test_encryption_moves_to_signed_headers_with_the_second_signature(query, headers):
    url = f"{URL}?X-Amz-Credential=id%2Fday&X-Amz-SignedHeaders=host&{query}&X-Amz-Signature=first#with-headers=second"
    signed = "%3B".join(["host", *headers])
    moved = f"{URL}?X-Amz-Credential=id%2Fday&X-Amz-SignedHeaders={signed}&X-Amz-Signature=second"
    assert header_form(url) == (moved, headers)
