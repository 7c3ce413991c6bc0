"""The TLS trust of requests to S3. It follows curl where the standard library is stricter."""

import ssl


def tls_context() -> ssl.SSLContext:
    """Returns a context that verifies names and chains against the system's certificates, or `SSL_CERT_FILE`."""
    context = ssl.create_default_context()
    # With this flag, Python's default, a private authority without a key usage extension is rejected.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
