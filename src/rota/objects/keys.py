"""Validates object keys and defines the key space that runners may write to.

A runner only gets upload URLs for `runner-staging/{jobId}/{n}`. A job never uses the same `n` twice, across all of its
ops, epochs and sessions; the counter is in the job's row (`RunnerStore.next_staging`). An upload URL can therefore
write only the object of its own op, and a late upload writes an object that is never read again.
"""

import unicodedata
from typing import Final
from uuid import UUID

from rota.errors import ObjectError

STAGING: Final = "runner-staging"
VERIFYING: Final = "runner-verifying"
"""The prefix that outputs are copied to for verification. Runners never get a URL for it."""
REPLACED: Final = "runner-replaced"
"""The prefix of the notes that tell a sweep which sets of segments have been replaced."""
KEY_BYTES_MAX: Final = 1024
"""The limit of S3."""


def check_key(key: str) -> str:
    """Returns the key if it is valid, which means that no store could confuse it with another key.

    Raises:
        ObjectError: The key is empty or too long, has an empty, `.` or `..` segment, or contains a backslash or a
            control character.
    """
    parts = key.split("/")
    if not key or len(key.encode(errors="surrogatepass")) > KEY_BYTES_MAX:
        raise ObjectError(
            f"An object key must have 1 to {KEY_BYTES_MAX} bytes, but this one has {len(key)} characters."
        )
    if any(part in {"", ".", ".."} for part in parts) or "\\" in key:
        raise ObjectError(f"Invalid object key {key[:200]!r}: remove empty segments, dot segments and backslashes.")
    if any(unicodedata.category(character) in {"Cc", "Cs"} for character in key):
        raise ObjectError("Invalid object key: remove its control characters.")
    return key


def check_prefix(prefix: str) -> str:
    """Returns the prefix if a valid key can start with it.

    Raises:
        ObjectError: No valid key can.
    """
    try:
        check_key(prefix + "x")
    except ObjectError:
        raise ObjectError(f"No object key can start with {prefix[:200]!r}. Use a prefix such as uploads/.") from None
    return prefix


def check_final_key(key: str) -> str:
    """Returns the key if a verified output may be stored there.

    Raises:
        ObjectError: The key is invalid, or has a prefix of Rota's temporary objects.
    """
    if (prefix := check_key(key).partition("/")[0]) in {STAGING, VERIFYING, REPLACED}:
        raise ObjectError(
            f"The key {key[:200]!r} is reserved for unverified outputs and their clean-up. Use a key outside {prefix}/."
        )
    return key


def staging_key(job_id: UUID, n: int) -> str:
    """Returns the only key that one `publish` op may write.

    Args:
        job_id: The runner job.
        n: A non-negative number that this job has not used before.
    """
    assert n >= 0, "staging numbers are never negative"
    return f"{staging_prefix(job_id)}{n}"


def staging_prefix(job_id: UUID) -> str:
    """Returns the prefix of a job's uploads that have not yet been promoted or deleted."""
    return f"{STAGING}/{job_id}/"


def verifying_key(staged: str, attempt: str) -> str:
    """Returns the key that a staged object is copied to for verification.

    Args:
        staged: The key of the staged object.
        attempt: Unique to this verification, because a concurrent one may have copied different content.

    Raises:
        ObjectError: `staged` is not a staging key.
    """
    head, _, rest = check_key(staged).partition("/")
    if head != STAGING or rest.count("/") != 1:
        raise ObjectError(f"{staged[:200]!r} is not a staging key of the form {STAGING}/{{jobId}}/{{n}}.")
    return f"{VERIFYING}/{rest}/{attempt}"
