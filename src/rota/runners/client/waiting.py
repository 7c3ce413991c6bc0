"""Explains to a handler's author why no runner takes a session. Tenants may read the text, so it names no runner."""

import math

import msgspec

from rota.interfaces.sessions import SessionRequest
from rota.runners.client.job_request import output_bytes_max
from rota.runners.codes import JobType
from rota.runners.handshake import is_older
from rota.runners.matching import has_template, required_template, target_of
from rota.runners.records import POOL


class _Runner(msgspec.Struct, frozen=True, rename="camel"):
    kind: str
    job_types: list[str]
    org_id: str | None = None
    draining: bool = False
    container: str = "none"
    workspace_refusal: str | None = None
    runtime_image_digest: str | None = None
    templates: list[str] | None = None
    fontset_version: str = ""
    max_output_bytes: float = math.inf
    labels: tuple[str, ...] = ()
    required_version: str | None = None


def why_no_runner(listing: object, request: SessionRequest, *, image: str | None) -> str | None:
    """Returns why none of the runners in an answer of `GET /internal/v1/runners` fits, or `None` if one may."""
    try:
        runners = msgspec.convert(listing.get("runners") if isinstance(listing, dict) else listing, list[_Runner])
    except msgspec.ValidationError:
        return None  # The protocol does not fix the shape of this list.
    reasons = {
        _obstacle(runner, request, image)
        for runner in runners
        if target_of(runner.kind) == request.target and (request.target == POOL or runner.org_id == request.tenant)
    }
    noun = "pool runner" if request.target == POOL else f"runner of the tenant {request.tenant!r}"
    if not reasons:
        return f"No {noun} is connected to the gateway that answered."
    return None if "" in reasons else " ".join(f"A {noun} is connected, but {reason}." for reason in sorted(reasons))


def _obstacle(runner: _Runner, request: SessionRequest, image: str | None) -> str:
    if runner.required_version is not None:
        return f"it must be updated to version {runner.required_version} or later"
    if request.job_type == JobType.REMOTION:
        if refusal := runner.workspace_refusal:
            return refusal
        if runner.container == "none":
            return "it has no container runtime or no runtime image (`rota runner build-image`)"
        if image not in (None, runner.runtime_image_digest):
            return "its runtime image is not the one in the setting workspace_image"
        if not has_template(runner.templates, template := required_template(request.job_type, request.spec)):
            return f"its runtime image lacks the template {template}"
    if request.fontset is not None and is_older(runner.fontset_version, request.fontset):
        return f"its font set is older than {request.fontset}"
    if runner.max_output_bytes < output_bytes_max(request):
        return "its runner_output_mib is below the session's output_bytes_max"
    if missing := [label for label in request.require_labels if label not in runner.labels]:
        return f"it lacks the label {missing[0]}"
    if runner.draining:
        return "it is paused or shutting down"
    return "" if request.job_type in runner.job_types else f"it does not offer {request.job_type}"
