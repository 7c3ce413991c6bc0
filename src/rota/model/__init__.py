"""The types and rules that several kinds of process share: IDs, leases, job options, failures and metrics. Pure."""
