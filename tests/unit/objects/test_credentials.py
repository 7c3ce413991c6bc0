"""Reading a provider's S3 credentials, and deciding when to ask for new ones."""

from datetime import UTC, datetime

import pytest

from rota.objects.credentials import Credentials, needs_refresh, parse_credentials

KEY = {"AccessKeyId": "id", "SecretAccessKey": "hidden"}


@pytest.mark.parametrize(
    ("answer", "token"),
    [
        (KEY, None),
        ({"Credentials": KEY | {"SessionToken": "session"}}, "session"),
        (KEY | {"Token": " instance\n"}, "instance"),
        (KEY | {"SessionToken": "session", "Token": "instance"}, "session"),
        (KEY | {"SessionToken": "", "Expiration": None}, None),
    ],
)
def test_the_forms_of_all_providers_are_read(answer, token):
    assert parse_credentials(answer) == Credentials("id", "hidden", token)


@pytest.mark.parametrize(
    "expiration",
    [
        "1970-01-01T01:00:00Z",
        "1970-01-01T02:00:00+01:00",
        " 1970-01-01T01:00:00\n",
        datetime(1970, 1, 1, 1, tzinfo=UTC),
    ],
)
def test_an_expiration_is_in_utc_unless_it_names_a_zone(expiration):
    assert parse_credentials(KEY | {"Expiration": expiration}).expires_at == 3600


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (["hidden"], "did not return an object"),
        ({"Credentials": "hidden"}, "did not return an object"),
        ({"SecretAccessKey": "hidden"}, "its AccessKeyId is missing"),
        (KEY | {"SecretAccessKey": "hidden\nhidden"}, "its SecretAccessKey is missing or is not printable"),
        (KEY | {"Token": 7}, "its Token is missing"),
        (KEY | {"Expiration": "hidden"}, "its Expiration is not a time"),
    ],
)
def test_an_invalid_answer_is_described_without_its_values(answer, problem):
    with pytest.raises(ValueError, match=problem) as caught:
        parse_credentials(answer)
    assert "hidden" not in str(caught.value)


def test_repr_hides_the_secret_and_the_token():
    assert "hidden" not in repr(Credentials("id", "hidden", "hidden"))


@pytest.mark.parametrize(
    ("token", "needed_s", "age_s", "expected"),
    [("t", 0, 299, False), ("t", 0, 300, True), ("t", 900, 0, True), (None, 900, 299, False), (None, 900, 300, True)],
)
def test_a_token_without_an_expiry_is_refreshed_for_each_url_and_anything_else_every_five_minutes(
    token, needed_s, age_s, expected
):
    credentials = Credentials("id", "hidden", token)
    assert needs_refresh(credentials, asked_at=1000, now=1000 + age_s, needed_s=needed_s) is expected


@pytest.mark.parametrize(
    ("left_s", "needed_s", "age_s", "expected"),
    [
        (300, 0, 9999, False),
        (299, 0, 60, True),
        (299, 0, 59, False),
        (1200, 900, 9999, False),
        (1199, 900, 60, True),
        (40, 0, 10, True),
        (40, 0, 9, False),
        (-1, 0, 0, True),
    ],
)
def test_credentials_are_refreshed_more_often_as_their_expiry_nears(left_s, needed_s, age_s, expected):
    credentials = Credentials("id", "hidden", "t", expires_at=10_000 + left_s)
    assert needs_refresh(credentials, asked_at=10_000 - age_s, now=10_000, needed_s=needed_s) is expected
