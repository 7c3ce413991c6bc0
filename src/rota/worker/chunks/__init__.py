"""Decides which jobs of a chunk share a call, and what each call means for them. Start reading at `splitter`."""
