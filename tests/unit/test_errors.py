"""The errors that user code can meet are exported from `rota`."""

import rota
from rota import errors

INTERNAL = {
    "ArgumentsError",
    "ArgvNotAllowed",
    "DeviceNotFound",
    "ObjectExists",
    "OrganisationDisabled",
    "PairingError",
    "PathNotAllowed",
    "PipeError",
    "RunnerError",
}
"""These are raised in exec servers, gateways and runners, or converted before they reach a handler."""


def test_every_error_that_is_not_internal_is_exported():
    defined = {name for name, value in vars(errors).items() if isinstance(value, type) and issubclass(value, Exception)}
    assert defined - set(rota.__all__) == INTERNAL
    assert all(getattr(rota, name) is getattr(errors, name) for name in defined - INTERNAL)
