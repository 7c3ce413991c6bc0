"""The retention periods that the database stores for workers, gateways and consoles."""
