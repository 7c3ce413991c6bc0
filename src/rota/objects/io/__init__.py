"""The object store implementations: a local folder that the gateway serves, and S3."""
