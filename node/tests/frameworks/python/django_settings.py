"""Django tests each backend that its settings name."""

from importlib.util import find_spec

from test_sqlite import *

BACKENDS = "django.core.cache.backends"
CACHES = {"default": {"BACKEND": f"{BACKENDS}.redis.RedisCache", "LOCATION": "redis://127.0.0.1:6379"}}
for library, backend in [("pymemcache", "PyMemcacheCache"), ("pylibmc", "PyLibMCCache")]:
    if find_spec(library):
        CACHES[library] = {"BACKEND": f"{BACKENDS}.memcached.{backend}", "LOCATION": "127.0.0.1:11211"}
