"""The stored format of notes, and how the notes of merged duplicates combine."""

import zlib

import pytest

from rota.queue.payloads.note import NO_NOTE, Note, checksum_of, format_notes, merged_notes, note_on_parts, parse_notes

A, B = Note(type="shop:A"), Note(type="shop:B")


def test_a_note_is_stored_with_short_names_and_without_defaults():
    of_fields = {"rules": {"r": 1}, "changed": {"c": 2}, "unset": {"u": 3}, "attributes": {"a": None}}
    note = Note(("b", "a"), {"a": A}, B, "shop:C", zone="UTC", lacks_hooks=True, checksum=4, **of_fields)
    text = (
        '{"o":["b","a"],"p":{"a":{"t":"shop:A"}},"e":{"t":"shop:B"},"t":"shop:C","z":"UTC",'
        '"r":{"r":1},"c":{"c":2},"u":{"u":3},"a":{"a":null},"n":true,"checksum":4}'
    )
    assert format_notes(note) == text and parse_notes(text) == note
    assert format_notes(Note()) is None and parse_notes(None) is NO_NOTE


def test_a_part_has_its_own_note_or_the_common_one():
    note = Note(parts={"0": A}, each=B)
    assert (note.part(0), note.part(1)) == (A, B)
    assert Note(parts={"0": A}).part(1) is NO_NOTE


@pytest.mark.parametrize(
    ("notes", "expected"),
    [
        ([], NO_NOTE),
        ([NO_NOTE, NO_NOTE], NO_NOTE),
        ([A], Note(parts={"0": A})),
        ([A, A], Note(each=A)),
        ([NO_NOTE, A, A], Note(parts={"0": NO_NOTE}, each=A)),
        ([NO_NOTE, B, A, A], Note(parts={"1": B, "2": A, "3": A})),
    ],
)
def test_items_share_a_note_if_more_than_half_of_them_have_it(notes, expected):
    assert note_on_parts(NO_NOTE, map(str, range(len(notes))), notes) == expected


def test_the_note_on_an_object_keeps_its_order():
    assert note_on_parts(Note(order=("b", "a")), {"b": 0, "a": 0}, [A, NO_NOTE]) == Note(("b", "a"), {"b": A})


def test_a_checksum_ignores_the_order_of_keys_and_the_sign_of_zero():
    assert checksum_of({"b": -0.0, "a": 1}) == zlib.crc32(b'{"a":1,"b":0.0}')


@pytest.mark.parametrize(
    ("earlier", "later", "added", "merged", "expected"),
    [
        (None, None, [2], [1, 2], None),
        ("{}", None, [3], [1, 2, 3], "{}\n[2,{}]"),
        (None, '{"t":"a"}', "b", "b", '\n[0,{"t":"a"}]'),
        ("{}", "{}", {"ids": [2], "name": "b"}, {"ids": [1, 2], "name": "b"}, '{}\n[{"ids":1,"name":0},{}]'),
    ],
)
def test_a_merge_appends_a_line_with_the_index_of_the_new_items(earlier, later, added, merged, expected):
    assert merged_notes(earlier, later, added, merged, {}) == expected


@pytest.mark.parametrize(
    ("earlier", "later", "items"),
    [
        (Note(each=A), Note(each=A), [A, A, A]),
        (Note(each=A), Note(each=B), [A, A, B]),
        (Note(parts={"1": A}), Note(parts={"0": B}), [NO_NOTE, A, B]),
        (NO_NOTE, Note(each=B), [NO_NOTE, NO_NOTE, B]),
    ],
)
def test_appended_items_keep_their_notes(earlier, later, items):
    note = parse_notes(merged_notes(format_notes(earlier), format_notes(later), [3], [1, 2, 3], {}))
    assert [note.part(index) for index in range(3)] == items


def test_a_merged_field_replaces_only_its_own_note():
    earlier, later = Note(parts={"kept": A, "replaced": A}), Note(parts={"replaced": B})
    notes = merged_notes(format_notes(earlier), format_notes(later), {"replaced": 2}, {"kept": 1, "replaced": 2}, {})
    assert parse_notes(notes).parts == {"kept": A, "replaced": B}
