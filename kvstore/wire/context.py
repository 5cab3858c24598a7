"""The context, which is a vector clock as clients see it: X-Riak-Vclock, and the first element of the reply to KV.GET.

    base64( signature, 8 bytes | msgpack of the vector )

A vector with invented counters would cover writes that are not made yet, and replicas would discard those silently.  So a
context is signed, and is valid only for its key and its cluster.
"""

from base64 import b64decode, b64encode
from hashlib import blake2b
from hmac import compare_digest

import msgpack

from ..errors import BadRequest
from ..versions import Vector

SIGNATURE_BYTES = 8


def encode_context(vector: Vector, key: bytes, cluster: bytes) -> bytes:
    """Return the context to give to a client.  An empty vector is no bytes."""
    packed = msgpack.packb(vector)
    return b64encode(_signature(packed, key, cluster) + packed) if vector else b""


def decode_context(context: bytes | str, key: bytes, cluster: bytes) -> Vector:
    """Return the vector in a context that a client has sent back.  Raises BadRequest."""
    if not context:
        return {}
    try:
        signed = b64decode(context, validate=True)
    except ValueError:
        raise BadRequest("the context is not base64") from None
    signature = signed[:SIGNATURE_BYTES]
    packed = signed[SIGNATURE_BYTES:]
    if not compare_digest(signature, _signature(packed, key, cluster)):
        raise BadRequest("the context does not come from a read of this key in this cluster")
    vector: Vector = msgpack.unpackb(packed, use_list=False, strict_map_key=False)
    return vector


def _signature(packed: bytes, key: bytes, cluster: bytes) -> bytes:
    """Return a keyed hash of the key and its packed vector.  The secret is the cluster's random id."""
    message = len(key).to_bytes(4) + key + packed  # the length fixes where the key ends
    return blake2b(message, key=cluster, digest_size=SIGNATURE_BYTES).digest()
