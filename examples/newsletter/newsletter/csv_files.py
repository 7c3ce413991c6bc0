"""Reads addresses from a CSV file, as spreadsheets save it."""

import codecs
import csv
import io
import re

ADDRESS = re.compile(r"[^@\s\x00]+@[^@\s\x00]+")


class InvalidFile(Exception):
    """The file has a mistake, which the message describes for the customer."""


def read_addresses(content: bytes) -> list[str]:
    """Returns the distinct addresses in the column `email`, sorted, so that concurrent imports cannot deadlock."""
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    text = content.decode(encoding, errors="replace").lstrip()
    delimiter = max(",;\t", key=text.partition("\n")[0].count)
    try:
        rows = list(csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, skipinitialspace=True, strict=True))
    except csv.Error as error:
        raise InvalidFile(f"The file is not valid CSV: {error}.") from error
    header = [name.strip().lower() for name in rows[0]] if rows else []
    if "email" not in header:
        raise InvalidFile("The first row must have a column named email.")

    addresses = set()
    for number, row in enumerate(rows[1:], start=2):
        address = dict(zip(header, row, strict=False)).get("email", "").strip().lower()
        if "\N{REPLACEMENT CHARACTER}" in address:
            raise InvalidFile(f"The address in row {number} is unreadable. Save the file as UTF-8.")
        if ADDRESS.fullmatch(address):
            addresses.add(address)
        elif "".join(row).strip():
            raise InvalidFile(f"Row {number} has no valid address.")
    return sorted(addresses)
