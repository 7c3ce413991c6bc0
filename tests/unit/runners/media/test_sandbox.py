"""What a sandboxed program may read, and the command line that sets up each layer."""

import json

import pytest

from rota.runners.media.sandbox import Installation, Limits, Sandbox, SandboxLayer, installation_of

SYSTEM_LIBRARIES = """\
\tlinux-vdso.so.1 (0x00007ffc)
\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f10)
\tlibgone.so.1 => not found
\t/lib64/ld-linux-x86-64.so.2 (0x00007f20)
"""
BUNDLED_LIBRARIES = """\
\tlibavutil.so.60 => /opt/my tools/bin/../lib/libavutil.so.60 (0x00007f30)
\tlibx264.so => /library/libx264.so (0x00007f40)
\t/opt/my tools/lib/ld.so (0x00007f50)
"""


@pytest.mark.parametrize("listing", ["", SYSTEM_LIBRARIES, "ffmpeg version 8.1\nconfiguration: --prefix=/opt\n"])
def test_a_program_with_only_system_libraries_needs_nothing_more(listing: str) -> None:
    assert installation_of("/opt/bin/ffmpeg", listing) == Installation("/opt/bin/ffmpeg")


def test_a_program_with_bundled_libraries_needs_them_its_fonts_and_its_loader() -> None:
    found = installation_of("/opt/my tools/bin/ffmpeg", SYSTEM_LIBRARIES + BUNDLED_LIBRARIES)
    assert found.reads == (
        "/opt/my tools/bin/../lib/libavutil.so.60",
        "/library/libx264.so",
        "/opt/my tools/etc/fonts",
        "/opt/my tools/fonts",
        "/opt/my tools/share/fonts",
        "/opt/my tools/share/fontconfig",
    )
    assert found.loaders == ("/opt/my tools/lib/ld.so",)


BUBBLEWRAP, NAMESPACE = SandboxLayer.BUBBLEWRAP, SandboxLayer.NETWORK_NAMESPACE
LANDLOCK, SECCOMP = SandboxLayer.LANDLOCK, SandboxLayer.SECCOMP
INSTALLED = Installation("/opt/real/ffmpeg", ["/opt/real/../lib/a.so"], ["/opt/ld.so", "/lib/ld-musl.so.1"])


def launch(*layers, low_priority=False):
    sandbox = Sandbox("python", "launcher", layers, "bwrap", {"/opt/ffmpeg": INSTALLED})
    limits = Limits(cpu_s=1, file_bytes=2, memory_bytes=3, open_files=4, low_priority=low_priority)
    words = sandbox.command("/opt/ffmpeg", ["-version"], folder="/scratch/1", limits=limits)
    assert words[:4] == ["python", "-I", "-S", "launcher"]
    return json.loads(words[4]), " ".join(words[5:])


def test_a_musl_program_needs_the_search_path_of_its_loader():
    found = installation_of("/opt/bin/ffmpeg", "\t/opt/lib/ld-musl-x86_64.so.1 (0x7f)\n")
    assert found.reads == ("/opt/etc/ld-musl-x86_64.path",)


@pytest.mark.parametrize(
    ("layers", "missing"),
    [
        ([], ["file isolation", "network isolation", "system call filter"]),
        ([BUBBLEWRAP], ["system call filter"]),
        ([NAMESPACE], ["file isolation", "system call filter"]),
        ([LANDLOCK], ["network isolation", "system call filter"]),
        ([SECCOMP], ["file isolation"]),
        ([LANDLOCK, SECCOMP], []),
    ],
)
def test_a_protection_is_missing_unless_a_layer_provides_it(layers, missing):
    assert Sandbox("python", "launcher", layers, lacks=["memory limit"]).missing() == [*missing, "memory limit"]


@pytest.mark.parametrize(
    ("layers", "netns", "seccomp"), [([], False, False), ([NAMESPACE], True, False), ([SECCOMP], False, True)]
)
def test_the_launcher_applies_the_limits_and_only_the_layers_that_work(layers, netns, seccomp):
    limits = {"core": 0, "cpu": 1, "file": 2, "memory": 3, "files": 4}
    options = {"env": {"LC_ALL": "C"}, "limits": limits, "netns": netns, "seccomp": seccomp}
    assert launch(*layers) == (options, "/opt/ffmpeg -version")


def test_landlock_lets_a_program_write_only_to_its_session():
    rules = launch(LANDLOCK)[0]["landlock"]
    assert rules["write"] == ["/scratch/1", "/dev/null"]
    assert {"/usr", *INSTALLED.reads} < set(rules["read"])
    assert {"/opt/ffmpeg", *INSTALLED.loaders} < set(rules["execute"])


def test_bubblewrap_mounts_the_installation_read_only_and_the_session_writable():
    _, line = launch(BUBBLEWRAP)
    assert line.startswith("bwrap --unshare-user --unshare-all --die-with-parent --new-session --cap-drop ALL ")
    assert line.endswith(
        " --ro-bind-try /opt/real/ffmpeg /opt/real/ffmpeg --ro-bind-try /opt/real/../lib/a.so /opt/lib/a.so"
        " --ro-bind-try /opt/ld.so /opt/ld.so --bind /scratch/1 /session --remount-ro / --chdir /session"
        " --clearenv --setenv LC_ALL C -- /opt/real/ffmpeg -version"
    )


def test_the_seccomp_filter_is_applied_inside_bubblewrap():
    assert launch(BUBBLEWRAP, SECCOMP)[0]["seccomp"] == "inside"
    assert launch(BUBBLEWRAP)[0]["seccomp"] is None


def test_a_low_priority_command_stays_in_the_launchers_session():
    assert launch(BUBBLEWRAP, low_priority=True)[1] == launch(BUBBLEWRAP)[1].replace(" --new-session", "")
