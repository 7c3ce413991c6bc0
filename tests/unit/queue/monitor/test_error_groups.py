"""Whose failures an error group counts."""

import pytest

from rota.queue.monitor.error_groups import counted_tenants
from rota.queue.monitor.overview import EVERYTHING, Viewer

ACME = Viewer.of_tenant("acme")


@pytest.mark.parametrize(
    ("viewer", "tenant", "counted"),
    [
        (EVERYTHING, None, None),
        (EVERYTHING, "acme", ["acme"]),
        (EVERYTHING, "", [""]),
        (ACME, None, ["acme", ""]),
        (ACME, "acme", ["acme"]),
        (ACME, "globex", []),
    ],
)
def test_a_filter_narrows_what_a_viewer_sees_and_never_widens_it(viewer, tenant, counted):
    assert counted_tenants(viewer, tenant) == counted
