"""The counts of a waitgroup's slots."""

import pytest

from rota.slots.server.ledger import Ledger


def counts(ledger):
    return ledger.free, ledger.in_use, ledger.by_service


def test_slots_are_counted_by_service_and_a_service_without_one_is_forgotten():
    ledger = Ledger(4)
    assert counts(ledger) == (4, 0, {})
    for service in ("cut", "cut", "mix"):
        ledger.take(service)
    assert counts(ledger) == (1, 3, {"cut": 2, "mix": 1})
    ledger.give_back("cut")
    ledger.give_back("mix")
    assert counts(ledger) == (3, 1, {"cut": 1})


def test_no_slot_is_invented_or_released_without_being_taken():
    ledger = Ledger(1)
    ledger.take("cut")
    with pytest.raises(AssertionError):
        ledger.take("cut")
    with pytest.raises(KeyError):
        ledger.give_back("mix")
    assert counts(ledger) == (0, 1, {"cut": 1})


def test_a_shrunken_waitgroup_has_no_free_slot_until_enough_commands_have_ended():
    ledger = Ledger(2)
    ledger.take("cut")
    ledger.take("cut")
    ledger.processes = 1
    assert ledger.free == 0
    ledger.give_back("cut")
    assert ledger.free == 0
    ledger.give_back("cut")
    assert ledger.free == 1
