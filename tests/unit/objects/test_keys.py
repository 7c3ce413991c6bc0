"""The validation of object keys, and the keys that runners may write."""

from uuid import UUID

import pytest

from rota.errors import ObjectError
from rota.objects.keys import check_final_key, check_key, check_prefix, staging_key, staging_prefix, verifying_key

NO_JOB = UUID(int=1)


@pytest.mark.parametrize("key", ["", "/a", "a/", "a//b", ".", "a/../b", "a\\b", "a\nb", "a\0", "x" * 1025, "\udcff"])
def test_invalid_keys_are_rejected(key: str) -> None:
    with pytest.raises(ObjectError):
        check_key(key)


def test_staging_keys() -> None:
    staged = staging_key(NO_JOB, 7)
    assert staged == f"{staging_prefix(NO_JOB)}7" == "runner-staging/00000000-0000-0000-0000-000000000001/7"
    assert verifying_key(staged, "a") == "runner-verifying/00000000-0000-0000-0000-000000000001/7/a"
    for key in ("project/x/7", "runner-staging/7", "runner-staging/a/b/c"):
        with pytest.raises(ObjectError):
            verifying_key(key, "a")


@pytest.mark.parametrize("key", ["a", "a b/..c/.d", "é" * 512], ids=["short", "dots", "longest"])
def test_valid_keys_are_returned_unchanged(key):
    assert check_key(key) == key


def test_the_limit_of_a_key_is_in_bytes():
    with pytest.raises(ObjectError, match="1 to 1024 bytes"):
        check_key("é" * 512 + "x")


@pytest.mark.parametrize("prefix", ["", "a", "a/", "a/.."])
def test_a_prefix_may_end_anywhere_in_a_valid_key(prefix):
    assert check_prefix(prefix) == prefix


@pytest.mark.parametrize("prefix", ["/", "a//", "../", "a\\"])
def test_a_prefix_that_no_key_can_have_is_rejected(prefix):
    with pytest.raises(ObjectError, match="No object key can start with"):
        check_prefix(prefix)


@pytest.mark.parametrize("folder", ["runner-staging", "runner-verifying", "runner-replaced"])
def test_an_output_cannot_be_stored_among_the_temporary_objects(folder):
    with pytest.raises(ObjectError, match=f"Use a key outside {folder}/"):
        check_final_key(f"{folder}/a.mp4")
    for key in (f"{folder}-old/a.mp4", f"films/{folder}/a.mp4"):
        assert check_final_key(key) == key
