"""Renews leases, and ensures that no job outlives its lease. Start reading at `heartbeat`, then `watchdog`."""
