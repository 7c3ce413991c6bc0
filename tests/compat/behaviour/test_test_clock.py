"""The tests that users wrote with the clock of `rota.testing` keep passing."""

import pytest

from tests.compat.releases import as_on

PROGRAM = """
    from datetime import UTC, datetime, timedelta
    from rota.testing import FakeClock, in_memory

    @app.task
    def remind(): ...

    def is_due_in_an_hour(start_of, **options):
        with in_memory(app, **options) as queue:
            remind.using(run_after=start_of(queue) + timedelta(hours=1)).enqueue()
            return [len(queue.sync.drain(for_s=seconds)) for seconds in (3000, 1200)] == [0, 1]
"""


@pytest.mark.ci
@as_on("0.2.0")
def test_a_due_time_may_count_from_the_clock_or_from_its_fixed_start(site):
    site.write(PROGRAM)
    site.run("""
        start = datetime(2030, 1, 1, 12, tzinfo=UTC)
        assert is_due_in_an_hour(lambda queue: queue.clock.now)
        assert is_due_in_an_hour(lambda queue: start, clock=FakeClock())
        import freezegun
        with freezegun.freeze_time("2027-01-01", real_asyncio=True):
            assert is_due_in_an_hour(lambda queue: start)
    """)


@as_on("0.3.0")
def test_a_due_time_may_count_from_the_present(site):
    site.write(PROGRAM)
    site.run("assert is_due_in_an_hour(lambda queue: datetime.now(UTC))")
