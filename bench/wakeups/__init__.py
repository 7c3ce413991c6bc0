"""What idle workers add to the cost of a job."""
