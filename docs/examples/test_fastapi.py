"""A FastAPI application that counts visits in Redis, and answers 503 while Redis is down."""

import redis
from fastapi import FastAPI, HTTPException
from fastapi.testclient import TestClient


def create_app(redis_url):
    app, counters = FastAPI(), redis.Redis.from_url(redis_url)

    @app.post("/visits")
    def visit():
        try:
            return counters.incr("visits")
        except redis.ConnectionError:
            raise HTTPException(503, "try again later") from None

    return app


def test_the_application_outlives_its_redis(mini_redis):
    browser = TestClient(create_app(mini_redis.url))
    assert browser.post("/visits").json() == 1
    mini_redis.kill()
    assert browser.post("/visits").status_code == 503
    mini_redis.restart()
    assert browser.post("/visits").json() == 2
