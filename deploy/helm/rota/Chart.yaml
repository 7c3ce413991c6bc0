apiVersion: v2
name: rota
description: Background jobs on PostgreSQL, with workers, a web console, exec servers, gateways and runners
type: application
version: 0.8.0
appVersion: "0.8.0"
# The preStop action `sleep` needs 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [jobs, queue, postgresql, keda]
