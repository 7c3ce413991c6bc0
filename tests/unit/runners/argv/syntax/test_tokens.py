"""Reading and escaping tokens by the rules of ffmpeg's av_get_token."""

import pytest

from rota.runners.argv.syntax.tokens import Cursor, escape, read_token


@pytest.mark.parametrize(
    ("text", "token", "rest"),
    [
        ("", "", ""),
        (":a", "", ":a"),
        ("a:b", "a", ":b"),
        (" \n a b \t:c", "a b", ":c"),
        (r"a\:b:c", "a:b", ":c"),
        ("'a:b'c:d", "a:bc", ":d"),
        (r"'a\':b", "a\\", ":b"),
        ("' a ' :b", " a ", ":b"),
        (r"a\  :b", "a ", ":b"),
        ("'a:b ", "a:b", ""),
        ("a\\", "a\\", ""),
    ],
)
def test_a_token_ends_at_the_first_bare_terminator_and_loses_only_bare_whitespace(text, token, rest):
    cursor = Cursor(text)
    assert read_token(cursor, ":") == token
    assert text[cursor.at :] == rest


@pytest.mark.parametrize(
    ("text", "special", "escaped"),
    [
        ("", ":", ""),
        ("a b,c", ":", "a b,c"),
        ("a:b'c\\d", ":", r"a\:b\'c\\d"),
        ("[a]", "[]", r"\[a\]"),
        ("  a  ", ":", "\\  a \\ "),
        (" ", ":", "\\ "),
        (" a ", " ", "\\ a\\ "),
    ],
)
def test_terminators_quotes_and_outer_whitespace_are_escaped_once(text, special, escaped):
    assert escape(text, special) == escaped
    assert read_token(Cursor(escaped), special) == text
