"""The one setting with which the Celery project runs on Rota. CELERY_CONFIG_MODULE names this module."""

broker_transport = "rota.contrib.celery:Transport"
