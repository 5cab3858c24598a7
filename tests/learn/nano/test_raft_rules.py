"""The safety rules of nano_raft.py's shell.  Those of its step function are in tests/learn/builds/raft/."""

from tests.learn.nano.rules import fails_without

REQUEST = {"type": "request_vote", "from": 2, "to": 1, "term": 1, "last_log_index": 0, "last_log_term": 0}


@fails_without("raft", fsync=("os.fsync(file)", "pass"), save=('self.journal.save(output["save"])', "pass"))
async def test_a_vote_is_durable_before_it_is_sent(nano, folder):
    node = nano.Node(1, folder, [1, 2, 3])
    last_fsyncs = []
    nano.send = lambda link, message: last_fsyncs.append(nano.synced[-1])
    node.handle(REQUEST)
    assert last_fsyncs == [node.journal.path.stat().st_size]


@fails_without("raft", rewrite=("(line))\n        self.rewrite()", "(line))"))
async def test_a_start_removes_a_torn_line(nano, folder):
    (folder / "journal").write_text('{"term": 1}\n{"term": 2, "vot')
    nano.StateJournal(folder / "journal").save({"term": 3})
    assert (folder / "journal").read_text() == '{"term": 1}\n{"term": 3}\n'
