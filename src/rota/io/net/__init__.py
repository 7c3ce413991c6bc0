"""Shared network code: the embedded HTTP and WebSocket server (`server`), TLS, proxies and Prometheus output."""
