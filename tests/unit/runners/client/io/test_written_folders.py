"""`write_folder` copies a folder into a workspace, and into the one that replaces it."""

from tests.workspace_rig import rig_in


async def test_a_folder_is_copied_without_its_excluded_files_and_survives_its_runner(tmp_path):
    source = tmp_path / "project"
    (source / "src").mkdir(parents=True)
    (source / "src/main.js").write_text("main")
    (source / "debug.log").write_text("noise")
    (tmp_path / "rig").mkdir()
    async with rig_in(tmp_path / "rig") as rig, rig.process().workspace() as ws:
        assert await ws.write_folder("site", source=source, exclude=["*.log"]) == ["site/src/main.js"]
        rig.kill_runner()
        assert await ws.read("site/src/main.js") == b"main"
