"""The socket code that exec servers and clients share: one-time HTTP pipes for a command's stdin and stdout."""
