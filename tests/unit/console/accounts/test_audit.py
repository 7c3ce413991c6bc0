"""The cleaning of the details that the audit log stores."""

from uuid import UUID

from rota.console.accounts.audit import clean_details, describe_details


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
