"""The commands for runners: `rota gateway`, `rota runner` and the argv check."""
