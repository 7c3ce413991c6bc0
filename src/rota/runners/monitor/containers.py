"""Whether a runner can take workspaces, why not, and what to do about it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from rota.runners.codes import JobType
from rota.runners.gateway.api import RunnerBody
from rota.runners.matching import BUBBLEWRAP
from rota.runners.messages import Capabilities


@dataclass(frozen=True, slots=True)
class Obstacle:
    """A reason why a runner cannot take a workspace job.

    Attributes:
        code: The code of the blocker in `rota jobs why`.
        words: Completes the sentence "The runner …".
        remedy: What to do.
    """

    code: str
    words: str
    remedy: str


NO_CONTAINER: Final = Obstacle(
    "no_container",
    "has no container runtime",
    "install Podman or Docker on the runner, run rota runner build-image there, and restart it; it prints what is "
    "missing at start",
)
BUBBLEWRAP_REFUSED: Final = Obstacle(
    "bubblewrap_refused",
    "uses bubblewrap, which its gateway does not accept",
    "set ROTA_GATEWAY_ALLOW_BUBBLEWRAP=1 on the gateways, or install Podman or Docker on the runner",
)
NO_WORKSPACES: Final = Obstacle(
    "no_workspaces",
    "does not offer workspaces in a runtime that its gateway knows",
    "upgrade the runner and the gateway, or connect another runner",
)
IMAGE_DIFFERS: Final = Obstacle(
    "image_differs",
    "has another runtime image than the job requires",
    "give the runner that image (ROTA_RUNNER_IMAGE), or set ROTA_WORKSPACE_IMAGE on the workers to the runner's digest",
)


@dataclass(frozen=True, slots=True)
class ContainerSupport:
    """A runner's container runtime, as the runner reports it and its gateway judges it.

    Attributes:
        runtime: `none`, `podman`, `docker`, `bubblewrap`, or any other text.
        mode: `rootful`, `rootless` or `vm`.
        image_digest: The digest of its runtime image.
        job_types: The job types that the gateway may give it.
        refused: Whether the gateway refuses it workspace jobs although it offers them.
    """

    runtime: str
    mode: str | None
    image_digest: str | None
    job_types: Sequence[str]
    refused: bool = False

    @property
    def label(self) -> str:
        """The runtime, followed by its mode."""
        return f"{self.runtime} ({self.mode})" if self.mode else self.runtime

    def obstacle(self, required_digest: str | None = None) -> Obstacle | None:
        """Returns why the runner cannot take a workspace job that requires this image, or None if it can."""
        if self.runtime == "none":
            return NO_CONTAINER
        if self.refused and self.runtime == BUBBLEWRAP:
            return BUBBLEWRAP_REFUSED
        if JobType.REMOTION not in self.job_types:
            return NO_WORKSPACES
        return IMAGE_DIFFERS if required_digest not in (None, self.image_digest) else None


def connected_support(runner: RunnerBody) -> ContainerSupport:
    """Returns the container support of a connected runner."""
    return ContainerSupport(
        runner.container,
        runner.container_mode,
        runner.runtime_image_digest,
        runner.job_types,
        refused=runner.workspace_refusal is not None,
    )


def stored_support(stored: Mapping[str, Any] | None) -> ContainerSupport | None:
    """Returns the container support that a device reported last, or None if it has never connected."""
    try:
        reported = msgspec.convert(stored, Capabilities)
    except msgspec.ValidationError:
        return None
    return ContainerSupport(
        reported.container,
        reported.container_mode,
        reported.runtime_image_digest,
        reported.job_types,
        refused="workspaceRefusal" in (stored or {}),
    )


def short_digest(digest: str | None) -> str:
    """Returns the first 12 digits of an image digest, as Podman and Docker list them."""
    return (digest or "").removeprefix("sha256:")[:12]
