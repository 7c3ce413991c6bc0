"""The gateway's sockets, HTTP routes and SQL. `main` wires a replica together; `driver` runs the state machine."""
