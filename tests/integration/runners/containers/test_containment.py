"""Each containment rule, checked from inside a real container against files and listeners that the test sets up."""

import os
import platform
import socket
from dataclasses import replace

import psutil
import pytest

from rota.runners.workspaces.frames import ENVIRONMENT
from tests.integration.runners.containers.runtimes import LIMITS, MIB, Result, cancel, sandbox_of, until

pytestmark = pytest.mark.ci

FORK_UNTIL_REFUSED = "$| = 1; while ($n < 200 and defined($pid = fork)) { $pid or sleep, exit; $n++ } print $n;"


@pytest.mark.soak
async def test_only_the_workspace_and_the_temporary_folders_are_writable(runtime, sandbox):
    result = await sandbox.sh(
        "for d in / /usr/bin /etc /node_modules /run /dev /sys /sys/fs/cgroup /workspace/.. /workspace /tmp /dev/shm;"
        "do touch $d/new 2>/dev/null && echo $d; done"
    )
    assert result.stdout.split() == ["/workspace", "/tmp", "/dev/shm"]
    assert (sandbox.folder / "new").stat().st_uid == (runtime.owner or [os.getuid()])[0] != 0


async def test_host_files_are_out_of_reach_by_path_link_and_parent(sandbox, tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("hidden")
    (sandbox.folder / "own").write_text("visible")
    (sandbox.folder / "absolute").symlink_to(secret)
    (sandbox.folder / "relative").symlink_to("../secret")
    result = await sandbox.sh(f"cat own absolute relative ../secret {secret} /proc/1/root{secret}; ln {secret} hard")
    assert result.stdout == "visible"
    assert secret.stat().st_nlink == 1


async def test_the_containers_name_resolves_and_the_hosts_resolver_is_hidden(sandbox):
    lookup = "for (const name of [`localhost`, os.hostname()]) dns.lookup(name, 4, (_, ip) => console.log(ip))"
    assert await sandbox.run("node", "-e", lookup) == Result(0, None, "127.0.0.1\n" * 2, "")
    resolver = await sandbox.run("grep", "^[a-z]", "/etc/resolv.conf")
    assert set(resolver.stdout.splitlines()) <= {"nameserver 127.0.0.1", "options ndots:1"}


async def test_the_runtime_mounts_no_other_files(sandbox):
    mounts = (await sandbox.run("cut", "-d", " ", "-f", "2", "/proc/self/mounts")).stdout.split()
    # Bubblewrap mounts each of the image's top folders.
    nested = {path for path in mounts if path.count("/") > 1 and not path.startswith(("/proc/", "/sys/", "/dev/"))}
    assert nested <= {"/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/run/.containerenv", "/run/secrets"}
    assert (await sandbox.sh("find /run -type f -size +0; cat /etc/hostname")).stdout.strip() in ("", "workspace")


@pytest.mark.parametrize("runtime", ["podman"], indirect=True)
async def test_the_subscription_secrets_that_podman_copies_are_hidden(runtime, tmp_path):
    """Fedora and RHEL install such a mounts.conf."""
    (tmp_path / "subscription").mkdir()
    (tmp_path / "subscription/key.pem").write_text("s3cret")
    (tmp_path / "mounts.conf").write_text(f"{tmp_path}/subscription:/run/secrets\n")
    options = (*runtime.engine.global_options, f"--default-mounts-file={tmp_path}/mounts.conf")
    runtime = replace(runtime, engine=replace(runtime.engine, global_options=options))
    async with sandbox_of(runtime, tmp_path / "session") as sandbox:
        assert await sandbox.run("find", "/run/secrets") == Result(0, None, "/run/secrets\n", "")


async def test_commands_have_no_privileges_and_cannot_get_any(sandbox):
    status = dict(line.split(":\t") for line in (await sandbox.sh("cat /proc/self/status")).stdout.splitlines())
    assert {status[name] for name in ("CapPrm", "CapEff", "CapBnd", "SigBlk")} == {"0" * 16}
    assert status["NoNewPrivs"] == "1"
    assert "0" not in status["Uid"].split() + status["Gid"].split() + status["Groups"].split()
    unshare, clone = {"x86_64": (272, 56), "aarch64": (97, 220)}[platform.machine()]
    new_user_namespace = await sandbox.perl(
        f'print syscall($_, 0x10000000, 0, 0, 0, 0), " ", $! + 0, " " for {unshare}, {clone}'
    )
    assert new_user_namespace.stdout.split() == ["-1", "1", "-1", "1"]


async def test_commands_are_not_root_on_the_host_either(sandbox):
    marker = f"marker-{os.getpid()}"
    running = await sandbox.started("perl", "-e", "$| = 1; print 1; sleep", marker)
    found = [
        entry.info for entry in psutil.process_iter(["cmdline", "uids"]) if marker in (entry.info["cmdline"] or ())
    ]
    await cancel(running)
    assert len(found) == 1 and 0 not in found[0]["uids"]


async def test_nothing_of_the_runners_environment_gets_in(runtime, tmp_path, monkeypatch):
    for name in ("https_proxy", "ROTA_RUNNER_CREDENTIAL"):
        monkeypatch.setenv(name, "s3cret")
    # Docker's client turns these into variables of the container.
    (tmp_path / "config.json").write_text('{"proxies": {"default": {"httpsProxy": "s3cret"}}}')
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    async with sandbox_of(runtime, tmp_path / "session") as sandbox:
        assert sorted((await sandbox.run("env")).stdout.split()) == sorted(ENVIRONMENT)
        assert (await sandbox.run("ls", "/proc/self/fd")).stdout.split() == ["0", "1", "2", "3"]  # ls has opened 3.


async def test_loopback_works_but_is_not_that_of_the_host(sandbox):
    script = """
        const net = require("net");
        const connect = (port) => new Promise((done) =>
            net.connect(port, "localhost").on("connect", () => done("reached")).on("error", () => done("refused")));
        connect(Number(process.argv[1])).then((host) => {
            const own = net.createServer().listen(0, async () => {
                console.log(host, await connect(own.address().port), ...Object.keys(require("os").networkInterfaces()));
                process.exit();
            });
        });
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        result = await sandbox.run("node", "-e", script, str(listener.getsockname()[1]))
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert result.stdout == "refused reached lo\n"


async def test_only_socket_families_that_the_namespace_confines_exist(sandbox):
    result = await sandbox.perl('print join " ", grep { socket my $s, $_, 1, 0 or socket my $s, $_, 2, 0 } 1 .. 45')
    assert {"1", "2"} <= set(result.stdout.split()) <= {"1", "2", "10", "16"}


async def test_a_command_cannot_signal_or_inspect_the_supervisor(sandbox):
    result = await sandbox.sh(
        "touch /tmp/same; for s in KILL STOP TERM INT CHLD; do kill -$s 1; done;"
        "for f in fd/0 fd/1 mem environ; do (: </proc/1/$f) 2>/dev/null && echo $f; done"
    )
    assert result.stdout == ""
    assert (await sandbox.sh("test -e /tmp/same")).exit_code == 0


async def test_a_command_cannot_lower_the_resource_limits_of_later_commands(sandbox):
    prlimit, file_size = {"x86_64": 302, "aarch64": 261}[platform.machine()], 1
    result = await sandbox.perl(f'print syscall({prlimit}, $_, {file_size}, $zero = pack("Q2"), 0), " " for 1, 0')
    assert result.stdout.split() == ["-1", "0"]
    assert (await sandbox.sh("echo text >file")).exit_code == 0


async def test_two_sessions_share_no_files_processes_or_shared_memory(runtime, sandbox, tmp_path):
    script = "open F, '>', $_ for qw(own /tmp/own /dev/shm/own); shmget 0, 1, 0600; $| = 1; print 1; sleep"
    running = await sandbox.started("perl", "-e", script)
    async with sandbox_of(runtime, tmp_path / "other") as other:
        assert (await other.sh("find . /tmp /dev/shm -mindepth 1; tail -n +2 /proc/sysvipc/shm")) == Result(
            0, None, "", ""
        )
        await other.assert_idle_and_usable()
    await cancel(running)


async def test_the_pid_limit_applies_and_is_named(sandbox):
    result = await sandbox.perl(FORK_UNTIL_REFUSED)
    assert LIMITS.pids // 2 < int(result.stdout) < LIMITS.pids
    assert (result.exit_code, result.limit) == (0, "pids")
    await sandbox.assert_idle_and_usable()


async def test_a_command_that_hangs_at_the_pid_limit_names_it_before_it_is_cancelled(sandbox):
    running = await sandbox.started("perl", "-e", FORK_UNTIL_REFUSED + "sleep")
    assert await sandbox.container.reached_limit() == "pids"
    assert await sandbox.container.processes() > LIMITS.pids // 2
    await cancel(running)
    await sandbox.assert_idle_and_usable()


async def test_processes_that_keep_forking_at_the_pid_limit_are_all_killed(sandbox):
    assert (await sandbox.perl(FORK_UNTIL_REFUSED)).limit == "pids"
    running = await sandbox.started(
        "perl", "-e", "$| = 1; print 1; while (1) { fork; select undef, undef, undef, 0.01 }"
    )
    await until(sandbox.container.reached_limit)
    await cancel(running)
    await sandbox.assert_idle_and_usable()


@pytest.mark.matrix
async def test_the_memory_limit_applies_to_all_processes_together_and_is_named(sandbox):
    hold = "$memory = 'x'; $memory x= 50 << 20; sleep"
    result = await sandbox.perl(f"for (1 .. 3) {{ fork or do {{ {hold} }} }} wait; exit 3")
    assert result.limit == "memory" and result.exit_code in (3, 137)
    await sandbox.assert_idle_and_usable()


@pytest.mark.matrix
async def test_the_temporary_folders_are_bounded(sandbox):
    result = await sandbox.sh("for d in /tmp /dev/shm; do head -c 100M /dev/zero >$d/full; wc -c <$d/full; done")
    assert result.stdout.split() == [str(64 * MIB), str(16 * MIB)]
    await sandbox.assert_idle_and_usable()


@pytest.mark.parametrize(
    "script",
    [
        "head -c 20M /dev/zero >/tmp/left",
        "head -c 5M /dev/zero >/dev/shm/left",
        # Only with bubblewrap does the folder belong to the command's user.
        "chmod 0 /tmp",
        """touch /tmp/left; perl -e '$memory = "x"; $memory x= 200 << 20; sleep'""",
    ],
    ids=["tmp", "shm", "mode", "memory"],
)
async def test_a_command_leaves_memory_and_temporary_space_for_the_next_one(sandbox, script):
    await sandbox.sh(f"touch kept; {script}")
    assert await sandbox.sh("touch /tmp/new; find . /tmp /dev/shm -type f") == Result(0, None, "./kept\n/tmp/new\n", "")


async def test_a_cancelled_command_leaves_temporary_space_too(sandbox):
    await cancel(await sandbox.started("sh", "-c", "head -c 20M /dev/zero >/tmp/left; echo; sleep 600"))
    assert await sandbox.run("ls", "/tmp") == Result(0, None, "", "")


@pytest.mark.matrix
async def test_cpu_time_is_kept_when_the_container_is_replaced(sandbox):
    await sandbox.sh("perl -e '1 while (times)[0] + (times)[1] < 0.2'; head -c 20M /dev/zero >/tmp/left")
    before_s = await sandbox.container.cpu_s()
    await sandbox.run("true")
    assert await sandbox.container.cpu_s() >= before_s > 0.1


@pytest.mark.matrix
async def test_the_cpu_limit_applies(runtime, tmp_path):
    # Without cgroups, the limit is rounded up to whole CPUs.
    cpus = 0.5 if getattr(runtime, "cgroup_parents", True) else 1
    burn = "for (1 .. 2) { fork or do { 1 while (times)[0] + (times)[1] < 0.25; exit } } 1 while wait > 0"
    async with sandbox_of(runtime, tmp_path / "session", replace(LIMITS, cpus=cpus)) as sandbox:
        before_s = await sandbox.container.cpu_s()
        ended = await sandbox.container.run(["perl", "-e", burn], stdout=print, stderr=print)
        used_s = await sandbox.container.cpu_s() - before_s
    assert used_s >= 0.45
    assert ended.duration_ms / 1000 >= 0.8 * 0.5 / cpus
