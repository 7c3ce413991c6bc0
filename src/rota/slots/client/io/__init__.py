"""The exec client's sockets, timers and streams. Start with `client`."""
