"""Finding values in JSON text."""

from rota.queue.admin.json_text import Span, decoded, members, outermost, scalars

TEXT = r' {"A": [1, "]"], "b" : {"c": -1.5e3}, "d": "x\"y", "e": true}'


def found(spans, text=TEXT):
    return [(span.name, text[span.start : span.end]) for span in spans]


def test_the_members_of_an_object_and_of_an_array():
    assert found(members(TEXT)) == [("a", '[1, "]"]'), ("b", '{"c": -1.5e3}'), ("d", r'"x\"y"'), ("e", "true")]
    assert found(members(TEXT, TEXT.index("["))) == [("0", "1"), ("1", '"]"')]
    assert [*members("[ ]"), *members("7")] == []


def test_every_beginning_of_a_text_can_be_read():
    assert all(span.end <= end for end in range(len(TEXT)) for span in members(TEXT[:end]))


def test_strings_and_numbers_with_their_own_keys():
    assert found(scalars(TEXT)) == [("", "1"), ("", '"]"'), ("c", "-1.5e3"), ("d", r'"x\"y"')]
    assert list(map(decoded, ["1.10", r'"x\"y"', '"cut'])) == ["1.10", 'x"y', "cut"]


def test_a_value_inside_another_is_left_out():
    outer, inner, later = Span("a", 0, 9), Span("b", 2, 4), Span("c", 9, 9)
    assert outermost([later, inner, outer, Span("same", 0, 9)]) == [outer, later]
