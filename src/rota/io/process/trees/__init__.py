"""Finds, measures, signals and reaps the descendants of a process."""
