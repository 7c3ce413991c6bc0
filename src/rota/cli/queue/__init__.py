"""The commands that operate on the job queue: `jobs`, `passes`, `pause`, `resume`, `top` and `admin`."""
