"""Connects the durable steps of `rota.steps` to the process that runs the job. Start reading at `hosted_steps`."""
