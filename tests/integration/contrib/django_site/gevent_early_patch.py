"""A gunicorn configuration that patches the master process, before --preload imports the site."""

from gevent import monkey

monkey.patch_all()
