"""A balancer for gRPC, a channel to it, and the handlers of its scripted backends."""

from chaos.lb.grpc_peers import Channel, Server
from tests.lb.http2.client import ON


async def start(rig, *handlers, listener="", pool="", streams_max=100, **options):
    """Return a channel to a new balancer, and a backend for each handler."""
    servers = [Server(handler, streams_max) for handler in handlers]
    for server in servers:

        async def script(peer, server=server):
            server.accept(peer.reader, peer.writer)
            await server.channels[-1].reading

        await rig.origin(script=script)
    await rig.start(ON + listener, ON + pool, **options)
    return await new_channel(rig), *servers


async def new_channel(rig):
    peer = await rig.connect()
    return Channel(peer.reader, peer.writer)


async def silent(call):
    pass


def responds(head, body=None, trailers=None):
    async def handler(call):
        call.channel.codec.config.validate_outbound_headers = False
        call.send_fields(head, last=body is None)
        if body is not None:
            await call.send(body, last=trailers is None)
        if trailers is not None:
            call.send_fields(trailers, last=True)

    return handler
