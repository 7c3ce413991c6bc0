"""The exec server. These modules make the decisions (start with `broker`); `io/` has the sockets and processes."""
