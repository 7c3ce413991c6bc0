"""The heap of deadlines."""

from rota.runners.gateway.core.timers import Timers


def test_keys_fire_once_in_the_order_of_their_deadlines():
    timers = Timers()
    for key, at in (("late", 3), ("early", 1), ("middle", 2)):
        timers.set(key, at)
    assert timers.due(0.9) == []
    assert timers.due(2) == ["early", "middle"]
    assert (timers.due(2), timers.next_at()) == ([], 3)


def test_a_key_keeps_only_its_earliest_deadline():
    timers = Timers()
    for at in (5, 2, 9):
        timers.set("key", at)
    assert timers.due(2) == ["key"]
    assert timers.next_at() is None


def test_a_dropped_deadline_does_not_fire_even_if_its_key_is_set_again():
    timers = Timers()
    timers.set("key", 1)
    timers.drop("key")
    timers.drop("unknown")
    timers.set("key", 5)
    assert (timers.due(4), timers.next_at()) == ([], 5)


def test_keys_with_the_same_deadline_need_not_be_comparable():
    timers = Timers()
    timers.set(("job", "id"), 1)
    timers.set(("job", 7), 1)
    assert timers.due(1) == [("job", "id"), ("job", 7)]
