"""The fast paths of snapshots and DUMP payloads.  You may skip this folder: `fast-paths no` writes and reads the same bytes.

    lzf.py        compression by liblzf, if that library is installed
    listpack.py   writes the usual entries of a listpack, without a call for each
    runs.py       many small keys of a file in one step
    streams.py    a stream's block whose entries have the same fields, column by column

No fast path reports corruption.  If it meets anything unusual, it leaves the same bytes to the plain path, which raises
the error.  docs/benchmarks/redis.md says what these paths gain.
"""
