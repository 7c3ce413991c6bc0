"""How many CPUs this process may use."""

from rota.io.resources import usable_resources


def cpu_count() -> int:
    """Returns the CPUs that the affinity and the control groups of this process allow, 1 or more."""
    return usable_resources().cpus
