# The Helm chart's values for shop.py. docs/operations/kubernetes.md has the commands.
image: {repository: registry.example.com/shop, tag: "1.4.0"}
app: shop:app
database: {secretName: shop-database}

worker:
  # Or rota, for `rota worker`.
  command: celery
  settings: {concurrency: 2}

workers:
  # Celery's default queue.
  default: {}
  reports: {}
  # Sends beat_schedule, in place of `celery beat`. Leave it out if another entry runs `rota worker`.
  schedules: {command: rota}
