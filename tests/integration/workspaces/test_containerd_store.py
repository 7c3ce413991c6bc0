"""Docker's containerd image store, which gives a loaded image an ID of its own. The `docker` program is a mock."""

import io
import json
import os
import platform
import tarfile

import pytest

from rota.runners.failures import OpFailure
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io import archive
from rota.runners.workspaces.image.io.store import CURRENT, ImageStore
from rota.runners.workspaces.io.oci import OciRuntime
from rota.runners.workspaces.runtime import ContainerLimits
from tests.integration.programs import run_rota

pytestmark = pytest.mark.ci

OWN_ID = f"sha256:{'d' * 64}"
DOCKER = f"""#!/bin/sh
echo "$@" >>"$0.calls"
for last; do :; done
case $1 in
    info) echo '{{"ServerVersion": "29.0.0"}}' ;;
    load) {{ tar -xOf "$last" manifest.json; echo '"{OWN_ID}"'; }} >"$0.images" ;;
    image) grep -qF "\\"$last\\"" "$0.images" && echo {OWN_ID} ;;
    rmi) rm "$0.images" ;;
    *) exit 1 ;;
esac
"""


@pytest.fixture
def runner(tmp_path, monkeypatch):
    """Runs a subcommand of `rota runner`, and returns its output."""
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    environ = {"PATH": os.environ["PATH"], "ROTA_RUNNER_CONTAINER": "docker", "ROTA_RUNNER_STATE": str(tmp_path)}

    def run(*args, **more):
        done = run_rota(["runner", *args], folder=tmp_path, environ=environ | more)
        assert done.status == 0, done.err
        return done.out.strip()

    return run


async def test_an_image_keeps_its_digest_and_runs_under_the_id_of_the_engine(tmp_path, runner):
    root, store = tmp_path / "root", ImageStore(tmp_path / "images")
    (root / "etc").mkdir(parents=True)
    config = layout.image_config(archive.measure_layer(root)[0], platform.machine())
    with (tmp_path / "image.tar").open("wb") as file:
        archive.write_archive(root, config, file.write)
    for _ in range(2):
        assert runner("build-image", "--load", "image.tar") == archive.digest_of(config)

    runtime = await OciRuntime.find("docker", store.recorded(CURRENT), version_min="1")
    assert runtime.image.digest == archive.digest_of(config)
    with pytest.raises(OpFailure):
        await runtime.start(root, ContainerLimits(pids=64, memory_bytes=1 << 28, cpus=1))
    calls = (tmp_path / "docker.calls").read_text()
    assert calls.count("load --input") == 1
    assert OWN_ID in next(line for line in calls.splitlines() if line.startswith("run "))

    store.record(CURRENT, f"sha256:{'e' * 64}")
    assert runner("prune-images", ROTA_RUNNER_IMAGE=OWN_ID) == ""
    assert runner("prune-images") == runtime.image.digest
    assert not (tmp_path / "docker.images").exists()


@pytest.mark.parametrize("builder", ["podman", "containerd"])
def test_an_image_on_a_base_keeps_the_digest_that_its_builder_printed(tmp_path, runner, builder):
    fields = json.loads(layout.image_config("a" * 64, platform.machine()))
    fields["rootfs"]["diff_ids"] *= 2
    config = json.dumps(fields).encode()
    digest = OWN_ID if builder == "containerd" else archive.digest_of(config)
    manifest = json.dumps([{"Config": "config", "RepoTags": [archive.tag_of(digest)]}]).encode()
    with tarfile.open(tmp_path / "image.tar", "w") as file:
        for name, content in (("manifest.json", manifest), ("config", config)):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            file.addfile(entry, io.BytesIO(content))
    assert runner("build-image", "--load", "image.tar") == digest
    assert ImageStore(tmp_path / "images").recorded(CURRENT).id_in("docker") == OWN_ID
