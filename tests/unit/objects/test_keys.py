"""The validation of object keys, and the keys that runners may write."""

from uuid import UUID

import pytest

from rota.errors import ObjectError
from rota.objects.keys import check_key, staging_key, staging_prefix, verifying_key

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
