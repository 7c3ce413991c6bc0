"""The network and process side of the session client. `client` opens sessions, and `session` sends their ops."""
