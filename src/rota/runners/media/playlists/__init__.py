"""Reads the playlists of HLS and DASH that a runner has written. They are untrusted input."""
