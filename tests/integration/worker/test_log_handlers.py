"""A recycled child closes its log handlers, which may delete only the files that it has created."""

import pytest

from tests.integration.programs import until

SHOP = """
    import contextlib, logging

    class Scratch(logging.FileHandler):
        def close(self):
            self.stream.write("closed\\n")
            super().close()
            try:
                os.unlink(self.baseFilename)
            finally:
                pathlib.Path(f"{self.baseFilename}.{os.getpid()}.closed").touch()

    log = logging.getLogger("shop")

    @app.task(isolation="process")
    def work():
        log.addHandler(Scratch("own.log"))
        log.warning("worked")
        return os.getpid()
"""
AT_IMPORT = """
    log.addHandler(Scratch("shared.log"))
"""
IN_A_HOOK = """
    @app.lifespan
    @contextlib.contextmanager
    def logs():
        log.addHandler(Scratch("shared.log"))
        yield
"""


@pytest.mark.parametrize(
    ("setup", "fork"),
    [
        pytest.param(AT_IMPORT, "true", id="inherited"),
        pytest.param(AT_IMPORT, "false", id="imported", marks=pytest.mark.ci),
        pytest.param(IN_A_HOOK, "true", id="from a hook", marks=pytest.mark.ci),
    ],
)
def test_a_recycled_child_deletes_only_its_own_log_file(site, setup, fork):
    site.write(SHOP + setup)
    site.run("work.enqueue()")
    (site.folder / "shared.log").touch()
    site.worker("--max-jobs-per-child", "1", ROTA_FORK=fork)
    [(_, pid)] = site.outcomes()
    until((site.folder / f"shared.log.{pid}.closed").exists, "the child has closed its handlers")
    assert (site.folder / "shared.log").read_text().split() == ["worked", "closed"]
    assert not (site.folder / "own.log").exists()
