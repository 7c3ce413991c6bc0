"""Object stores for media files, and presigned URLs that grant brief access to one object. Start at `store`."""
