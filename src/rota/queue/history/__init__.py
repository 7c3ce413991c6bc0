"""What is kept of a job's tries, for how long, and what a manual retry does with it."""
