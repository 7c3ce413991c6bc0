"""The exec server's sockets, processes and files. Start with `main`."""
