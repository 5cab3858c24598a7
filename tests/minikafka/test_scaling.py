"""The cost of a start or of a request does not grow with the history of a node, or with its other topics."""

import asyncio
import sys
from collections import Counter

import pytest

from minikafka.wire.messages.topics import DeleteTopicsRequest
from tests.minikafka.simulated_nodes import in_world


@pytest.mark.heavy
@pytest.mark.parametrize(("least", "most"), [(1000, 2**20), (2**20, 1000)], ids=["by the image", "by the setting"])
def test_restarts_do_not_lengthen_the_metadata_log_that_a_start_replays(monkeypatch, least, most):
    async def story(nodes):
        await (await nodes.connect()).create("orders", partitions=10)
        replayed = []
        for _ in range(8):
            await nodes.stop()
            nodes.start(1)
            node = await nodes.up(1)
            replayed.append(node.quorum.recent_bytes)
        assert len(node.broker.partitions) == 10
        return replayed

    monkeypatch.setattr("minikafka.controller.quorum.REPLAY_BYTES_MIN", least)
    assert max(in_world(story, metadata_log_max_record_bytes_between_snapshots=most)) < 3000


def test_a_new_topic_does_not_look_at_the_others():
    watched = ("check_collision", "_add_entries", "_settings_changed")

    async def lines_for(client, topic):
        lines, other_tracer = Counter(), sys.gettrace()

        def trace(frame, event, argument):
            if frame.f_code.co_name in watched:
                lines[frame.f_code.co_name] += 1
                return trace

        sys.settrace(trace)
        try:
            await client.create(topic, retention_ms="1000")
            await asyncio.sleep(0.1)
        finally:
            sys.settrace(other_tracer)
        return lines

    async def story(nodes):
        client = await nodes.connect()
        await asyncio.sleep(0.1)
        return [await lines_for(client, f"app.t{number}") for number in range(4)]

    first, *_, last = in_world(story)
    assert first == last and set(first) == set(watched)


def test_a_deleted_topic_collides_with_no_name_but_a_similar_one_still_does():
    async def story(nodes):
        client = await nodes.connect()
        await client.create("a.b")
        await client.create("A.b")
        await client.ask(DeleteTopicsRequest(timeout_ms=10_000, topic_names=["a.b"]), 5)
        await client.create("a_b")
        with pytest.raises(AssertionError, match="collides"):
            await client.create("A_b")

    in_world(story)
