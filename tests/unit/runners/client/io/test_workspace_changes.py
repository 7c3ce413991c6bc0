"""A rebuilt workspace equals the lost one, whatever its commands did, or the rebuild raises."""

import base64
import hashlib
import itertools

import pytest

import rota
from rota.runners.client.io import workspace_changes
from rota.runners.client.responses import OpAnswer
from rota.runners.failures import OpFailure
from rota.runners.journal.changes import Change, header_of
from rota.runners.messages import OpError
from tests import workspace_rig
from tests.workspace_rig import PREFIX, TEMPLATE, URL, rig_in, shell, tree_of

PLAIN = [
    "echo blue >colour; mkdir -p new/empty; touch new/nothing",
    "cp -p colour old; printf tan >colour; touch -r old colour; rm old",
    "rm -r a colour",
    "mv a moved; mv ab a; mkdir ab; mv colour ab",
    "mv ab t; mv a/b ab; mv t a/b",
    "seq 900000 >large; seq 90000 >a/packed",
]
SPECIAL = [
    "chmod 755 colour; chmod 0 ab; chmod 711 a",
    "mv a real; ln -s real a; ln -s /workspace/none dangling",
    "ln colour a/twin; mkfifo pipe",
    "seq 900000 >large; ln large a/twin; cp large \"$(printf 'x\\377')\"",
    "touch 12:30.log \"$(printf 'x\\377')\" e\u0301 \u00e9",
]


@pytest.fixture
async def rig(tmp_path):
    async with rig_in(tmp_path) as made:
        yield made


def tree(rig, mask=0o777):
    return tree_of(rig.job.folder, mask)


async def assert_rebuilt_equal(rig, ws, mask=0o777):
    lost, job = tree(rig, mask), ws.job_id
    rig.kill_runner()
    await ws.status()
    assert ws.job_id != job
    assert tree(rig, mask) == lost


@pytest.mark.parametrize("script", ["chmod +x ab", "ln ab twin", "rm ab; mkdir ab", "chmod 555 a"])
async def test_a_write_after_a_command_is_restored(rig, script):
    rig.command = shell(script)
    async with rig.process().workspace() as ws:
        await ws.exec("npm run build", check=True)
        await ws.write("ab/x" if "mkdir" in script else "ab", "written")
        lost = tree(rig)
    for _ in range(2):
        async with rig.process().workspace():
            assert tree(rig) == lost


async def basic_runner(step):
    if step.endswith("Changes"):
        return OpAnswer(False, error=OpError("unsupported_op", "No such op.", False))
    return (
        OpAnswer(True, {"exitCode": 0, "stdout": "", "stderr": "", "durationMs": 1}) if step == "after exec" else None
    )


@pytest.mark.parametrize("script", PLAIN + SPECIAL)
@pytest.mark.slow
async def test_the_changes_of_a_command_are_restored(rig, script):
    async with rig.process().workspace() as ws:
        await ws.write("colour", "red")
        for rig.command in (shell(script), shell("mkdir .b; mv [a-b]* .b; mv .b b")):
            await ws.exec("npm run build", check=True)
            await ws.write("p/q/r", "later")
            await ws.delete("p/q")
            await assert_rebuilt_equal(rig, ws)
        lost = tree(rig)
    async with rig.process().workspace():
        assert tree(rig) == lost
    assert not [key for key in rig.data if key.startswith("runner-")]


@pytest.mark.parametrize("script", PLAIN + SPECIAL)
async def test_a_runner_with_only_the_basic_ops_restores_them_or_raises(rig, script):
    process, rig.command = rig.process(), shell(script)
    async with process.workspace() as ws:
        await ws.write("colour", "red")
        await ws.exec("npm run build", check=True)
        process.objects.at = basic_runner
        if script in PLAIN:
            await assert_rebuilt_equal(rig, ws, 0o700)
        else:
            with pytest.raises(rota.OpFailed, match="Upgrade the runner"):
                await assert_rebuilt_equal(rig, ws)


@pytest.mark.parametrize(("op", "hangs"), [("exec", False), ("exec", True), ("render", False)])
async def test_the_changes_of_a_failed_command_are_restored(rig, op, hangs):
    rig.command = shell("echo half >ab; exit 1", hangs=hangs)
    async with rig.process().workspace() as ws:
        with pytest.raises((rota.OpFailed, rota.ProgramFailed)):
            await (ws.exec("npm run build", timeout_s=1, check=True) if op == "exec" else ws.render("Main"))
        await assert_rebuilt_equal(rig, ws)


async def test_a_render_is_uploaded_once_and_restored(rig, monkeypatch):
    monkeypatch.setattr(workspace_changes, "ARCHIVE_BYTES_MAX", 1000)
    rig.command = shell("seq 1000 >out/frames.txt; echo log >ab")
    async with rig.process().workspace() as ws:
        await ws.render("Main", output="out/frames.txt")
        assert len(rig.sent("saveChanges")) == 1
        await assert_rebuilt_equal(rig, ws)


@pytest.mark.parametrize("step", ["after exec", "before saveChanges", "after saveChanges", "after .bin", "after .json"])
async def test_a_command_takes_effect_once_wherever_the_runner_is_lost(rig, step):
    process, rig.command = rig.process(), shell("printf + >>ab")
    async with process.workspace() as ws:
        process.once(step, rig.kill_runner)
        await ws.exec("npm run build")
        assert (await ws.read("ab"), len(ws.recoveries)) == (b"template+", 1)


@pytest.mark.parametrize("step", ["after exec", "before staging", "before .bin", "before .json", "after .json"])
async def test_the_workspace_agrees_with_the_journal_after_an_outage(rig, step):
    def fail():
        raise rota.ObjectError("down") if "." in step else rota.GatewayAway("down", after_s=1)

    process, rig.command = rig.process(), shell("printf + >>ab")
    async with process.workspace() as ws:
        process.once(step, fail)
        with pytest.raises(rota.RotaError, match="down"):
            await ws.exec("npm run build")
        await ws.status()
        await assert_rebuilt_equal(rig, ws)


@pytest.mark.parametrize("script", ["echo film >out/a.txt", "echo film >ab; ln -s ../ab out/a.txt"])
async def test_a_render_whose_upload_was_repeated_is_restored(rig, script):
    process, rig.command = rig.process(), shell(script)
    async with process.workspace() as ws:
        process.once("after render", lambda: OpAnswer(False, error=OpError("publish_failed", "Expired.", True)))
        await ws.render("Main", output="out/a.txt")
        await assert_rebuilt_equal(rig, ws)


async def test_changes_and_renders_reach_a_store_that_needs_a_signed_checksum(rig, monkeypatch):
    put = workspace_rig._Transfers.put

    async def mint_put(_, key, *, content_md5, **__):
        return f"{URL}{key}?{content_md5}"

    async def put_if_signed(transfers, url, file, **options):
        file.seek(0)
        url, _, signed = url.partition("?")
        if signed != (md5 := base64.b64encode(hashlib.md5(file.read()).digest()).decode()):
            raise OpFailure("publish_failed", "Object Lock.", retryable=True, content_md5=md5)
        return await put(transfers, url, file, **options)

    monkeypatch.setattr(workspace_rig.MemoryObjects, "mint_put", mint_put)
    monkeypatch.setattr(workspace_rig._Transfers, "put", put_if_signed)
    rig.command = shell("echo film >out/a.txt; echo log >ab")
    async with rig.process().workspace() as ws:
        await ws.render("Main", output="out/a.txt")
        await assert_rebuilt_equal(rig, ws)


async def test_the_caches_of_build_tools_are_left_out(rig):
    rig.command = shell("mkdir -p node_modules/.cache; cd node_modules; truncate -s 257M .cache/x; touch .cached")
    async with rig.process().workspace() as ws:
        await ws.exec("npm run build", check=True)
        rig.kill_runner()
        assert [entry.path for entry in await ws.list("node_modules")] == ["node_modules/.cached"]


async def test_a_command_that_changes_nothing_costs_no_further_op(rig):
    rig.command = shell("cat ab >a/copy; rm a/copy")
    async with rig.process().workspace() as ws:
        await ws.exec("npm run lint")
        assert [op for op, _ in rig.ops] == ["exec"]


@pytest.mark.parametrize("reason", ["more than 268,435,456", "cannot report changes"])
async def test_unknown_changes_fail_only_a_rebuild(rig, reason):
    process, rig.command = rig.process(), shell("printf blue >ab; truncate -s 257M large")
    if reason == "cannot report changes":
        process.objects.at = basic_runner
    async with process.workspace() as ws:
        await ws.exec("npm run build", check=True)
        await ws.publish("ab", to="first")
        rig.kill_runner()
        for _ in range(2):
            with pytest.raises(rota.JournalCorrupt, match=f"`npm run build` changed.*{reason}"):
                await ws.publish("ab", to="second")
    assert (rig.data["first"], rig.data.get("second")) == (b"blue", None)
    with pytest.raises(rota.JournalCorrupt, match=reason):
        await rig.process().workspace().__aenter__()


async def test_a_workspace_that_does_without_the_changes_of_commands_is_rebuilt_on_any_runner(rig):
    process, rig.command = rig.process(), shell("mkdir out")
    process.objects.at = basic_runner
    async with process.workspace() as ws:
        await ws.write("colour", "red")
        await ws.exec("npm run build")
    async with process.workspace(journal_commands=False) as ws:
        await ws.exec("npm run build")
        rig.kill_runner()
        await ws.publish("colour", to="colour")
    async with rig.process().workspace(journal_commands=False):
        assert rig.files() == TEMPLATE | {"colour": b"red"}


def reporting(rig, archive, **more):
    def answer():
        rig.data[rig.sent("saveChanges")[-1]["putUrl"].removeprefix(URL)] = archive
        sent = {"bytes": len(archive), "sha256": hashlib.sha256(archive).hexdigest()}
        return OpAnswer(True, {"archive": sent, "totalBytes": len(archive), **more})

    return answer


@pytest.mark.parametrize(
    "change",
    [
        Change(b"../x", "file"),
        Change(b"/x", "delete"),
        Change(b"x", "file", size=1),
        Change(b"x", "device"),
        Change(b"x", "file", mode=0o4755),
        Change(b"x", "hardlink", target=b"../y"),
    ],
)
async def test_an_invalid_archive_is_refused_and_its_command_undone(rig, change):
    process, rig.command = rig.process(), shell("touch x")
    async with process.workspace() as ws:
        process.once("after saveChanges", reporting(rig, header_of([change])))
        with pytest.raises(rota.OpFailed, match=r"archive .* is invalid"):
            await ws.exec("npm run build")
        await ws.status()
        assert rig.files() == TEMPLATE


async def test_an_archive_cannot_write_through_a_link(rig):
    process, rig.command = rig.process(), shell("touch x")
    link, file = Change(b"up", "symlink", target=b".."), Change(b"up/x", "file")
    async with process.workspace() as ws:
        process.once("after saveChanges", reporting(rig, header_of([link, file])))
        with pytest.raises(rota.OpFailed, match="symbolic link"):
            await ws.exec("npm run build")
        for change in (link, file):
            process.once("after saveChanges", reporting(rig, header_of([change])))
            rig.command = shell("mktemp -p .")
            await ws.exec("npm run build")
        rig.kill_runner()
        await ws.status()
        assert rig.files() == TEMPLATE | {"up/x": b""}
    assert not (rig.folder / "x").exists()


@pytest.mark.parametrize("total", [0, 1, 10**6, 2**41])
async def test_parts_that_do_not_add_up_are_refused(rig, total):
    process, rig.command = rig.process(), shell("touch x")
    async with process.workspace() as ws:
        process.once("after saveChanges", reporting(rig, header_of([Change(b"x", "file")]), totalBytes=total))
        with pytest.raises(rota.OpFailed, match=r"archive .* is invalid"):
            await ws.exec("npm run build")


async def test_a_damaged_archive_is_named(rig):
    rig.command = shell("printf blue >ab")
    async with rig.process().workspace() as ws:
        await ws.exec("npm run build")
        key = f"{PREFIX}00000000.bin"
        rig.data[key] = rig.data[key].replace(b"blue", b"pink")
        with pytest.raises(rota.JournalCorrupt, match=key):
            await assert_rebuilt_equal(rig, ws)


async def test_a_render_and_a_rebuild_outlast_an_outage_of_the_store(rig, monkeypatch):
    def failing(transfer, code):
        calls = itertools.count(1)

        async def attempt(*args, **options):
            if next(calls) % 6:
                raise OpFailure(code, "The object store answered 502.", retryable=True)
            return await transfer(*args, **options)

        return attempt

    monkeypatch.setattr("rota.io.backoff.Backoff.next_s", lambda _: 0)
    monkeypatch.setattr(workspace_rig._Transfers, "put", failing(workspace_rig._Transfers.put, "publish_failed"))
    monkeypatch.setattr(workspace_rig._Transfers, "get", failing(workspace_rig._Transfers.get, "stage_failed"))
    rig.command = shell("echo film >out/a.txt; echo run >>runs")
    async with rig.process().workspace() as ws:
        await ws.render("Main", output="out/a.txt")
        await assert_rebuilt_equal(rig, ws)
        assert await ws.read("runs") == b"run\n"
