"""The effects of a runner. `main` wires the process, and `driver` runs the state machine on the event loop."""
