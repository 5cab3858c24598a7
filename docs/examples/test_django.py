"""Django's cache on miniredis.  The fixtures `settings` and `client` come from pytest-django."""

import django
import pytest
from django.conf import settings as configuration
from django.core.cache import cache
from django.http import HttpResponse
from django.urls import path

configuration.configure(ROOT_URLCONF=__name__, SECRET_KEY="for this example")  # a project has its settings.py instead
django.setup()


def visit(request):
    cache.add("visits", 0)
    return HttpResponse(str(cache.incr("visits")))


urlpatterns = [path("visits", visit)]


@pytest.fixture(autouse=True)
def redis_cache(settings, redis_url):
    settings.CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": redis_url}}


def test_visits_are_counted(client):
    assert [client.post("/visits").content for _ in range(2)] == [b"1", b"2"]


def test_each_test_begins_with_an_empty_cache(client):
    assert client.post("/visits").content == b"1"
