"""The names and limits of outputs that have many files."""

import pytest

from rota.slots.folders import (
    BYTES_MAX,
    FILES_MAX,
    HEADER_BYTES_MAX,
    MANIFEST,
    OWNERS,
    PATH_BYTES_MAX,
    check_limits,
    check_path,
    header_line,
    is_folder,
)


def test_a_header_is_one_line_of_json():
    assert header_line("a/1.png", 12) == b'{"path":"a/1.png","bytes":12}\n'


def test_the_longest_header_fits_its_limit():
    assert len(header_line('"' * PATH_BYTES_MAX, BYTES_MAX)) <= HEADER_BYTES_MAX


@pytest.mark.parametrize(
    ("name", "expected"), [("pages/", True), ("page-*.png", True), ("pages/*.png", True), ("out.pdf", False)]
)
def test_folders_and_patterns_arrive_as_folders(name, expected):
    assert is_folder(name) is expected


@pytest.mark.parametrize("path", ["a", "a/b c/é.png", ".hidden", "a..b", "...", "~\xa0"])
def test_a_relative_path_is_allowed(path):
    check_path(path)


@pytest.mark.parametrize(
    "path", ["", "/a", "a/", "a//b", ".", "a/./b", "..", "a/../b", "a\\b", MANIFEST, f"a/{OWNERS}"]
)
def test_a_path_must_name_a_file_of_its_own_inside_the_folder(path):
    with pytest.raises(ValueError, match="is not allowed"):
        check_path(path)


@pytest.mark.parametrize("code_point", [0, 0x0A, 0x1F, 0x7F, 0x9F, 0xD800, 0xDFFF])
def test_a_path_has_no_control_character_or_surrogate(code_point):
    with pytest.raises(ValueError, match="is not allowed"):
        check_path(f"a{chr(code_point)}b")


def test_the_length_of_a_path_is_counted_in_bytes():
    check_path("é" * 256)
    with pytest.raises(ValueError, match="over the limit of 512 bytes"):
        check_path("é" * 256 + "a")


def test_an_output_may_reach_every_limit():
    check_limits("/".join("a" * 16), files=FILES_MAX, size=BYTES_MAX)


@pytest.mark.parametrize(
    ("path", "files", "size", "limit"),
    [
        ("/".join("a" * 17), 1, 1, "16 levels"),
        ("a", FILES_MAX + 1, 1, "10,000 files"),
        ("a", 1, BYTES_MAX + 1, "68,719,476,736 bytes"),
    ],
)
def test_the_error_names_the_limit_that_is_exceeded(path, files, size, limit):
    with pytest.raises(ValueError, match=f"is over the limit of {limit}$"):
        check_limits(path, files=files, size=size)
