"""A Django application that knows nothing of the sidecars. Its pages need the migrations and the cache."""

import os
import sys
import time
from pathlib import Path

from django.conf import settings
from django.core.cache import cache
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["*"],
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": os.environ.get("REDIS_URL", "redis://proxy:6379"),
        }
    },
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/tmp/shop.db"}},
    INSTALLED_APPS=["django.contrib.sessions"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="only for tests",
)


def health(_request):
    return HttpResponse(status=204)


def session(request):
    request.session["seen"] = True
    return HttpResponse("saved\n")


def prices(_request):
    cache.set_many({"apple": 1, "banana": 2, "cherry": 3})
    total = sum(cache.get_many(["apple", "banana", "cherry"]).values())
    cache.clear()
    return HttpResponse(f"{total} {cache.get('apple')}\n")


def slow(request):
    Path("/tmp/slow").touch()
    time.sleep(5)
    return prices(request)


urlpatterns = [path("health", health), path("session", session), path("prices", prices), path("slow", slow)]
application = get_wsgi_application()

if __name__ == "__main__":
    execute_from_command_line(sys.argv)
