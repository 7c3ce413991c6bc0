"""Tests of the CSV reader."""

import pytest
from newsletter.csv_files import InvalidFile, read_addresses


@pytest.mark.parametrize(
    ("delimiter", "encoding"), [(",", "utf-8"), (";", "utf-8-sig"), (";", "cp1252"), ("\t", "utf-16")]
)
def test_a_spreadsheets_file_is_read(delimiter, encoding):
    rows = [("Name", "Email"), ("Zoë", " Zoe@example.com"), ("", ""), ("Bob", "bob@example.com")]
    content = "\r\n".join(delimiter.join(row) for row in rows).encode(encoding)

    assert read_addresses(content) == ["bob@example.com", "zoe@example.com"]


def test_the_error_names_the_row():
    with pytest.raises(InvalidFile, match="Row 3 "):
        read_addresses(b"email\nbob@example.com\nzoe\n")
