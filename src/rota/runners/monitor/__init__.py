"""Diagnostics for runner jobs: `explain` serves `rota jobs why`, and `health` serves `rota doctor`."""
