"""`mini kafka ...`: the commands that start brokers, and the tools that talk to them.

The tools follow Kafka's shell scripts: `kafka-topics.sh --create --topic t` is `mini kafka topics create t`.
"""

import sys

import click

from cli.addresses import mention_stopped_nodes
from cli.kafka.script_arguments import ScriptWords
from cli.words import PASS_ALL, Word, import_server

EPILOG = """
\b
Try it:
  mini kafka start
      # one broker on port 9092, data in ./data/kafka
  mini kafka cluster --brokers 3
      # three of them, on 9092, 9094, 9096
  mini kafka topics create greetings --partitions 3
  echo 'hello' | mini kafka produce greetings
  mini kafka consume greetings --from-beginning --group readers
  mini kafka status
      # who leads what, and who is in sync
  mini kafka groups describe readers
      # how far they have got
"""

WORDS = {
    "start": Word("cli.kafka", "start", "a node in the foreground: broker, controller, or both"),
    "cluster": Word("cli.kafka.cluster", "cluster", "several nodes on this machine; Ctrl-C stops them"),
    "status": Word("cli.kafka.status", "status", "brokers, leaders, in-sync sets and lag on one screen"),
    "topics": Word("cli.kafka.topics", "topics", "list, create, describe, alter, delete topics"),
    "produce": Word("cli.kafka.produce", "produce", "lines from the terminal become records"),
    "consume": Word("cli.kafka.consume", "consume", "records become lines on the terminal"),
    "groups": Word("cli.kafka.groups", "groups", "consumer groups: their lag, members and offsets"),
    "configs": Word("cli.kafka.configs", "configs", "settings of topics, brokers and groups"),
    "rebalance": Word("cli.kafka.rebalance", "rebalance", "even out the partitions, or empty a broker"),
    "elect": Word("cli.kafka.elect", "elect", "preferred leaders, or any leader for a partition without one"),
    "features": Word("cli.kafka.features", "features", "show the features of a cluster, or finalize them"),
    "dump-log": Word("cli.kafka.files", "dump_log", "read segments, indexes and checkpoints from the disk"),
    "show": Word("cli.kafka.files", "show", "the code generated for a message of the protocol"),
}


@click.command(cls=ScriptWords, words=WORDS, epilog=EPILOG, context_settings={"help_option_names": ["-h", "--help"]})
def kafka() -> None:
    """minikafka, an Apache Kafka 4.1: brokers, controllers, and tools."""


@click.command(
    context_settings=PASS_ALL, add_help_option=False, options_metavar="[server.properties] [--override key=value ...]"
)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="")
def start(argv: tuple[str, ...]) -> None:
    """Start a node in the foreground: broker, controller, or both.

    The arguments follow kafka-server-start, so minikafka reads them itself, including `--help`.
    """
    mention_stopped_nodes("kafka", argv)
    node = import_server("minikafka")
    sys.exit(node.main(list(argv)))
