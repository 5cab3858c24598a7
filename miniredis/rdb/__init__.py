"""The RDB format, in which snapshots, full resyncs and DUMP hold the data.  It knows no file and no rule of persistence.

snapshots.py     begin here: the whole keyspace into bytes, and back
dump.py          one value, for DUMP and RESTORE
format.py        draws the file; crc64.py is its checksum
writer.py        keys into bytes, with strings.py
reader.py        bytes into keys, with source.py and values.py
streams.py       a stream, in both directions
listpack.py      the packed forms of small values; also intset.py, quicklist.py, and the old ziplist.py and zipmap.py
corruption.py    the error for a damaged one
lzf.py           the compression of long strings
fast/            the fast paths, which you may skip
"""
