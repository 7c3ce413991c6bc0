"""The times by which a worker's registration counts as live or stale."""

from typing import Final

SEEN_EVERY_S: Final = 15.0
"""How often a worker refreshes its row. It refreshes its idle registration at the same interval."""
LIVE_S: Final = 60.0
"""A worker that has not refreshed its row for this long has missed three updates, and does not count as live."""
REPORT_GAP_S_MAX: Final = LIVE_S - SEEN_EVERY_S
"""A worker refreshes its row after a poll. It polls at least this often, so that it never looks dead while idle."""
STALE_S: Final = 600.0
"""Its row is deleted after this time. Until then, operators can see when it was last alive."""
CLOCK_AHEAD_S: Final = 5.0
"""A stored time that is further than this in the future shows that the database's clock was set back.

Concurrent statements differ by less, and a clock that is slewed never jumps.
"""
