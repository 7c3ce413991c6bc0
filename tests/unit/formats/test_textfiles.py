"""Decoding text files, and the limits on TOML files."""

import pytest

from rota.formats.textfiles import TextFileError, decode, parse_toml, read_text

TEXT = 'name = "Zoë"\nsize = 1\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_byte_order_marks_and_line_endings_do_not_change_the_text(encoding):
    for mark in ("", "\ufeff"):
        for end in ("\n", "\r\n", "\r", "\r\r\n"):
            assert decode((mark + TEXT.replace("\n", end)).encode(encoding)) == TEXT


def test_utf_32_and_joined_files_are_decoded():
    assert decode(TEXT.encode("utf-32")) == TEXT
    assert decode(TEXT.encode("utf-8-sig") * 2) == TEXT * 2


@pytest.mark.parametrize("mark", [b"", b"\xef\xbb\xbf"])
def test_another_encoding_is_refused_with_the_line(mark):
    with pytest.raises(TextFileError, match="line 2 is not valid UTF-8; save it as UTF-8"):
        decode(mark + f"#\né{TEXT}".encode("cp1252"))


def test_truncated_utf_16_is_refused_with_the_line():
    with pytest.raises(TextFileError, match="line 2 is not valid UTF-16; save it as UTF-8"):
        decode(TEXT.encode("utf-16")[:-1])


def test_a_file_that_is_missing_or_too_large_is_refused(tmp_path):
    with pytest.raises(TextFileError, match="No such file"):
        read_text(tmp_path / "a")
    (tmp_path / "a").write_text("12345")
    assert read_text(tmp_path / "a", bytes_max=5) == "12345"
    with pytest.raises(TextFileError, match="larger than the limit of 4 bytes"):
        read_text(tmp_path / "a", bytes_max=4)


DEEP = {
    "arrays": "a = " + "[" * 100_000 + "]" * 100_000,
    "unclosed": "a = " + "[\n" * 100_000,
    "tables": "a = " + "{a = " * 100_000 + "1" + "}" * 100_000,
    "key": "a." * 100_000 + "a = 1",
    "header": "[" + '"a".' * 100_000 + "a]",
}


@pytest.mark.parametrize("shape", DEEP)
def test_deep_toml_is_refused_in_one_short_sentence(shape):
    with pytest.raises(TextFileError, match=r"^it is nested deeper than the limit of 32 levels$"):
        parse_toml(DEEP[shape])


def test_brackets_and_dots_in_strings_comments_and_numbers_are_not_nesting():
    noise = "[{." * 50
    text = (
        f'a = "\\"{noise}" # {noise}\nb = \'{noise}\'\nc = \'\'\'\n{noise}\'\'\'\nd = """\n{noise}"""\ne = {[0.5] * 50}'
    )
    assert parse_toml(text) == {"a": f'"{noise}', "b": noise, "c": noise, "d": noise, "e": [0.5] * 50}


def test_a_number_of_thousands_of_digits_is_refused_with_the_limit():
    with pytest.raises(TextFileError, match="4,300 digits"):
        parse_toml("a = " + "1" * 5000)


def test_a_character_that_resembles_toml_syntax_is_named():
    for text, name in (("a =\u00a01", "no-break space"), ("\na = “b”", "left double quotation mark")):
        with pytest.raises(TextFileError, match=f"replace the {name} there"):
            parse_toml(text)
