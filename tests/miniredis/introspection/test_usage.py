"""Usage lines as trees."""

import pytest

from miniredis.commands.command_docs import all_commands, subcommands
from miniredis.introspection.usage import Argument, arguments_of
from tests.miniredis.engine_fixtures import Redis


def shape(arguments):
    """The tree as text: name:kind, with token=, ? optional, * repeated, and parts in brackets."""
    return " ".join(
        f"{one.token + '=' if one.token and one.kind != 'pure-token' else ''}{one.name}:{one.kind}"
        + ("?" if one.optional else "")
        + ("*" if one.multiple else "")
        + (f"({shape(one.parts)})" if one.parts else "")
        for one in arguments
    )


@pytest.mark.parametrize(
    ("usage", "tree"),
    [
        ("GET key", "key:key"),
        ("DEL key [key ...]", "key:key*"),
        ("MSET key value [key value ...]", "key_value:block*(key:key value:string)"),
        ("SET key value [NX | XX]", "key:key value:string nx_xx:oneof?(nx:pure-token xx:pure-token)"),
        ("GETEX key [EX seconds | PERSIST]", "key:key seconds_persist:oneof?(EX=seconds:integer persist:pure-token)"),
        ("ZRANGE key start stop [LIMIT offset count]",
         "key:key start:integer stop:integer LIMIT=offset_count:block?(offset:integer count:integer)"),
        ("ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]]",
         "numkeys:integer key:key* WEIGHTS=weight:integer?*"),
        ("LIST [TYPE <A | B>]", "TYPE=a_b:oneof?(a:pure-token b:pure-token)"),
        ("NEW key ... timeout", "key:key* timeout:integer"),
        ("PING", ""),
    ],
)  # fmt: skip
def test_a_line_becomes_its_tree(usage, tree):
    assert shape(arguments_of(usage, 1)) == tree


def test_a_description_numbers_the_keys():
    numbers = [0]
    both = [argument.description(numbers) for argument in arguments_of("RENAME key newkey", 1)]
    assert both == [
        {"name": "key", "type": "key", "display_text": "key", "key_spec_index": 0},
        {"name": "newkey", "type": "key", "display_text": "newkey", "key_spec_index": 1},
    ]


def test_tokens_are_not_filled_in():
    assert arguments_of("CLIENT REPLY <ON | OFF>", 2) == [
        Argument("on_off", "oneof", parts=[Argument("on", "pure-token", "ON"), Argument("off", "pure-token", "OFF")])
    ]


def hint(argument):
    """Write an argument as a usage line does.  A repeated choice gets the short form, with the dots inside its brackets."""
    token = [argument.token] if argument.token else []
    is_choice = argument.kind == "oneof"
    if is_choice:
        choices = " | ".join(map(hint, argument.parts)) + (" ..." if argument.multiple else "")
        words = [choices if argument.optional and not token else f"<{choices}>"]
    elif argument.kind == "block":
        words = [hint(part) for part in argument.parts]
    else:
        words = [] if argument.kind == "pure-token" else [argument.name]

    text = " ".join(token + words)
    if argument.multiple and not is_choice:
        again = text if argument.multiple_token else " ".join(words)
        text += f" [{again} ...]"
    return f"[{text}]" if argument.optional else text


SPELLED_OTHERWISE = {
    "destkey [sourcekey ...]": "destkey [sourcekey [sourcekey ...]]",
    "[option value ...]": "[option value [option value ...]]",
    "<GROUP group consumer>": "GROUP group consumer",
}
"""Parts of usage lines, and how `hint` writes the same."""


def test_the_tree_of_every_command_says_what_its_usage_line_says():
    lines = {}
    hints = {}
    for row in (row for parent in all_commands() for row in (parent, *subcommands(parent)) if row.handler):
        name = row.name.upper().split("|")
        hints[row.name] = " ".join([*name, *map(hint, arguments_of(row.usage, len(name)))])
        lines[row.name] = row.usage
        for ours, other in SPELLED_OTHERWISE.items():
            lines[row.name] = lines[row.name].replace(ours, other)
    assert hints == lines


def test_a_choice_of_words_before_the_keys_counts_as_one_word():
    assert Redis().ask("COMMAND GETKEYS BITOP AND result a b") == ["result", "a", "b"]
