"""A local session fails at once if this machine does not meet its requirements."""

import pytest

from rota.formats.units import MIB
from rota.runners.local.requirements import unmet_requirement
from rota.runners.messages import Assign, Limits, Requires
from rota.settings import Settings


def unmet(job_type="video.compile", output_bytes=MIB, digest="sha256:a", **requires):
    assign = Assign(
        job_type=job_type,
        lease_epoch=1,
        job_token="",
        attempt=1,
        timeout_sec=60,
        limits=Limits(max_output_bytes=output_bytes, idle_timeout_sec=60),
        requires=Requires(**requires),
        spec={},
        org_id="acme",
    )
    return unmet_requirement(assign, Settings(runner_output_mib=1, runner_labels="gpu,ssd"), digest, "1.10")


@pytest.mark.parametrize(
    "job",
    [
        {"digest": None},
        {"runtime_image_digest": "sha256:a"},
        {"fontset_version": "1.10"},
        {"fontset_version": "1.9"},
        {"labels": ("ssd",)},
    ],
)
def test_a_machine_may_offer_as_much_as_a_job_requires_or_more(job):
    assert unmet(**job) is None


@pytest.mark.parametrize(
    ("job", "reason"),
    [
        ({"job_type": "unknown"}, "cannot run a 'unknown' session"),
        ({"runtime_image_digest": "sha256:b"}, "requires the image sha256:b, but this machine has sha256:a"),
        ({"runtime_image_digest": "sha256:b", "digest": None}, "requires the image sha256:b"),
        ({"fontset_version": "1.11"}, "font set 1.11 or later, but this machine has 1.10"),
        ({"labels": ("usb", "gpu", "tpu")}, "requires the label tpu,"),
        ({"output_bytes": MIB + 1}, "may publish 1,048,577 bytes, but runner_output_mib is 1."),
    ],
)
def test_an_unmet_requirement_is_named(job, reason):
    assert reason in unmet(**job)
