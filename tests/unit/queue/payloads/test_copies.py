"""A validator gets a copy of its argument, which shares only what cannot be copied."""

import threading
from dataclasses import dataclass
from typing import Any

import pytest

from rota.queue.payloads.copies import copied


@dataclass
class Holder:
    value: Any


def test_a_copy_shares_no_list():
    original = Holder([[1]])
    copied(original).value[0].append(2)
    assert original == Holder([[1]])


@pytest.mark.parametrize("wrap", [Holder, lambda lock: {"a": lock}, lambda lock: [(lock,)], lambda lock: {lock}])
def test_only_the_lock_in_a_record_or_container_is_shared(wrap):
    original = [wrap(threading.Lock()), bytearray(b"a")]
    copy = copied(original)
    assert copy == original
    assert copy[0] is not original[0] and copy[1] is not original[1]


def test_a_lock_beside_the_fields_of_a_record_that_contains_itself_is_shared():
    original = Holder([])
    original.value.append(original)
    original.lock = threading.Lock()
    copy = copied(original)
    assert copy is not original and copy.value[0] is copy and copy.lock is original.lock
