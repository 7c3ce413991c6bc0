"""Which lines of stderr an error message quotes."""

from rota.slots.stderr import explaining_lines


def numbered(text, *numbers):
    return [f"{text} {number}" for number in numbers]


def quoted(*lines):
    return explaining_lines("\n".join(lines))


def test_short_output_is_quoted_without_blank_and_repeated_lines():
    assert quoted("reading", "", "  writing", "reading") == ["reading", "writing"]
    assert quoted("") == []


def test_without_errors_the_last_six_lines_are_quoted():
    assert quoted(*numbered("frame", *range(10))) == numbered("frame", 4, 5, 6, 7, 8, 9)


def test_an_early_error_is_quoted_before_the_last_lines():
    lines = ["version 7", "in.mp4: Permission DENIED", *numbered("frame", *range(10))]
    assert quoted(*lines) == ["in.mp4: Permission DENIED", *numbered("frame", 5, 6, 7, 8, 9)]


def test_of_many_errors_the_first_three_and_the_last_three_are_quoted():
    assert quoted(*numbered("error", *range(10))) == numbered("error", 0, 1, 2, 7, 8, 9)


def test_the_last_line_is_quoted_even_if_errors_could_fill_the_message():
    lines = [*numbered("error", *range(10)), "cleaning up", "exiting"]
    assert quoted(*lines) == [*numbered("error", 0, 1, 2, 8, 9), "exiting"]


def test_a_lone_surrogate_is_replaced():
    assert quoted("cannot open \udcff") == ["cannot open ?"]
