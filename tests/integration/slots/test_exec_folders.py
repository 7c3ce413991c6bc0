"""The folders in exec.toml may be relative or start with `~`."""

import pytest

from tests.integration.programs import ROTA, run_rota, running

pytestmark = pytest.mark.soak

CONFIG = """
[server]
scratch = "{prefix}scratch"
state = "{prefix}state"
[waitgroups.default]
processes = 1
[services.where]
command = ["pwd", "-P"]
"""


@pytest.mark.parametrize(("prefix", "parent"), [("", "server"), ("~/", "home")])
def test_commands_run_in_a_scratch_folder_that_is_relative_or_in_the_home_folder(tmp_path, prefix, parent):
    folder = tmp_path / "server"
    folder.mkdir()
    (folder / "exec.toml").write_text(CONFIG.format(prefix=prefix))
    with running(
        [*ROTA, "execserver", "--port", "0"], folder=folder, environ={"HOME": str(tmp_path / "home")}
    ) as server:
        address = server.says("exec server at ").partition("exec server at ")[2].split()[0].removesuffix(":")
        for _ in range(2):  # The second command starts from the first one's folder.
            done = run_rota(["exec", "where"], folder=folder, environ={"ROTA_EXEC_ADDRESSES": address})
            assert done.out.startswith(f"{tmp_path.resolve()}/{parent}/scratch/"), done
    assert (tmp_path / parent / "state").is_dir()
