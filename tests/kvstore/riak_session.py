"""A program of a user of Riak's own Python client.  test_clients.py runs it with the HTTP ports of a cluster."""

import sys

from tests.kvstore import riak_shim  # noqa: F401

# isort: split
import riak

riak.disable_list_exceptions = True
client = riak.RiakClient(
    protocol="http", nodes=[{"host": "127.0.0.1", "http_port": int(port)} for port in sys.argv[1:]]
)
assert client.ping()

books = client.bucket("books of 2007")
book = books.new("a b+c/}", {"title": "Dynamo"})
book.usermeta, book.links = {"shelf": "3"}, [("authors", f"author-{number}", "by") for number in range(300)]
book.store(w=3, pw=2)
read = books.get("a b+c/}", r="all")
assert (read.data, read.usermeta, len(read.links)) == ({"title": "Dynamo"}, {"shelf": "3"}, 300)
unnamed = books.new(encoded_data=b"\0\xff", content_type="application/octet-stream").store()
assert (
    sorted(books.get_keys())
    == sorted(key for page in books.stream_keys() for key in page)
    == sorted([book.key, unnamed.key])
)
assert books in client.get_buckets()
assert len({each["node"] for each in books.get_preflist(book.key)}) == 3
read.delete()
assert not books.get(book.key).exists

client.bucket_type("shop").set_properties({"n_val": 3})
carts = client.bucket_type("shop").bucket("carts")
assert (books.allow_mult, carts.allow_mult) == (False, True)
carts.new("cart", ["milk"]).store()
carts.new("cart", ["tea"]).store()
cart = carts.get("cart")
cart.siblings[0].data = sorted(item for sibling in cart.siblings for item in sibling.data)
cart.siblings = cart.siblings[:1]
cart.store()
print(carts.get("cart").data)
