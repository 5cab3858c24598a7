"""`mini rabbit ...`: start a server, and the tools that ask one."""

import sys

import click

from cli.addresses import mention_stopped_nodes
from cli.words import PASS_ALL, Word, Words, import_server

EPILOG = """
\b
Try it:
  mini rabbit start
      # a server on port 5672, data in ./data/rabbit
  mini rabbit start --dir ""
      # the same, in memory only
  mini rabbit start rabbitmq.conf
      # as your own file says
  mini rabbit publish --declare --key jobs 'hello'
  mini rabbit consume jobs --count 1
  mini rabbit status
      # what waits where
"""

WORDS = {
    "start": Word("cli.rabbit", "start", "a server in the foreground"),
    "status": Word("cli.rabbit.objects", "status", "queues, bindings and totals on one screen"),
    "publish": Word("cli.rabbit.messages", "publish", "send messages from the command line or the input"),
    "consume": Word("cli.rabbit.messages", "consume", "print the messages of a queue as they come"),
    "get": Word("cli.rabbit.messages", "get", "take or look at the first messages of a queue"),
    "reject": Word("cli.rabbit.messages", "reject", "reject the first message of a queue"),
    "purge": Word("cli.rabbit.messages", "purge", "remove all messages that wait in a queue"),
    "declare-exchange": Word("cli.rabbit.routing", "declare_exchange", "create a direct, fanout or topic exchange"),
    "declare-queue": Word("cli.rabbit.routing", "declare_queue", "create a queue, and say where its dead letters go"),
    "delete-queue": Word("cli.rabbit.routing", "delete_queue", "delete a queue with its messages"),
    "bind": Word("cli.rabbit.routing", "bind", "let a queue get messages from an exchange"),
    "queues": Word("cli.rabbit.objects", "queues", "list queues and what waits in them"),
    "exchanges": Word("cli.rabbit.objects", "exchanges", "list exchanges"),
    "bindings": Word("cli.rabbit.objects", "bindings", "list which exchange hands what to whom"),
    "export": Word("cli.rabbit.objects", "export_definitions", "write users, queues, policies ... to a file"),
    "import": Word("cli.rabbit.objects", "import_definitions", "declare what such a file holds"),
    "rescue": Word("cli.rabbit.rescue", "rescue_command", "turn a member's folder into a single node's"),
}


@click.command(cls=Words, words=WORDS, epilog=EPILOG, context_settings={"help_option_names": ["-h", "--help"]})
def rabbit() -> None:
    """minirabbit, a RabbitMQ 3.13 to 4.4 on one node or several."""


@click.command(
    context_settings=PASS_ALL, add_help_option=False, options_metavar="[rabbitmq.conf] [--setting value ...]"
)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="")
def start(argv: tuple[str, ...]) -> None:
    """Start a server in the foreground.

    The names in rabbitmq.conf have dots and variable parts, so minirabbit reads the arguments itself, including
    `--help`.
    """
    mention_stopped_nodes("rabbit", argv)
    server = import_server("minirabbit")  # only now: `mini --help` need not wait for it
    sys.exit(server.main(list(argv)))
