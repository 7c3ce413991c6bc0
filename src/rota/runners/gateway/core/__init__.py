"""The gateway's state machine, which does no I/O. Start with `events` (inputs and outputs), then `machine`."""
