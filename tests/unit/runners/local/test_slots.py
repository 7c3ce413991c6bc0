"""How many local sessions a machine runs at once by default."""

import pytest

from rota.runners.local.slots import default_slots


@pytest.mark.parametrize(
    ("cpus", "memory_gib", "slots"), [(1, 1, 2), (8, 64, 8), (64, 16, 8), (64, 15, 7), (256, 1024, 64)]
)
def test_each_slot_needs_a_cpu_and_two_gibibytes_within_the_bounds(cpus, memory_gib, slots):
    assert default_slots(cpus=cpus, memory_bytes=memory_gib << 30) == slots
