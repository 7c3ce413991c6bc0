"""The header of an archive of changes, and where a manifest finds each file's content."""

import pytest

from rota.runners.journal.changes import Change, header_of, link_groups, located, read_header
from tests.unit.runners.journal.records import change

CHANGES = [
    Change(b"a", "file", 0o644, 7, size=3),
    Change(b"b", "hardlink", 0o644, 7, target=b"a"),
    Change(b"d", "dir", 0o755),
    Change(b"d/empty", "file"),
    Change(b"d/\xff", "file", size=5),
]
HEADER = header_of(CHANGES)


def test_a_header_is_read_back_if_the_archive_has_the_size_of_its_files():
    assert read_header(HEADER, None) == read_header(HEADER, len(HEADER) + 8) == CHANGES
    for content_bytes in (7, 9):
        with pytest.raises(ValueError, match="do not add up"):
            read_header(HEADER, len(HEADER) + content_bytes)


def test_a_header_ends_with_a_line_break():
    with pytest.raises(ValueError, match="incomplete"):
        read_header(HEADER[:-1], None)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        *(
            ([Change(path, "file")], "the path .* is invalid")
            for path in (b"", b"/a", b"a/", b"./a", b"a/../b", b"a\0")
        ),
        ([Change(b"a", "symlink", target=b"\0")], "the path .* is invalid"),
        ([Change(b"b", "file"), Change(b"a", "file")], "ascending order"),
        ([Change(b"a", "file"), Change(b"a", "file")], "ascending order"),
        ([Change(b"a", "file"), Change(b"a/b", "file")], "beneath a file"),
        ([Change(b"a", "symlink", target=b"x"), Change(b"a/b/c", "file")], "beneath a file"),
        ([Change(b"a", "hardlink", target=b"b"), Change(b"b", "file")], "the change of b'a' is invalid"),
        ([Change(b"a", "dir"), Change(b"b", "hardlink", target=b"a")], "the change of b'b' is invalid"),
    ],
)
def test_a_header_that_no_folder_could_have_is_invalid(changes, reason):
    with pytest.raises(ValueError, match=reason):
        read_header(header_of(changes), None)


def test_only_a_file_has_a_size():
    with pytest.raises(ValueError, match="the change of b'a' is invalid"):
        read_header(b'[{"path": "YQ==", "kind": "dir", "size": 1}]\n', None)


def test_content_follows_in_order_and_a_hard_link_shares_that_of_its_target():
    places = [(one.size, one.blob, one.offset) for one in located(CHANGES, blob=4, offset=100)]
    assert places == [(3, 4, 100), (3, 4, 100), (0, None, 0), (0, None, 0), (5, 4, 103)]


def test_the_header_of_stored_changes_leaves_out_their_places():
    assert header_of(located(CHANGES, blob=4, offset=100)) == HEADER


def link(path, target="a"):
    return change(path, "hardlink", target=target.encode(), blob=1)


@pytest.mark.parametrize(
    ("changes", "groups"),
    [
        ([link("b"), change("a", blob=1)], [[change("a", blob=1), link("b")]]),
        ([link("b"), link("c")], [[change("b", blob=1), link("c", "b")]]),
        ([change("a", blob=2), link("b")], [[change("a", blob=2)], [change("b", blob=1)]]),
        ([change("a", blob=1), change("b", blob=1)], [[change("a", blob=1)], [change("b", blob=1)]]),
    ],
    ids=["with its target", "target is gone", "target has other content", "no links"],
)
def test_the_first_remaining_name_of_a_file_holds_its_content(changes, groups):
    assert link_groups(changes) == groups
