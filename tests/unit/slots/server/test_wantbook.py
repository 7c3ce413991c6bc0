"""The order in which a want book grants slots, by example. tests/property compares it with a model."""

import pytest

from rota.slots.server.wantbook import STALE_MIN, WEIGHT_MAX, Parked, WantBook


def park(book, names, *, service="cut", priority=0):
    """Parks a want for each name. The first letter of a name is its party."""
    wants = [Parked(name[0], service, priority, name) for name in names.split()]
    for want in wants:
        book.park(want)
    return wants


def grants(book, count=None, *, closed=()):
    """Returns the names of the next wants that get a slot, by default of all that can."""
    names = []
    while len(names) != count and (want := book.take(closed)) is not None:
        names.append(want.owner)
    return " ".join(names)


def priorities(levels):
    return [level.priority for level in levels]


def test_higher_priorities_go_first():
    book = WantBook()
    park(book, "a1")
    park(book, "a2", priority=5)
    park(book, "b1", priority=-5)
    assert priorities(book.levels) == [5, 0, -5]
    assert [want.owner for want in book] == ["a2", "a1", "b1"]
    assert grants(book) == "a2 a1 b1"
    assert (len(book), book.levels, book.by_wait) == (0, [], [])


def test_parties_take_turns_in_the_order_of_their_arrival():
    book = WantBook()
    park(book, "b1 b2 b3 a1 c1 c2")
    assert grants(book) == "b1 a1 c1 b2 c2 b3"


def test_a_party_that_joins_or_returns_starts_at_the_back():
    book = WantBook()
    park(book, "a1 b1 b2 c1")
    assert grants(book, 2) == "a1 b1"
    park(book, "d1 a2")
    assert grants(book) == "c1 b2 d1 a2"


def test_the_wants_of_a_party_keep_their_order_across_services():
    book = WantBook()
    for name, service in (("a1", "cut"), ("a2", "mix"), ("a3", "mix"), ("a4", "cut"), ("a5", "mix")):
        park(book, name, service=service)
    assert [want.owner for want in book] == ["a1", "a2", "a3", "a4", "a5"]
    assert grants(book) == "a1 a2 a3 a4 a5"


def test_a_grant_moves_a_party_to_the_back_for_all_its_services():
    book = WantBook()
    park(book, "a1")
    park(book, "a2 b1", service="mix")
    assert grants(book) == "a1 b1 a2"


def test_a_weight_is_the_number_of_grants_in_a_turn():
    book = WantBook()
    book.set_weight("a", 3)
    park(book, "a1 a2 a3 a4 a5 a6 a7 b1 b2 b3 b4")
    assert (book.weight("a"), book.weight("b")) == (3, 1)
    assert grants(book) == "a1 a2 a3 b1 a4 a5 a6 b2 a7 b3 b4"


@pytest.mark.parametrize(
    ("before", "after", "order"),
    [(1, 2, "a1 b1 a2 a3 b2 a4 b3"), (2, 1, "a1 a2 b1 a3 b2 a4 b3")],
)
def test_a_new_weight_applies_from_the_next_turn(before, after, order):
    book = WantBook()
    book.set_weight("a", before)
    park(book, "a1 a2 a3 a4 b1 b2 b3")
    book.set_weight("a", after)
    assert book.weight("a") == after
    assert grants(book) == order


def test_a_weight_is_between_one_and_the_maximum():
    book = WantBook()
    for weight in (1, WEIGHT_MAX):
        book.set_weight("a", weight)
    for weight in (0, WEIGHT_MAX + 1):
        with pytest.raises(AssertionError):
            book.set_weight("a", weight)


@pytest.mark.parametrize("floor", [None, 100])
def test_a_closed_slot_skips_wants_which_keep_their_positions(floor):
    book = WantBook(floor=floor)
    park(book, "a1", priority=1)
    park(book, "b1 c1")
    park(book, "c2 d1", service="mix")
    park(book, "e1")
    assert grants(book, closed={"cut", "mix"}) == ""
    assert grants(book, closed={"cut"}) == "c2 d1"
    assert grants(book) == "a1 b1 e1 c1"


def test_one_grant_in_each_floor_goes_to_the_priority_that_has_waited_longest():
    book = WantBook(floor=3)
    park(book, "a1 a2")
    park(book, "b1", priority=1)
    park(book, "c1 c2 c3 c4 c5 c6 c7", priority=2)
    assert grants(book, 3) == "c1 c2 a1"
    assert priorities(book.by_wait) == [1, 2, 0]
    assert grants(book) == "c3 c4 b1 c5 c6 a2 c7"


def test_grants_count_towards_the_floor_only_while_another_priority_waits():
    book = WantBook(floor=3)
    park(book, "b1 b2 b3 b4 b5 b6 b7", priority=1)
    assert grants(book, 4) == "b1 b2 b3 b4"
    park(book, "a1")
    assert grants(book) == "b5 b6 a1 b7"


def test_a_floor_of_one_is_refused():
    assert WantBook(floor=2).floor == 2
    with pytest.raises(AssertionError):
        WantBook(floor=1)


@pytest.mark.parametrize(
    ("removed", "order"),
    [
        ("a1", "a2 b1 a3 a4"),
        ("a4", "a1 b1 a2 a3"),
        ("a2 a3", "a1 b1 a4"),
        ("a2 a1", "a3 b1 a4"),
        ("a3 a4", "a1 b1 a2"),
        ("a2 a3 a1 a4", "b1"),
    ],
)
def test_removing_wants_leaves_the_others_in_their_positions(removed, order):
    book = WantBook()
    wants = {want.owner: want for want in park(book, "a1 a2 a3 a4 b1")}
    for name in removed.split():
        book.remove(wants[name])
    for name in order.split():
        left = len(book)
        assert book.waiting() == {"cut": left}
        assert len(list(book)) == sum(turn.count for turn in book.levels[0].turns.values()) == left
        assert grants(book, 1) == name
    assert (len(book), book.waiting(), book.take()) == (0, {}, None)


def test_waiting_wants_are_counted_by_service_across_parties_and_priorities():
    book = WantBook()
    park(book, "a1 a2 b1")
    park(book, "a3", priority=1)
    (last_of_its_service,) = park(book, "a4", service="mix")
    assert book.waiting() == {"cut": 4, "mix": 1}
    book.remove(last_of_its_service)
    assert book.waiting() == {"cut": 4}


def test_a_want_is_in_the_book_at_most_once():
    book = WantBook()
    want, _ = park(book, "a1 a2")
    with pytest.raises(AssertionError):
        book.park(want)
    assert book.take() is want
    with pytest.raises(AssertionError):
        book.remove(want)
    book.park(want)
    assert grants(book) == "a2 a1"


@pytest.mark.parametrize(("size", "purged_at"), [(STALE_MIN + 3, STALE_MIN + 1), (4 * STALE_MIN, 2 * STALE_MIN + 1)])
def test_removed_wants_are_purged_once_they_are_many_and_the_majority(size, purged_at):
    book = WantBook()
    first, *middle, last = park(book, " ".join(f"a{number}" for number in range(size)))
    turn = first.turn
    for want in middle[: purged_at - 1]:
        book.remove(want)
    assert len(turn.queues["cut"]) == size
    book.remove(middle[purged_at - 1])
    assert len(turn.queues["cut"]) == turn.count == size - purged_at
    assert list(iter(book.take, None)) == [first, *middle[purged_at:], last]


def test_parties_that_come_and_go_leave_a_bounded_heap_and_the_same_order():
    book = WantBook()
    park(book, "a1 a2 b1 c1")
    assert grants(book, 1) == "a1"
    heap = book.levels[0].heaps["cut"]
    for _ in range(3 * STALE_MIN):
        book.remove(*park(book, "d1"))
        assert len(heap) <= STALE_MIN + 1
    assert grants(book) == "b1 c1 a2"


def test_the_heap_of_many_parties_is_purged_only_when_most_of_it_is_stale():
    book = WantBook()
    for party in range(STALE_MIN):
        book.park(Parked(party, "cut", 0))
    heap = book.levels[0].heaps["cut"]
    sizes = []
    for _ in range(3 * STALE_MIN):
        book.remove(*park(book, "a1"))
        sizes.append(len(heap))
    parties = STALE_MIN + 1
    assert (min(sizes), max(sizes)) == (parties, 2 * parties + 1)
    assert [want.party for want in iter(book.take, None)] == list(range(STALE_MIN))


def test_a_service_that_stays_closed_leaves_a_bounded_heap_and_the_same_order():
    book = WantBook()
    park(book, "a1 b1")
    heap = book.levels[0].heaps["cut"]
    for _ in range(3 * STALE_MIN):
        park(book, "a2", service="mix")
        assert grants(book, closed={"cut"}) == "a2"
        assert len(heap) <= STALE_MIN + 1
    assert grants(book) == "b1 a1"
