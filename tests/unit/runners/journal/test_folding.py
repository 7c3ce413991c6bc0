"""Folding writes, deletes and the changes of commands into the state of a workspace."""

import pytest

from rota.runners.journal.folding import Layer, fold, obstacles
from tests.unit.runners.journal.records import change, entry


@pytest.mark.parametrize(
    ("journal", "deleted", "writes", "emptied"),
    [
        ("write a, write b, write a", (), [1, 2], ()),
        ("write .", (), [], ()),
        ("delete a, write a", ("a",), [1], ()),
        ("delete a, write a/b", ("a",), [1], ()),
        ("write a/b, write ab, delete a", ("a",), [1], ()),
        ("delete a, delete a/b, delete a", ("a",), [], ()),
        ("delete a, delete a/b", ("a",), [], ()),
        ("write a, write a/b", (), [1], ()),
        ("write a/b, write a", (), [1], ()),
        ("write d/a, delete d/a", ("d/a",), [], ("d/a",)),
        ("write d/b, write d/a, delete d/a", ("d/a",), [0], ()),
    ],
)
def test_the_last_change_of_a_path_wins_and_removes_everything_beneath_it(journal, deleted, writes, emptied):
    steps = [step.split() for step in journal.split(", ")]
    folded = fold([entry(sequence, path, kind) for sequence, (kind, path) in enumerate(steps)])
    assert (folded.deleted, [one.sequence for one in folded.files], folded.emptied) == (deleted, writes, emptied)


@pytest.mark.parametrize(
    ("earlier", "later", "kept", "superseded"),
    [
        (change("a", blob=1), change("a", blob=2), None, True),
        (change("d/e/a"), change("d", "delete"), None, True),
        (change("d/a"), change("d", "symlink"), None, True),
        (change("d", "dir", mode=0o700), change("d", "dir", mode=0o755), None, True),
        (change("d/a"), change("d", "dir"), change("d/a"), False),
        (change("d"), change("d", "dir"), change("d", "delete"), False),
        (change("d"), change("d/a"), change("d", "delete"), False),
        (change("d"), change("d/a", "delete"), change("d"), False),
    ],
)
def test_a_later_command_supersedes_only_what_it_replaces(earlier, later, kept, superseded):
    folded = fold([], [Layer(2, [later]), Layer(1, [earlier])])
    assert folded.changes == ({1: [kept], 2: [later]} if kept else {2: [later]})
    assert folded.superseded_by == ({1: {2}} if superseded else {})


def test_a_command_replaces_an_earlier_write():
    folded = fold([entry(0, "a"), entry(1, "b")], [Layer(2, [change("a")])])
    assert (folded.files, folded.changes) == ((entry(1, "b"),), {2: [change("a")]})


def test_a_delete_removes_a_commands_file_without_naming_a_reason():
    folded = fold([entry(2, "d", "delete")], [Layer(1, [change("d/a")])])
    assert (folded.changes, folded.superseded_by) == ({}, {})


@pytest.mark.parametrize(
    ("made", "kept"),
    [
        (change("a", mode=0o755, size=9, blob=0), change("a", mode=0o700)),
        (change("a", mode=0o644, size=9, blob=0), change("a", "delete")),
        (change("a", "symlink", mode=0o777), change("a", "delete")),
    ],
)
def test_a_write_keeps_only_the_executable_mode_of_the_last_command_before_it(made, kept):
    folded = fold([entry(3, "a")], [Layer(1, [change("a", mode=0o755)]), Layer(2, [made])])
    assert (folded.files, folded.changes) == ((entry(3, "a"),), {2: [kept]})


def test_an_unseen_command_takes_effect_after_the_one_that_ran_without_it():
    folded = fold([], [Layer(1, [change("a", blob=1)]), Layer(2, [change("a", blob=2), change("b")], unseen=[1])])
    assert folded.changes == {1: [change("a", blob=1)], 2: [change("b")]}


def test_an_unseen_command_does_not_undo_a_write_that_followed_it():
    folded = fold([entry(2, "a")], [Layer(1, [change("a")]), Layer(3, [change("b")], unseen=[1])])
    assert folded.files == (entry(2, "a"),)


def test_a_path_of_the_template_is_in_the_way_if_it_has_the_wrong_kind():
    kinds = {"f": "file", "d": "directory", "link": "symlink", "old": "directory", "same": "file"}
    files = ["old", "same", "new"]
    assert obstacles(files, [b"f/x/y", b"d/x", b"link/x", b"absent/x"], kinds) == ["f", "link", "old"]
