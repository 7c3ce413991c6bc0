"""Command-line output: it fits the terminal, is readable, and escapes control characters in job data."""

import io
import json
import sys
import unicodedata
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from rota.io import terminal
from rota.io.terminal import between, parse_age, plain, print_facts, print_json, print_table

NOW = datetime(2026, 3, 1, 12, 0, tzinfo=UTC)
HOSTILE = "a\x1b[31mred\x07\x9b2J\rb\nc\td\0\u202eevil\u200b <b>&amp; [red]rich[/red] \x7f"


@pytest.fixture
def printed(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Returns a function that calls a print function and returns its lines, by default at a width of 80 columns."""

    def show(call: Callable[..., None], *args: object, width: int = 80, **named: object) -> list[str]:
        file = io.StringIO()
        monkeypatch.setattr(terminal, "out", Console(file=file, width=width, highlight=False))
        call(*args, **named)
        return file.getvalue().splitlines()

    return show


def harmless(text: str) -> bool:
    """Returns whether a text is free of control characters."""
    return all(unicodedata.category(char)[0] != "C" for char in text)


# --- text from a job ---


def test_plain_returns_one_line_with_control_characters_escaped() -> None:
    assert str(plain(HOSTILE)) == (
        "a\\x1b[31mred\\x07\\x9b2J b c d\\x00\\x202eevil\\x200b <b>&amp; [red]rich[/red] \\x7f"
    )
    assert plain(HOSTILE).spans == [], "it is not parsed as markup"
    assert str(plain(None)) == ""


@settings(max_examples=50)
@given(st.text())
def test_plain_never_returns_control_characters(text: str) -> None:
    assert harmless(str(plain(text)))


def test_tables_and_name_value_lists_escape_control_characters(printed: Callable[..., list[str]]) -> None:
    for lines in (
        printed(print_table, ("id", "about"), [(HOSTILE, HOSTILE), ("x", plain(HOSTILE))], width=300),
        printed(print_facts, [("error", HOSTILE), ("payload", json.dumps(HOSTILE, ensure_ascii=False))], width=300),
    ):
        assert all(map(harmless, lines))
        assert "[red]rich[/red]" in "".join(lines)


@settings(max_examples=50)
@given(
    st.recursive(
        st.none() | st.integers() | st.text(),
        lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
        max_leaves=8,
    )
)
def test_json_round_trips_and_has_no_control_characters(value: object) -> None:
    original = sys.stdout
    sys.stdout = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", newline="\n", errors="surrogatepass")
    try:
        print_json(value)
        sys.stdout.seek(0)
        text = sys.stdout.read()
    finally:
        sys.stdout = original
    assert json.loads(text) == value
    assert text.endswith("\n") and all(map(harmless, text.split("\n")))


def test_json_is_ascii_unless_the_output_is_utf8(monkeypatch: pytest.MonkeyPatch) -> None:
    for encoding, expected in (
        ("utf-8", '"größe"\n'),
        ("latin-1", '"gr\\u00f6\\u00dfe"\n'),
        ("ascii", '"gr\\u00f6\\u00dfe"\n'),
    ):
        raw = io.BytesIO()
        monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(raw, encoding=encoding, newline="\n"))
        print_json("größe")
        assert raw.getvalue().decode(encoding) == expected
        monkeypatch.undo()


# --- tables ---


def rows(*cells: Sequence[str]) -> list[tuple[str, ...]]:
    return [tuple(row) for row in cells]


def test_columns_are_as_wide_as_their_content(printed: Callable[..., list[str]]) -> None:
    lines = printed(print_table, ("id", "kind", "n"), rows(("1", "thumbnail", "5"), ("22", "x", "15")), right=("n",))
    assert lines == ["id  kind        n", "1   thumbnail   5", "22  x          15"]


def test_the_last_column_is_truncated_to_the_terminal_width(printed: Callable[..., list[str]]) -> None:
    lines = printed(print_table, ("id", "about"), rows(("1", "x" * 200)))
    assert lines[1] == "1   " + "x" * 75 + "…"
    assert cell_len(lines[1]) == 80


def test_a_long_middle_column_is_truncated_too(printed: Callable[..., list[str]]) -> None:
    lines = printed(print_table, ("id", "kind", "state", "about"), rows(("1" * 18, "k" * 200, "queued", "a" * 200)))
    assert [cell_len(line) for line in lines] == [len("1" * 18 + "  ") + 38 + 2 + 6 + 2 + 5, 80]
    assert lines[1].endswith("queued  aaaaaaaaaaa…")


@settings(max_examples=50)
@given(
    st.lists(st.lists(st.text(max_size=90) | st.just("漢字かな" * 30), min_size=5, max_size=5), max_size=4),
    st.integers(80, 200),
)
def test_every_table_of_a_few_columns_fits(cells: list[list[str]], width: int) -> None:
    file = io.StringIO()
    original, terminal.out = terminal.out, Console(file=file, width=width, highlight=False)
    try:
        print_table(("a", "b", "c", "d", "e"), cells, right=("b",))
    finally:
        terminal.out = original
    lines = file.getvalue().split("\n")
    assert len(lines) == len(cells) + 2, "a header, one line per row, and a final newline"
    assert all(cell_len(line) <= width for line in lines)


@pytest.mark.parametrize("width", [20, 40, 60])
def test_a_very_narrow_terminal_gets_each_row_as_name_value_pairs(
    printed: Callable[..., list[str]], width: int
) -> None:
    columns, row = (
        ("id", "kind", "state", "added", "ran", "about"),
        ("1" * 18, "k" * 30, "done", "9 s ago", "", "a b " * 9),
    )
    lines = printed(print_table, columns, rows(row, row), width=width)
    assert all(cell_len(line) <= width for line in lines)
    head, *rest = "\n".join(lines).split("\n\n")
    assert rest == [head], "an empty line separates the rows"
    assert "".join(head.split()) == "id" + "1" * 18 + "kind" + "k" * 30 + "statedoneadded9sagoabout" + "ab" * 9


def test_piped_output_is_not_truncated(printed: Callable[..., list[str]]) -> None:
    assert not sys.stdout.isatty() and terminal.out.width == terminal.UNLIMITED_WIDTH
    lines = printed(print_table, ("id", "about"), rows(("1", "x" * 5000)), width=terminal.UNLIMITED_WIDTH)
    assert lines[1] == "1   " + "x" * 5000


def test_a_table_without_rows_prints_its_header(printed: Callable[..., list[str]]) -> None:
    assert printed(print_table, ("id", "about"), []) == ["id  about"]


def test_pairs_without_a_value_are_skipped_and_long_values_wrap(
    printed: Callable[..., list[str]],
) -> None:
    lines = printed(print_facts, [("kind", "build"), ("error", None), ("payload", "x" * 100), ("state", Text("done"))])
    assert [line.rstrip() for line in lines] == [
        "kind     build",
        "payload  " + "x" * 71,
        "         " + "x" * 29,
        "state    done",
    ]


# --- times ---


def test_times_are_shown_relative_to_now() -> None:
    assert between(NOW - timedelta(minutes=5), NOW) == "5 min ago"
    assert between(NOW + timedelta(days=3), NOW) == "in 3 d"
    assert between(NOW, NOW) == "0.0 s ago"
    assert between(None, NOW) == ""


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90),
        ("90s", 90),
        ("15m", 900),
        ("15 min", 900),
        ("2h", 7200),
        ("3d", 259_200),
        (" 1.5h ", 5400),
        ("0", 0),
        ("2w", 1_209_600),
        ("5 hours", 18_000),
        ("1h30m", 5400),
        ("36500d", 36_500 * 86_400),
    ],
)
def test_ages_are_parsed(text: str, seconds: float) -> None:
    assert parse_age(text) == seconds


@pytest.mark.parametrize("text", ["", "soon", "-5", "1,5h", "nan", "inf", "5\n6"])
def test_an_invalid_age_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a valid age: "):
        parse_age(text)


@pytest.mark.parametrize("text", ["36501d", "9" * 40])
def test_an_age_over_a_hundred_years_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is more than a hundred years"):
        parse_age(text)


def test_fail_prints_to_standard_error_and_exits(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        terminal.fail("It did not [red]work[/red]. " + "x" * 200, status=2)
    assert caught.value.code == 2
    out, err = capsys.readouterr()
    assert (out, err) == ("", "rota: It did not [red]work[/red]. " + "x" * 200 + "\n")
