"""The names, keys and sizes that a signal or a message may have."""

import pytest

from rota.errors import SignalRefused
from rota.queue.arguments.signals import (
    UNREAD_BYTES_MAX,
    UNREAD_MAX,
    encode_message,
    encode_signal,
    no_holder,
    unread_problem,
)
from rota.queue.job import open_key, replace_key
from rota.queue.steps import NAME_LENGTH_MAX, RESULT_BYTES_MAX


@pytest.mark.parametrize("name", ["a", "a" * NAME_LENGTH_MAX], ids=len)
def test_a_value_is_stored_as_json(name):
    assert encode_signal(name, {"ok": True}) == '{"ok":true}'
    assert encode_message(name, 7, None) == encode_message("chat", 7, name) == "7"


@pytest.mark.parametrize("name", ["", "a" * (NAME_LENGTH_MAX + 1), 7, "a\0"], ids=["empty", "long", "number", "nul"])
def test_an_invalid_name_or_key_is_refused(name):
    with pytest.raises(SignalRefused, match="signal name"):
        encode_signal(name, 1)
    with pytest.raises(SignalRefused, match="message name"):
        encode_message(name, 1, None)
    with pytest.raises(SignalRefused, match="message key"):
        encode_message("chat", 1, name)


def test_a_value_may_be_as_large_as_the_result_of_a_step():
    largest = "a" * (RESULT_BYTES_MAX - len('""'))
    assert len(encode_signal("paid", largest)) == RESULT_BYTES_MAX
    with pytest.raises(SignalRefused, match="value of signal 'paid'"):
        encode_signal("paid", largest + "a")


def test_the_number_of_unread_values_is_limited():
    assert unread_problem("messages", ["1"] * UNREAD_MAX) is None
    assert "already has 10,000 messages" in unread_problem("messages", ["1"] * (UNREAD_MAX + 1))


@pytest.mark.parametrize("kibibyte", ["a" * 1024, "é" * 512], ids=["ascii", "two bytes each"])
def test_unread_values_are_limited_in_bytes_and_not_in_characters(kibibyte):
    full = [kibibyte * 1024] * (UNREAD_BYTES_MAX >> 20)
    assert unread_problem("signals", full) is None
    assert "limit of 32 MiB" in unread_problem("signals", [*full, "1"])


def test_only_a_key_that_ends_with_the_start_of_its_job_gets_a_hint():
    assert str(no_holder(open_key("k"))) == "No job holds the open key 'k'."
    assert str(no_holder(replace_key("k"))).startswith("No job holds the replace key 'k'. A job holds such a key only")
