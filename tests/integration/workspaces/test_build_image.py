"""`rota runner build-image` and `prune-images`, with real npm, Podman and Docker."""

import asyncio
import functools
import json
import os
import shutil
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from rota.errors import RunnerError
from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.image.io.additions import Additions
from rota.runners.workspaces.image.io.archive import tag_of
from rota.runners.workspaces.image.io.build import build_from_machine
from rota.runners.workspaces.image.io.store import CURRENT, ImageStore, find_image
from rota.runners.workspaces.image.io.templates import DATA
from rota.runners.workspaces.image.layout import TEMPLATE_PACKAGES
from rota.runners.workspaces.io.detect import detect_runtime
from rota.runners.workspaces.runtime import TEMPLATES, Image
from rota.settings import Settings
from tests.docker.engines import require_plugin
from tests.integration.programs import ROTA, run, run_rota
from tests.integration.runners.containers.runtimes import sandbox_of, settings_for
from tests.integration.runners.local_apps import local_app
from tests.workspace_image import configure_client, default_image, environ_for

pytestmark = pytest.mark.ci

BUILD_S = 280
USE_TEMPLATE = f"cd /tmp && cp -RP {TEMPLATES}/greeting/. . && npm run --silent build"


def build(folder, *args, state="state", environ=None):
    environ = {"ROTA_RUNNER_CONTAINER": "bubblewrap", "ROTA_RUNNER_STATE": str(folder / state), **(environ or {})}
    return run([*ROTA, "runner", "build-image", *args], folder=folder, environ=environ, timeout_s=BUILD_S)


@pytest.fixture
def folder(tmp_path):
    """A folder that is emptied afterwards, because pytest keeps temporary folders and images are large."""
    yield tmp_path
    for path in tmp_path.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()


@pytest.fixture
def template(folder):
    """A template with a package of its own, which is a folder in it and so needs no registry."""
    default_image()
    project = folder / "greeting"
    (project / "words").mkdir(parents=True)
    (project / "words/package.json").write_text('{"name": "words", "version": "1.0.0", "bin": {"greet": "index.js"}}')
    (project / "words/index.js").write_text('#!/usr/bin/env node\nmodule.exports = "hello from a package";')
    (project / ".env").write_text("TOKEN=secret")
    package = {"version": "2.0.0", "scripts": {"build": "node -p 'require(`words`)'"}}
    (project / "package.json").write_text(json.dumps(package | {"dependencies": {"words": "file:words"}}))
    subprocess.run(["npm", "install", "--package-lock-only", "--install-links", "--offline"], cwd=project, check=True)
    return project


@pytest.mark.soak
def test_another_build_has_the_same_digest_and_can_be_moved_to_another_machine(folder):
    digest = default_image().digest
    umask = os.umask(0o077)
    try:
        built = build(folder, "--save", "image.tar")
    finally:
        os.umask(umask)
    assert (built.status, built.out) == (0, f"{digest}\n"), built.err
    assert "Installing the packages" in built.err

    loaded = build(folder, "--load", "image.tar", "--json", state="other")
    image = find_image(Settings(runner_state=str(folder / "other")))
    assert json.loads(loaded.out) == {"digest": digest, "root": str(image.root), "runtimes": ["bubblewrap"]}
    for root in (image.root, find_image(Settings(runner_state=str(folder / "state"))).root):
        assert (root / "etc/passwd").stat().st_mode & 0o777 == 0o644


async def test_an_added_template_has_its_own_packages_room_for_caches_and_no_secrets(folder, template):
    environ_for("bubblewrap")
    done = await asyncio.to_thread(build, folder, "--template", f"greeting={template}", "--json")
    assert done.status == 0, done.err
    root = Path(json.loads(done.out)["root"])
    copied = root / TEMPLATES.lstrip("/") / "greeting"
    assert sorted(os.listdir(copied)) == ["node_modules", "package.json", "words"]
    assert "Leaving out of the template greeting: .env, package-lock.json" in done.err
    script = "mkdir node_modules/.cache && node -p 'require(`words`)' >node_modules/.cache/a && greet"
    async with local_app(folder, runner_container="bubblewrap", runner_image_store=str(root.parents[1])) as app:
        async with app.workspace(template="greeting") as ws:
            await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
            await ws.exec("npm run build", check=True)
            assert await ws.read("node_modules/.cache/a") == b"hello from a package\n"
        async with app.workspace() as ws:
            assert await ws.list("node_modules") == []


async def output_in(folder, runtime, script):
    """Runs a script as a runner would, in the image that `build` has made."""
    settings = settings_for(runtime, runner_image=None, runner_image_store=str(folder / "state/images"))
    detected = await detect_runtime(settings, scratch=folder)
    async with sandbox_of(detected.runtime, folder / "session") as sandbox:
        result = await sandbox.sh(script)
    assert result.exit_code == 0, result.stderr
    return result.stdout


@pytest.mark.soak
def test_added_programs_and_fonts_are_in_the_image(folder):
    (folder / "a tool/bin").mkdir(parents=True)
    (folder / "a tool/data").write_text("first\nsecond\n")
    shutil.copy(shutil.which("tac"), folder / "a tool/bin/reverse")
    shutil.copy(default_image().root / "node_modules/dejavu-fonts-ttf/ttf/DejaVuMathTeXGyre.ttf", folder / "MATH.TTF")
    done = build(folder, "--program", "a tool", "--program", "factor", "--program", "grep", "--font", "MATH.TTF")
    assert done.status == 0, done.err
    script = """
        factor 15
        reverse "$(dirname "$(realpath /usr/bin/reverse)")/../data"
        node -p 'require("@napi-rs/canvas").GlobalFonts.has("DejaVu Math TeX Gyre")'
    """
    assert asyncio.run(output_in(folder, "bubblewrap", script)) == "15: 3 5\nsecond\nfirst\ntrue\n"

    shutil.copy(shutil.which("tac"), folder / "node")
    assert "already has a program named node" in build(folder, "--program", "./node").err
    assert "contains the folder for images" in build(folder, "--program", ".").err


@pytest.mark.soak
def test_an_outdated_lock_file_is_named(folder, template):
    (template / "package.json").write_text('{"version": "1.0.0", "dependencies": {"other": "file:words"}}')
    assert "from lock file" in build(folder, "--template", f"greeting={template}").err


@pytest.fixture
def registry(folder):
    """Serves the files of a folder as an npm registry."""
    files = folder / "registry"
    files.mkdir()
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(SimpleHTTPRequestHandler, directory=files)) as server:
        threading.Thread(target=server.serve_forever).start()
        yield SimpleNamespace(files=files, url=f"http://127.0.0.1:{server.server_port}")
        server.shutdown()


def publish_and_lock(template, registry, version):
    """Publishes a version of the template's package, and locks it with an empty npm cache, as on another machine."""
    package = {"name": "words", "version": version}
    (template / "words/package.json").write_text(json.dumps(package))
    subprocess.run(["npm", "pack", "--pack-destination", registry.files], cwd=template / "words", check=True)
    package["dist"] = {"tarball": f"{registry.url}/words-{version}.tgz"}
    (registry.files / "words").write_text(json.dumps({"name": "words", "versions": {version: package}}))
    (template / "package.json").write_text(json.dumps({"version": "1.0.0", "dependencies": {"words": version}}))
    (template / "package-lock.json").unlink()
    argv = ["npm", "install", "--package-lock-only", "--omit-lockfile-registry-resolved", "--no-audit"]
    subprocess.run([*argv, f"--cache={template.parent / version}"], cwd=template, check=True)


@pytest.mark.soak
def test_a_package_that_is_newer_than_the_npm_cache_is_installed(folder, template, registry):
    (template / ".npmrc").write_text(f"registry={registry.url}\ncache={folder / 'cache'}\n")
    publish_and_lock(template, registry, "1.0.0")
    subprocess.run(["npm", "ci", "--no-audit"], cwd=template, check=True)
    publish_and_lock(template, registry, "1.1.0")
    built = build(folder, "--template", f"greeting={template}")
    assert built.status == 0, built.err
    root = find_image(Settings(runner_state=str(folder / "state"))).root
    installed = root / TEMPLATE_PACKAGES.lstrip("/") / "greeting/node_modules/words/package.json"
    assert json.loads(installed.read_text())["version"] == "1.1.0"


@pytest.mark.soak
def test_packages_without_their_compiled_parts_give_no_image(folder):
    """npm reports no error if it cannot download an optional package, as here with a cache that lacks them."""
    default_image()
    shutil.copytree(DATA / "packages", folder / "packages")
    cache = {"npm_config_cache": str(folder / "cache")}
    argv = ["npm", "ci", "--omit=optional", "--install-links", "--ignore-scripts", "--no-audit"]
    assert run(argv, folder=folder / "packages", environ=cache, timeout_s=BUILD_S).status == 0
    done = build(folder, environ=cache | {"npm_config_offline": "true"})
    assert (done.status, "The packages do not run." in done.err) == (1, True), done.err
    assert os.listdir(folder / "state/images") == ["lock"]


@pytest.mark.soak
def test_a_disk_that_npm_has_filled_gives_no_image(folder, monkeypatch):
    default_image()
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=4096))
    with pytest.raises(RunnerError, match="is full"):
        build_from_machine(ImageStore(folder / "images"), find_tools(), {}, Additions(), print)
    assert os.listdir(folder / "images") == ["lock"]


def test_pruning_keeps_the_last_image_and_the_one_that_the_setting_names(tmp_path):
    store = ImageStore(tmp_path / "images")
    old, named, last = (f"sha256:{letter * 64}" for letter in "abc")
    for digest in (old, named, last):
        with store.building(print) as draft:
            (draft / "root").mkdir()
            store.record(CURRENT, store.add(draft, digest, b"{}").digest)
    environ = {"ROTA_RUNNER_CONTAINER": "bubblewrap", "ROTA_RUNNER_STATE": str(tmp_path), "ROTA_RUNNER_IMAGE": named}
    done = run_rota(["runner", "prune-images"], folder=tmp_path, environ=environ)
    assert (done.status, done.out) == (0, f"{old}\n"), done.err
    assert sorted(os.listdir(store.folder)) == ["b" * 64, "c" * 64, CURRENT, "lock"]


@pytest.fixture
def base(folder):
    """A base image whose hosts file has no entries, like those of a registry."""
    environ, name = environ_for("podman"), f"localhost/rota-test-base:{os.getpid()}"
    (context := folder / "base").mkdir()
    (context / "hosts").touch()
    (context / "Containerfile").write_text(f"FROM {environ['ROTA_RUNNER_IMAGE']}\nCOPY hosts /etc/hosts\n")
    done = run(["podman", "build", "--tag", name, "."], folder=context, environ=environ, timeout_s=BUILD_S)
    assert done.status == 0, done.err
    yield name
    run(["podman", "rmi", name], folder=folder, environ=environ, timeout_s=BUILD_S)


@pytest.mark.soak
def test_podman_builds_on_a_base_image_and_prunes_it(folder, template, base):
    environ = environ_for("podman")
    offline = folder / "containers.conf"
    offline.write_text(
        Path(environ["CONTAINERS_CONF"]).read_text().replace("[containers]\n", '[containers]\nnetns = "none"\n')
    )
    podman = {"CONTAINERS_CONF": str(offline), "ROTA_RUNNER_CONTAINER": "podman"}
    done = build(folder, "--base", base, "--template", f"greeting={template}", environ=podman)
    assert done.status == 0, done.err
    digest = done.out.strip()
    try:
        assert find_image(Settings(runner_state=str(folder / "state"))) == Image(digest)
        argv = ["podman", "run", "--rm", "--pull=never", "--read-only", digest, "sh", "-c", f"id -u; {USE_TEMPLATE}"]
        used = run(argv, folder=folder, environ=podman, timeout_s=BUILD_S)
        assert used.out == "1001\nhello from a package\n", used.err
        lookup = "for (const name of [`localhost`, os.hostname()]) dns.promises.lookup(name, 4).then(console.log)"
        assert asyncio.run(output_in(folder, "podman", f"node -e '{lookup}'")).count("127.0.0.1") == 2

        ImageStore(folder / "state/images").record(CURRENT, environ["ROTA_RUNNER_IMAGE"])
        state = {"ROTA_RUNNER_STATE": str(folder / "state")}
        pruned = run([*ROTA, "runner", "prune-images"], folder=folder, environ=podman | state, timeout_s=BUILD_S)
        assert pruned.out == f"{digest}\n", pruned.err
        assert run(["podman", "image", "exists", digest], folder=folder, environ=podman, timeout_s=BUILD_S).status == 1
    finally:
        run(["podman", "rmi", digest], folder=folder, environ=podman, timeout_s=BUILD_S)


@pytest.fixture
def docker(monkeypatch):
    """Docker's variables, and the name of the default image there."""
    environ = environ_for("docker")
    configure_client(environ, monkeypatch)
    return SimpleNamespace(environ={"ROTA_RUNNER_CONTAINER": "docker"}, base=tag_of(environ["ROTA_RUNNER_IMAGE"]))


def docker_images():
    return set(subprocess.check_output(["docker", "images", "--all", "--quiet", "--no-trunc"], text=True).split())


@pytest.mark.soak
def test_docker_builds_on_a_base_image_and_saves_loads_and_prunes_it(folder, template, docker):
    require_plugin("buildx", {})
    before = docker_images()
    # The variable asks for the legacy builder, which cannot build this image.
    args = ("--base", docker.base, "--template", f"greeting={template}", "--save", "image.tar")
    done = build(folder, *args, environ=docker.environ | {"DOCKER_BUILDKIT": "0"})
    assert done.status == 0, done.err
    digest = done.out.strip()
    try:
        assert docker_images() - before == {digest}
        ImageStore(folder / "state/images").record(CURRENT, default_image().digest)
        state = {"ROTA_RUNNER_STATE": str(folder / "state")}
        pruned = run_rota(["runner", "prune-images"], folder=folder, environ=docker.environ | state)
        assert (pruned.out, docker_images()) == (f"{digest}\n", before), pruned.err

        assert build(folder, "--load", "image.tar", environ=docker.environ).out == f"{digest}\n"
        assert asyncio.run(output_in(folder, "docker", USE_TEMPLATE)) == "hello from a package\n"
    finally:
        run(["docker", "rmi", digest], folder=folder)


@pytest.mark.soak
def test_docker_without_buildx_is_named_before_the_build(folder, docker):
    (folder / "client/cli-plugins").mkdir(parents=True)
    (folder / "client/cli-plugins/docker-buildx").touch()  # It hides a plugin that is installed for all users.
    before = docker_images()
    done = build(folder, "--base", docker.base, environ=docker.environ | {"DOCKER_CONFIG": str(folder / "client")})
    assert (done.status, "--base needs Docker's buildx plugin." in done.err) == (1, True), done.err
    assert docker_images() == before


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("package", "args", "message"),
    [
        ("", ["--template", "a"], "use NAME=FOLDER, not 'a'"),
        ("", ["--template", "a=.", "--template", "a=."], "the name a is given twice"),
        ("", ["--template", "../a=."], "Invalid template name '../a'"),
        ("", ["--template", "canvas=."], "is taken by the default template"),
        ("", ["--template", "a=nowhere"], "A template is a folder with that file."),
        ("{", ["--template", "a=."], "is not valid JSON"),
        ("{}", ["--template", "a=."], 'needs a "version"'),
        ('{"version": "1", "dependencies": {"a": "1"}}', ["--template", "a=."], "has no package-lock.json"),
        ('{"version": "1"}', ["--template", "a=."], "contains the folder for images"),
        ("", ["--template", "a=.", "--save", "image.tar"], "is in a template"),
        ("{}", ["--load", "package.json"], "is not a complete archive"),
        ("", ["--load", "package.json", "--base", "a"], "cannot be combined"),
        ("", ["--save", "nowhere/image.tar"], "must be a file in an existing folder"),
        ("", ["--base", "a"], "--base needs Podman or Docker."),
        ("", ["--program", "no-such-program"], "Cannot find the program"),
        ("", ["--program", "package.json"], "is not a compiled, executable program"),
        ("", ["--program", "."], "There is no compiled program"),
        ("", ["--program", "sh", "--base", "a"], "cannot be combined"),
        ("", ["--font", "."], "There is no font"),
    ],
)
def test_bad_input_is_named(tmp_path, package, args, message):
    (tmp_path / "package.json").write_text(package)
    environ = {"ROTA_RUNNER_CONTAINER": "bubblewrap", "ROTA_RUNNER_STATE": str(tmp_path / "state")}
    done = run_rota(["runner", "build-image", *args], folder=tmp_path, environ=environ)
    assert (done.status != 0, done.out) == (True, "")
    assert message in " ".join(done.err.replace("│", " ").split())
    assert find_image(Settings(runner_state=str(tmp_path / "state"))) is None


def test_the_lock_file_pins_each_package_and_names_no_registry():
    packages = json.loads((DATA / "packages/package-lock.json").read_text())["packages"]
    del packages[""], packages["node_modules/rota-canvas"]
    assert packages
    assert [name for name, package in packages.items() if "resolved" in package or "integrity" not in package] == []
