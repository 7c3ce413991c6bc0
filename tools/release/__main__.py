"""Sets the version, regenerates the manual, records the stored data and guide examples, and builds the distributions.

It commits, tags, pushes and publishes nothing.
"""

import argparse
import sys
from typing import Final

from bench.upgrade.deployment import RELEASES
from tests.compat.deployment import VERSIONS
from tools.release import ROOT, ReleaseError, distributions, run, versions

REMAINING: Final = """
These steps remain:
  1. Review the changes, and commit them: git add --all && git commit -m 'Release {version}'
  2. Run .ci/run and .ci/run soak on that commit. If you change the product, run this command again.
  3. Tag the commit: git tag v{version}
  4. Before any further change, start the next version, which supports only the programs of {version} beside its own.
     See "Releases" in docs/HACKING.md."""


def release(version: str) -> None:
    versions.check(version, released=RELEASES, recorded=VERSIONS)
    if changes := run("git", "status", "--porcelain"):
        raise ReleaseError(f"{changes}Commit or remove these changes first.")
    texts = {name: versions.with_version(name, (ROOT / name).read_text("utf-8"), version) for name in versions.FILES}
    for name, text in texts.items():
        (ROOT / name).write_text(text, "utf-8")

    # Each step is a new process, which imports the new version.
    print("Regenerating the reference pages and building the manual …", flush=True)
    run(sys.executable, "-m", "tools.docs")
    print(f"Recording tests/compat/{version} …", flush=True)
    run(sys.executable, "tests/supervisor.py", sys.executable, "-m", "tests.compat.record", f"tests/compat/{version}")
    distributions.build_and_try()
    print(REMAINING.format(version=version))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="./dev release", description=__doc__)
    parser.add_argument("version", help="three numbers, such as 1.2.0")
    try:
        release(parser.parse_args().version)
    except ReleaseError as error:
        sys.exit(str(error))
