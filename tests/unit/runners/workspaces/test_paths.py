"""The rules for workspace paths, and for text that looks like a path of the host."""

from rota.runners.workspaces.paths import workspace_path
from tests.unit.runners.workspaces.failures import code_of


def test_a_canonical_path_is_accepted_again():
    assert workspace_path(workspace_path("./-a//b")) == "-a/b"
    assert code_of(workspace_path, "./~/a") == "invalid_path"
