"""The cleaning of the details that the audit log stores."""

from uuid import UUID

import pytest

from rota.console.accounts.audit import clean_details, describe_details, is_refusal_recorded, storable


def test_audit_details_lose_secrets_payloads_and_the_credentials_in_urls():
    details = {
        "new_password": "x",
        "filter": {"payload": {"card": 1}, "kind": "mail"},
        "payloads": True,
        "none": None,
        "url": "https://user:pass@hooks.example.com/T0/s3cret?key=1",
        "ids": (UUID(int=1),),
        "note": "\x1b" + "n" * 600,
    }
    assert describe_details(clean_details(details)) == (
        "new_password: (hidden), filter: (payload: (hidden), kind: mail), payloads: yes, "
        f"url: https://hooks.example.com/…, ids: {UUID(int=1)}, note: \\x1b{'n' * 499}…"
    )


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        ("https://example.com/", "https://example.com"),
        ("https://example.com:8443?key=1", "https://example.com:8443/…"),
        ("HTTP://ann:a@b@example.com#key", "HTTP://example.com/…"),
        ("from http://a.example/key to http://b.example/key", "from http://a.example/… to http://b.example/…"),
        ("ann@example.com/a", "ann@example.com/a"),
    ],
)
def test_only_the_origin_of_a_url_is_stored(text, stored):
    assert clean_details({"to": [text]}) == {"to": [stored]}


def test_numbers_keep_their_type_unless_json_lacks_them():
    assert clean_details({"values": (0, 1.5, False, None, float("inf"), float("nan"))}) == {
        "values": [0, 1.5, False, None, "inf", "nan"]
    }


def test_a_key_is_private_in_any_letter_case_and_is_made_storable():
    assert clean_details({"API_Token": "x", 7: "seven", "a\x00": 1}) == {
        "API_Token": "(hidden)",
        "7": "seven",
        "a\\x00": 1,
    }


def test_only_a_text_that_was_cut_gets_an_ellipsis():
    assert (storable("x" * 500), storable("x" * 501)) == ("x" * 500, "x" * 500 + "…")


def test_a_description_has_words_for_booleans_but_not_for_numbers():
    assert describe_details({"sso": False, "values": [1, True, 0]}) == "sso: no, values: 1 yes 0"


def test_a_flood_of_refused_logins_adds_few_entries():
    assert [*filter(is_refusal_recorded, range(1, 20_000))] == [*range(1, 11), 100, 1000, 10_000]
