"""Reading the XML bodies of S3's responses."""

from datetime import UTC, datetime

import pytest

from rota.objects.s3_replies import document, error_code, listing
from rota.objects.store import ObjectInfo


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (b"<Error><Code>NoSuchKey</Code><Message>secret</Message></Error>", "NoSuchKey"),
        (b'<Error xmlns="urn:s3"><Code>not a code</Code></Error>', ""),
        (b"<Error/>", ""),
        (b"<ErrorDocument/>", None),
        (b"", None),
    ],
)
def test_an_error_document_is_recognised_with_or_without_a_code(body, code):
    assert error_code(body) == code


def test_a_document_is_read_without_its_namespace_and_leading_whitespace():
    body = b' \n <?xml version="1.0"?><Result xmlns="urn:s3"><ETag>1</ETag></Result>'
    assert document(body, "Result").findtext("ETag") == "1"


@pytest.mark.parametrize("body", [b"", b"<Result><ETag>1</ETag>", b"<Error><Result/></Error>"])
def test_an_incomplete_or_different_document_is_no_result(body):
    assert document(body, "Result") is None


def page_of(content):
    return listing(document(f"<Page>{content}</Page>".encode(), "Page"))


@pytest.mark.parametrize(("encoding", "key"), [("<EncodingType>url</EncodingType>", "a b+c"), ("", "a+b%2Bc")])
def test_keys_are_decoded_only_if_the_page_says_that_they_are_encoded(encoding, key):
    assert page_of(f"{encoding}<Contents><Key>a+b%2Bc</Key><Size>7</Size></Contents>") == ([ObjectInfo(key, 7)], None)


@pytest.mark.parametrize("time", ["2026-01-02T03:00:00.000Z", "2026-01-02T03:00:00", "2026-01-02T04:00:00+01:00"])
def test_a_time_is_in_utc_unless_it_names_a_zone(time):
    (found,), _ = page_of(f"<Contents><Key>a</Key><Size>0</Size><LastModified>{time}</LastModified></Contents>")
    assert found.modified_at == datetime(2026, 1, 2, 3, tzinfo=UTC)


@pytest.mark.parametrize(
    ("truncated", "token", "expected"),
    [("true", "next", "next"), ("", "next", "next"), ("false", "next", None), ("", "", None)],
)
def test_a_token_is_followed_unless_the_page_says_that_it_is_the_last(truncated, token, expected):
    content = f"<IsTruncated>{truncated}</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>"
    assert page_of(content) == ([], expected)


@pytest.mark.parametrize("content", ["<IsTruncated>true</IsTruncated>", "<Contents><Key>a</Key></Contents>"])
def test_a_page_without_its_token_or_a_size_is_malformed(content):
    with pytest.raises(ValueError):
        page_of(content)
