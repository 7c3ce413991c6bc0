"""The notice about a replica that serves no reads."""

import pytest

from rota.console.replica.status import ReplicaStatus, notice_of


@pytest.mark.parametrize("status", [None, ReplicaStatus.CURRENT])
def test_a_current_replica_or_none_needs_no_notice(status):
    assert notice_of(status, "eu") is None


@pytest.mark.parametrize(
    ("status", "database", "cause"),
    [
        (ReplicaStatus.BEHIND, None, "The replica is behind"),
        (ReplicaStatus.UNAVAILABLE, "eu", "The replica of eu is unavailable"),
        (ReplicaStatus.MISMATCHED, None, "The replica is not a standby of this database"),
    ],
)
def test_the_notice_gives_the_cause_and_names_one_of_several_databases(status, database, cause):
    assert notice_of(status, database) == f"{cause}, so the console reads from the primary."
