"""Dotted version vectors, against a twin that keeps whole causal histories."""

from random import Random

import pytest

from kvstore.encoding import decode, encode, may_have_siblings, merge_encoded, overwrite, without_deleted_values
from kvstore.errors import BadRequest
from kvstore.pruning import ACTORS_MAX
from kvstore.versions import NOTHING, join, merge, write
from kvstore.wire.context import decode_context, encode_context


def put(held, context, actor, value, stamp=0):
    return write(held, context, actor, stamp, (), value)


def overwritten(held, *arguments):
    return decode(overwrite(encode(held), *arguments))


def values(versions):
    return sorted(sibling.value for sibling in versions.siblings if sibling.value is not None)


@pytest.mark.parametrize("seed", range(40))
def test_the_siblings_are_exactly_the_known_writes_that_no_known_write_has_seen(seed):
    random, seen_by = Random(seed), {}
    copies, known, reads = [NOTHING] * 3, [frozenset()] * 3, [({}, frozenset())]
    for number in range(120):
        one, other = random.sample(range(3), 2)
        if random.random() < 0.5:
            value, (context, seen) = b"%d" % number, random.choice([reads[0], *reads[-6:]])
            how = random.choice((write, write, overwritten))
            seen_by[value] = seen | known[one] if how is overwritten else seen
            copies[one], known[one] = how(copies[one], context, one, 0, (), value), known[one] | seen | {value}
        else:
            copies[one], known[one] = merge(copies[one], copies[other]), known[one] | known[other]
        reads.append((copies[one].context(), known[one]))
        assert values(copies[one]) == sorted(known[one].difference(*(seen_by[each] for each in known[one])))
        a, b, c = copies
        assert encode(merge(a, merge(b, c))) == encode(merge(merge(c, a), b))
        assert decode(encode(a)) == merge(a, a) == a


@pytest.mark.heavy
@pytest.mark.parametrize("actors", [1, 3, 2 * ACTORS_MAX])
def test_an_overwrite_has_the_bytes_of_a_write_that_has_seen_the_whole_copy(actors):
    random, copies = Random(actors), [NOTHING, NOTHING]
    for stamp in range(1500):
        random.shuffle(copies)
        held, context = copies[0], random.choice(({}, {}, copies[1].context()))
        sibling = random.randrange(actors), stamp, (("a", "b"),), random.choice((b"value", b"", None))
        expected = write(held, join(held.context(), context), *sibling)
        assert overwrite(encode(held), context, *sibling) == encode(expected)
        copies[0] = expected if random.random() < 0.1 else write(held, {}, *sibling)


def test_two_clients_that_take_turns_through_one_node_keep_two_siblings():
    held, contexts = NOTHING, [{}, {}]
    for turn in range(100):
        held = put(held, contexts[turn % 2], 1, b"%d" % turn)
        contexts[turn % 2] = held.context()
    assert values(held) == [b"98", b"99"]


def test_a_write_survives_a_concurrent_delete():
    first = put(NOTHING, {}, 1, b"old")
    assert values(merge(put(first, first.context(), 1, None), put(first, first.context(), 2, b"new"))) == [b"new"]


@pytest.mark.parametrize("last_write_wins", [False, True])
def test_a_full_vector_is_pruned_but_not_of_the_entry_that_was_just_needed(last_write_wins):
    held = NOTHING
    for actor in range(100, 300):
        held = put(held, held.context(), actor, b"often")
        assert len(held.vector) <= ACTORS_MAX
    of_a_fallback = put(NOTHING, {}, 1, b"blind")
    both = merge(held, of_a_fallback)
    read = both.last_write() if last_write_wins else both
    resolved = put(both, read.context(), 2, b"resolved")
    assert values(both) == [b"blind", b"often"]
    assert (len(resolved.vector), values(merge(resolved, of_a_fallback))) == (ACTORS_MAX, [b"resolved"])


def test_a_vector_keeps_the_entries_of_all_its_siblings_until_an_overwrite_replaces_them():
    held = NOTHING
    for actor in range(ACTORS_MAX + 5):
        held = put(held, {}, actor, b"concurrent")
    assert len(held.vector) == ACTORS_MAX + 5
    assert len(overwritten(held, {}, 0, 0, (), b"new").vector) == ACTORS_MAX


def test_a_read_marks_the_siblings_as_used_in_its_context_and_leaves_the_copy_unchanged():
    both = put(put(NOTHING, {}, 1, b"a"), {}, 2, b"b")
    assert both.context() == {1: (1, 2), 2: (2, 2)}
    assert both.vector == {1: (1, 1), 2: (2, 2)}


def test_a_new_counter_is_higher_than_one_whose_entry_was_pruned():
    pruned = {1: (1, 9)}  # the entry with the counter 9 is gone, but the actor 1 was used at that time
    assert put(NOTHING, pruned, 2, b"new").vector == {1: (1, 9), 2: (10, 10)}


def test_the_wall_clock_decides_only_among_concurrent_writes():
    ahead = put(NOTHING, {}, 1, b"ahead", stamp=900)
    assert values(put(ahead, {}, 2, b"later", stamp=5).last_write()) == [b"ahead"]
    assert values(put(ahead, ahead.context(), 2, b"later", stamp=5).last_write()) == [b"later"]


def test_a_context_is_valid_only_unchanged_for_its_key_and_its_cluster():
    context = encode_context({7: (3, 3)}, b"key", b"cluster")
    assert decode_context(context, b"key", b"cluster") == {7: (3, 3)}
    changed = [context[:place] + b"/" + context[place + 1 :] for place in range(len(context) - 3)]
    wrong = [(text, b"key", b"cluster") for text in (*changed, "é", "!", "AAAA") if text != context]
    for arguments in (*wrong, (context, b"other", b"cluster"), (context, b"key", b"other")):
        with pytest.raises(BadRequest):
            decode_context(*arguments)


def test_encoded_copies_merge_like_decoded_ones_and_a_missing_copy_adds_nothing():
    one = encode(put(NOTHING, {}, 1, b"a"))
    other = encode(put(NOTHING, {}, 2, b"b"))
    assert values(decode(merge_encoded(one, other))) == [b"a", b"b"]
    assert encode(NOTHING) == b""
    assert merge_encoded(one, b"") == merge_encoded(b"", one) == one
    assert merge_encoded(one, one) is one  # equal copies are not decoded and encoded again


def test_the_start_of_a_copy_rules_out_siblings_only_if_it_shows_a_single_value():
    single = put(NOTHING, {}, 1, b"a")
    starts = [encode(single)[:-1], encode(single)[:3], encode(put(single, {}, 2, b"b"))]
    assert [may_have_siblings(start) for start in starts] == [False, True, True]


@pytest.mark.parametrize(("deleted_at", "left"), [(1, [b"a"]), (3, [])])
def test_if_the_last_write_wins_only_a_later_delete_removes_a_concurrent_value(deleted_at, left):
    both = put(put(NOTHING, {}, 1, b"a", stamp=2), {}, 2, None, stamp=deleted_at)
    assert values(decode(without_deleted_values(encode(both)))) == left
    assert without_deleted_values(b"") == b""
