name: Soak

on:
  schedule:
    - cron: "23 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: python:3.15-bookworm # Debian 12, with git and a compiler
      # The tests create namespaces and run Podman, whose storage cannot be on the container's overlay file system.
      options: --privileged --init --shm-size 2g
      volumes:
        - /var/lib/containers
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the tests run the code of earlier releases
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          generate-run-shell: false
      # Remotion's licence is not free for every company.
      - run: .ci/run soak --ignore=tests/integration/examples/test_remotion.py
