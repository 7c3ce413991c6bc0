"""Reading an entry, which may refer only to its own workspace and its own blob."""

import json

import pytest

from rota.errors import JournalCorrupt
from rota.runners.journal.entries import read_entry
from rota.runners.journal.keys import JournalKeys

KEYS = JournalKeys("project", "execution")
WRITE = {
    "sequence": 3,
    "path": "./src//a.ts",
    "kind": "write",
    "sha256": "AB" * 32,
    "bytes": 0,
    "blobKey": KEYS.blob(3),
    "recordedAt": "2027-01-01T00:00:00Z",
}


def read(**changes):
    return read_entry(KEYS, 3, json.dumps(WRITE | changes).encode())


def test_the_path_and_the_digest_become_canonical():
    entry = read()
    assert (entry.path, entry.sha256, entry.is_one_file) == ("src/a.ts", "ab" * 32, True)


def test_a_delete_needs_no_blob():
    assert read(kind="delete", sha256=None, bytes=None, blobKey=None).path == "src/a.ts"


@pytest.mark.parametrize(
    ("field", "is_one_file"),
    [
        ({"content": "file"}, True),
        ({"content": "pack"}, False),
        ({"manifest": {"command": "npm"}}, False),
        ({"drops": [1]}, False),
        ({"command": "npm"}, False),
    ],
)
def test_an_entry_about_commands_concerns_the_whole_workspace(field, is_one_file):
    entry = read(path=".", **field)
    assert (entry.path, entry.is_one_file) == (".", is_one_file)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"kind": "move"}, "is not a valid entry"),
        ({"bytes": -1}, "is not a valid entry"),
        ({"sequence": 4}, "has the sequence number 4"),
        ({"path": "../a"}, "has an invalid path"),
        ({"path": "."}, "has an invalid path"),
        ({"path": ".", "kind": "delete", "drops": [1]}, "has an invalid path"),
        ({"sha256": None}, "lacks a valid sha256 or size"),
        ({"sha256": "a" * 65}, "lacks a valid sha256 or size"),
        ({"bytes": None}, "lacks a valid sha256 or size"),
        ({"blobKey": KEYS.blob(2)}, "has a blobKey that is not its own"),
    ],
)
def test_a_damaged_entry_is_reported_with_its_key(changes, problem):
    with pytest.raises(JournalCorrupt, match=f"'{KEYS.entry(3)}' {problem}"):
        read(**changes)
