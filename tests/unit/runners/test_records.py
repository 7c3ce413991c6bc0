"""What a runner job's record says about it, and what the reaper does with an overdue job."""

from rota.runners.records import version_key


def test_versions_sort_as_numbers() -> None:
    assert version_key("2025.10") > version_key("2025.9")  # type: ignore[operator]
    assert version_key("v1.0.0") == version_key("1") == (1,)
    assert version_key("none") is None and version_key("0.0") == ()
