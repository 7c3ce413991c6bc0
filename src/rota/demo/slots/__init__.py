"""`rota demo slots`: commands run on three exec servers behind a load balancer. Start with `run`."""
