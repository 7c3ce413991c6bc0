"""The commands for exec servers: `rota exec`, `rota execserver`, `rota config check` and `rota slots`."""
