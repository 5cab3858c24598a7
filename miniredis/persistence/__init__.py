"""Persistence: snapshots, and the append-only file (AOF), or log.  The format of a snapshot is in ../rdb/.

The way in
    files.py              begin here: the start, each turn, the regular work and the shutdown
    contract.py           what commands and replication may call

Writing the log
    aof.py                queued, written and durable; with aof_encoding.py and aof_appender.py
    aof_repair.py         the states of a log whose disk fails
    log_owner.py          opens the log, rewrites it, and switches it on and off
    aof_folder.py         exchanges its files in a safe order; aof_manifest.py lists them

Writing a snapshot
    saving.py             SAVE and BGSAVE; with temporary_files.py
    child.py              the one child process, which saves and rewrites share
    snapshotter.py        how that child gets its copy of the data; also fork_snapshotter.py

The start
    pairing.py            which is loaded, the snapshot or the log
    starting.py           choose, load, and clean up after a crash
    restore.py            reads the files; with aof_reader.py and slices.py

Rules of plain values
    schedule.py           when a snapshot or a rewrite is due
    misconf.py            when a failed disk makes the server refuse writes
    shutdown_rule.py      what a shutdown does with the log
    durability.py         what a crash would lose, in words

Rare cases, which you may skip
    moving.py             CONFIG SET dir; superseded.py marks the log that stays behind
    log_names.py          several servers in one folder
    replaced.py           a replica saves its keys before a full resync
"""
