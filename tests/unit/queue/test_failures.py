"""Which failures form one error group, and how a group is named."""

from hashlib import sha256
from uuid import UUID

import pytest

from rota.queue.failures import Failure, JobFailure, fingerprint, from_message, message_pattern, parse_fingerprint


@pytest.mark.parametrize(
    ("message", "pattern"),
    [
        ("order 17 is late", "order # is late"),
        ("no key 'a b' or \"c d\" here", "no key # or # here"),
        ("can't read, it's locked", "can't read, it's locked"),
        ("GET https://a.example/x failed", "GET # failed"),
        ("ann@example.com bounced", "# bounced"),
        ("commit deadbeef is missing", "commit # is missing"),
        ("the facade is defaced", "the facade is defaced"),
        ("missing: 1, 2, 3", "missing: #"),
        ("missing: 'a', 'b' and more", "missing: # and more"),
        ("  two\n\tlines ", "two lines"),
    ],
)
def test_the_variable_parts_of_a_message_become_placeholders(message, pattern):
    assert message_pattern(message) == pattern
    assert from_message("rota.Fail", message) == Failure("rota.Fail", pattern)


def test_only_the_start_of_a_long_message_counts():
    assert message_pattern("x" * 201) == "x" * 200
    assert message_pattern("1" * 1998 + " yz") == "# y"


@pytest.mark.parametrize(("error_class", "text"), [("OSError", b"mail\nOSError\nfull"), (None, b"mail\n\nfull")])
def test_a_fingerprint_hashes_the_task_the_class_and_the_cause(error_class, text):
    failure = Failure(error_class, "full", traceback="ignored", step="ignored")
    assert fingerprint("mail", failure) == sha256(text).hexdigest()[:16]


@pytest.mark.parametrize("text", ["0123456789abcdef", " 0123456789ABCDEF\r\n", "\ufeff0123456789abcdef"])
def test_a_fingerprint_is_read_as_people_paste_it(text):
    assert parse_fingerprint(text) == "0123456789abcdef"


@pytest.mark.parametrize("text", ["", "a" * 15, "a" * 17, "g" * 16, "X" + "a" * 16, "z" * 41])
def test_other_text_is_not_a_fingerprint(text):
    with pytest.raises(ValueError) as refused:
        parse_fingerprint(text)
    assert str(refused.value) == f"Invalid error group '{text[:40]}': use the 16 hex digits that `rota errors` shows."


def test_the_task_of_a_failed_job_is_its_kind():
    assert JobFailure(UUID(int=1), "mail").task == "mail"
