"""The rules for workspace paths, and for text that looks like a path of the host."""

import pytest

from rota.runners.failures import OpFailure
from rota.runners.ops import ManifestEntry
from rota.runners.workspaces.paths import check_fields, folders_of, manifest_files, names_root, workspace_path
from tests.unit.runners.workspaces.failures import code_of


def test_a_canonical_path_is_accepted_again():
    assert workspace_path(workspace_path("./-a//b")) == "-a/b"
    assert code_of(workspace_path, "./~/a") == "invalid_path"


def listed(path, url="https://objects.invalid/1"):
    return ManifestEntry(path=path, sha256="0" * 64, url=url)


@pytest.mark.parametrize(
    ("text", "is_root"),
    [(None, True), ("", True), (".", True), ("././/", True), ("/", False), ("..", False), ("./a", False)],
)
def test_no_path_and_any_spelling_of_a_dot_name_the_workspace(text, is_root):
    assert names_root(text) is is_root


def test_a_host_path_at_any_depth_is_refused_by_the_name_of_its_field():
    with pytest.raises(OpFailure) as raised:
        check_fields({"spec": {"clips": [1, {"source": "/home/secret"}]}})
    assert "'spec.clips.source'" in str(raised.value)
    assert "secret" not in str(raised.value)


def test_urls_keys_and_other_values_are_no_host_paths():
    check_fields({"url": "https://objects.invalid/a/../b", "/key": [None, 1, "a/b", "wait..."]})


def test_a_manifest_is_indexed_by_canonical_paths():
    entries = [listed("./a//b"), listed("ab")]
    assert manifest_files(entries) == {"a/b": entries[0], "ab": entries[1]}


@pytest.mark.parametrize(
    ("entries", "code"),
    [
        ([listed("a"), listed("./a")], "invalid_args"),
        ([listed("a/b/c"), listed("a")], "invalid_args"),
        ([listed("../a")], "invalid_path"),
        ([listed("a", url="file:///a")], "invalid_path"),
    ],
)
def test_a_manifest_that_contradicts_itself_or_names_the_host_is_refused(entries, code):
    assert code_of(manifest_files, entries) == code


def test_each_folder_is_listed_once_and_before_its_subfolders():
    assert folders_of(["b/c/d/x", "b/y", "a/z", "top"]) == ["a", "b", "b/c", "b/c/d"]
