"""How the arguments of `ctx.session` and `ctx.workspace` become requests."""

import pytest

from rota.errors import SettingsError
from rota.interfaces.opening import session_request


def request_of(target="OrgRunner", tenant="acme", **options):
    return session_request("video.compile", target, tenant, execution_id="e", **options)


@pytest.mark.parametrize("labels", [{"a": None}, "a=", "a b", ["a\n"], "a" * 64, 1, b"a", list(map(str, range(33)))])
def test_invalid_labels_are_refused(labels):
    with pytest.raises(SettingsError, match="Invalid require_labels"):
        request_of(require_labels=labels)
