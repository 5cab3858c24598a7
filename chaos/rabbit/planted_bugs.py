"""The bugs that `mini simulate rabbit --bug NAME` plants in minirabbit.  chaos/planted.py explains the columns."""

from dataclasses import replace
from typing import Any

from chaos.planted import Bug, Change
from chaos.rabbit.clients import Workload
from chaos.rabbit.queues import TOPICS
from chaos.rabbit.scenes import a_worker_dies, the_broker_crashes
from chaos.rabbit.simulated import draw_shape, run_shape
from minirabbit.broker import Broker
from minirabbit.connections.confirms import Confirms
from minirabbit.connections.session import Session
from minirabbit.handlers import written
from minirabbit.handlers.publish import confirm
from minirabbit.queues.consumers import end_subscriptions
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.letter_encoding import encode_letter
from minirabbit.queues.queue import Queue
from minirabbit.queues.ready_messages import PagedOutNumbers, ReadyMessages
from minirabbit.routing.matchers import FanoutMatcher
from minirabbit.routing.topic_tree import TopicMatcher
from minirabbit.store.housekeeping import Housekeeping
from minirabbit.store.log_end import LogEnd
from minirabbit.store.message_log import MessageLog
from minirabbit.store.recovery import Recovery
from minirabbit.store.segment import Segment
from minirabbit.virtual_host import VirtualHost
from simulation.world import Scenario, World


def under(*faults: str, segment_bytes: int = 16_000_000, **fields: Any) -> Scenario[object]:
    """Return the scenario with these faults, and with these `fields` in its plan.  Without faults, the seed draws them."""

    async def judge(world: World) -> object:
        shape = draw_shape(world)
        plan = replace(shape.plan, faults=faults or shape.plan.faults, **fields)
        return await run_shape(
            world, replace(shape, setup=replace(shape.setup, segment_bytes=segment_bytes), plan=plan)
        )

    return judge


MIXED = Workload(think_s=0.05, at_once=5, persistent=0.5, transactions=0.0)
HASTY = Workload(think_s=0.05, at_once=20, transactions=0.0, rejects=0.4)
BUSY_OWNERS = under("power_failure", workload=MIXED, rounds=15, publishers=0, owners=4, load_s=(0.1, 0.5))

# fmt: off
BUGS = [
    # Routing
    Bug("fanout-to-one-queue", "A fanout exchange gives a message only to the first of its queues.",
        Change(FanoutMatcher.match, "return self._destinations", "return list(self._destinations)[:1]"),
        verdict="is lost", needs=under("stop", routes=("news",), rounds=1), seed=1),
    Bug("star-matches-many-words", "In a topic pattern, `*` matches any number of words, as `#` does.",
        Change(TopicMatcher.add, "words_of(binding.key)", 'words_of(binding.key.replace("*", "#"))'),
        verdict="no route leads there", needs=under("stop", routes=tuple(TOPICS), rounds=1), seed=1),

    # Confirms
    Bug("confirm-before-fsync", "A persistent message is confirmed before it is durable.",
        Change(LogEnd.mark, "appender = self._appender", "self.durable_batch = batch\nreturn self._on_durable(batch)"),
        verdict="is lost", needs=under("power_failure"), seed=4),
    Bug("confirm-at-once", "Every publish is confirmed at once, even if its message waits for the disk.",
        Change(confirm, "not waits_for_fsync(message)", "True"),
        verdict="never done", needs=the_broker_crashes, seed=1),
    Bug("multiple-confirms-too-much", "A confirm with `multiple` also covers messages that still wait for their fsync.",
        Change(Confirms.take, "safe.sort()",
               "self._waiting.clear()\nreturn [*confirms, Answer(True, max(safe), True)]"),
        verdict="is lost", seed=4,
        needs=under("power_failure", workload=MIXED, rounds=15, publishers=3, load_s=(0.1, 0.5), double_kill_chance=0.0)),

    # What was answered is durable
    Bug("declared-before-fsync", "A durable declaration is answered before its fsync.",
        Change(written._sync_records, "channel.session.wait_for_disk(batch)", "pass"),
        verdict="is not there|is there again|is lost|is back", needs=BUSY_OWNERS, seed=3),
    Bug("purged-before-fsync", "A purge is answered before its fsync.",
        Change(written.check_written, "channel.session.wait_for_disk(", "("),
        verdict="had been taken out", needs=BUSY_OWNERS, seed=3),

    # What was settled does not come back
    Bug("acks-forgotten", "Recovery ignores the acknowledgements in the log.",
        Change(Recovery._settled_in, "return found", "return set()"),
        verdict="it had been settled there", needs=under("kill"), seed=4),
    Bug("ack-deleted-before-message", "A segment with acknowledgements is deleted while their messages are on the disk.",
        Change(Housekeeping._unneeded, " and not segment.about", ""),
        verdict="it had been settled there", seed=2,
        needs=under("kill", segment_bytes=2000, routes=("ranks", "trials"), rounds=8)),
    Bug("purge-not-written", "A purge is not written to the log.",
        Change(MessageLog.settle_many, "gathered = self._gathered", "return"),
        verdict="had been taken out", needs=under("kill"), seed=1),
    Bug("deletion-not-written", "The deletion of a queue is not written to the disk.",
        Change(Broker.forget, "self.definitions.drop(kind, key)", "pass"),
        verdict="was deleted, and is there again", needs=under("kill"), seed=1),

    # What was confirmed is kept
    Bug("unacked-forgotten", "The unacknowledged deliveries of a closed channel are not requeued.",
        Change(end_subscriptions, "queue.requeue(returned, channel_closed=True)", "pass"),
        verdict="never done", needs=a_worker_dies, seed=1),
    Bug("shared-body-freed", "A message in several queues is deleted when the first of them has settled it.",
        Change(Segment.settle, "self.drop(queue)", "self.drop(queue)\nself.alive = 0"),
        verdict="is lost", needs=under(segment_bytes=2000, routes=("news",), rounds=6), seed=27),
    Bug("dead-letter-written-late", "A dead letter is written one turn after its message was removed from the queue.",
        Change(Broker.end_turn, "self.publish_dead_letters()", "self.store.flush()\nreturn self.publish_dead_letters()"),
        verdict="nor, as a dead letter", needs=under("kill", routes=("delay",), rounds=6), seed=4),
    Bug("paged-out-letter-lost", "A rejected delivery that is paged out becomes no dead letter.",
        Change(Queue._drop_paged_out, "self._dead_letter(message, reason)", "pass"),
        verdict="nor, as a dead letter", needs=under("stop", routes=("trials",)), seed=1),
    Bug("dead-letter-keeps-ttl", "A dead letter keeps its time to live, so it expires in the dead-letter queue too.",
        Change(encode_letter, "expiration=None, ", ""),
        verdict="nor, as a dead letter", needs=under("stop", routes=("fresh",), rounds=1), seed=1),
    Bug("dead-letter-dropped", "With at-least-once, a dead letter is dropped if its target queue is full.",
        Change(VirtualHost.forward_letter, "return obstacle", 'return ""'),
        verdict="nor, as a dead letter", needs=under(routes=("claims",), workload=HASTY), seed=5),
    Bug("held-dead-letters-forgotten", "Recovery forgets the dead letters that wait for room in their target queue.",
        Change(HeldLetters.recover, "super().recover(recovered)", "if False: super().recover(recovered)"),
        verdict="nor, as a dead letter", needs=under("kill", routes=("claims",), workload=HASTY), seed=1),
    Bug("bindings-forgotten", "Recovery does not restore durable bindings.",
        Change(VirtualHost.restore_binding, "self.routing.bind(", "if False: self.routing.bind("),
        verdict="came back as unroutable", needs=under("kill", routes=("news",)), seed=1),

    # Order, and the flag `redelivered`
    Bug("requeued-at-tail", "A requeued message goes to the tail of the queue instead of its old position.",
        Change(ReadyMessages.put_back, "heappush(self.returned, entry)", "self.resident.append(entry)"),
        verdict="came before it", needs=under(routes=("news",)), seed=1),
    Bug("paged-out-at-tail", "A message that is paged out goes to the tail of the queue.",
        Change(PagedOutNumbers.prepend, "if self._start:", "return self.append(number)\nif self._start:"),
        verdict="came before it", needs=under(routes=("news",), workload=HASTY), seed=1),
    Bug("priorities-forgotten", "Recovery gives all messages the lowest priority.",
        Change(Queue.recover, "recover(numbers, priority)", "recover(numbers, 0)"),
        verdict="has priority", needs=under("kill", routes=("ranks",)), seed=1),
    Bug("redelivered-not-set", "The second delivery of a message does not say `redelivered`.",
        Change(Queue.requeue, "entry.redelivered = True", "pass"),
        verdict="does not say `redelivered`", needs=under(), seed=1),
    Bug("recovered-looks-new", "After a crash, a message that may have been delivered does not say `redelivered`.",
        Change(Recovery._load_segment, "contents.doubtful_below if contents.clean else contents.end", "0"),
        verdict="does not say `redelivered`", needs=under("kill"), seed=1),

    # Operators and alarms
    Bug("alarm-blocks-consumers", "An alarm holds back all methods of a client, and not only its publishes.",
        Change(Session._hold_publishes, "if header is not None", "if items[index][0]"),
        verdict="no progress during", needs=under("memory_alarm"), seed=1),
    Bug("removed-policy-stays", "A queue keeps the rules of a policy that was removed.",
        Change(Broker.delete_policy, "self._policies_changed(vhost)", "pass"),
        verdict="its oldest is|has lost", needs=under("stop", load_s=(2.0, 3.0)), seed=1),
    Bug("unbinding-not-written", "The deletion of a binding is not written to the disk.",
        Change(VirtualHost._unbind, "self._forget(", "("),
        verdict="was deleted, and is back", needs=under("kill"), seed=4),

    # Time and limits
    Bug("expired-delivered", "A message is delivered after its time to live.",
        Change(Queue.drop_expired, "if not expires_at_ms:", "if True:"),
        verdict="its time to live had ended", needs=under(routes=("fresh",)), seed=1),
    Bug("ttl-extended", "A message that is read back from the disk gets five more seconds to live.",
        Change(Queue.read_back, "expires_at_ms, priority)", "expires_at_ms and expires_at_ms + 5000, priority)"),
        verdict="its time to live had ended", needs=under("kill", routes=("fresh",)), seed=1),
    Bug("delivery-count-forgotten", "A quorum queue does not write down how often a message was returned.",
        Change(MessageLog.note_delivery, "self._gathered.returned", "if False: self._gathered.returned"),
        verdict="x-delivery-count is", needs=under("kill", routes=("trials",)), seed=2),
]
# fmt: on
