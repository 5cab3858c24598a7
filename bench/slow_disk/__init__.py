"""`mini bench slow-disk`: the durable writes of three stores beside the originals, while each fsync is delayed."""
