"""The client that opens sessions on runners and verifies their outputs (the "engine"). Start at `io.client`."""
