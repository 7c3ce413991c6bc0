"""The POSIX implementation of `rota.io.native`."""
