"""One write to each kind of server, and a run of pytest in a user's project."""

import asyncio
import json
import os
import subprocess
import sys
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pika
import redis
from confluent_kafka import Producer

RULES = '[[rules]]\nname = "two"\nwho = "ip"\nlimit = "2 per day"\nalgorithm = "sliding_window_log"\n'


def http(url, method, path, body=None, headers=None):
    connection = HTTPConnection("127.0.0.1", urlsplit(url).port, timeout=30)
    connection.request(method, path, body, {"Content-Type": "text/plain", **(headers or {})})
    with connection.getresponse() as answer:
        return answer.status, answer.read()


def add_to_redis(url):
    with redis.Redis.from_url(url) as client:
        return client.incr("count")


def add_to_kafka(url):
    producer, offsets = Producer({"bootstrap.servers": url}), []
    producer.produce("topic", b"x", on_delivery=lambda error, record: offsets.append(record.offset()))
    producer.flush(30)
    return offsets[0] + 1


def add_to_rabbit(url):
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        before = channel.queue_declare("queue", durable=True).method.message_count
        channel.basic_publish("", "queue", b"x", pika.BasicProperties(delivery_mode=2))
        return before + 1


def add_to_kv(url):
    assert http(url, "POST", "/buckets/b/keys", b"x")[0] == 201
    return len(json.loads(http(url, "GET", "/buckets/b/keys?keys=true")[1])["keys"])


def in_process(server, use):
    async def run():
        async with server.in_process() as url:
            result = await asyncio.to_thread(use, url)
        assert asyncio.all_tasks() == {asyncio.current_task()}
        return result

    return asyncio.run(run())


def pytest_in(folder, *words):
    command = [sys.executable, "-m", "pytest", "-q", "-c", os.devnull, "--rootdir", folder, *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
