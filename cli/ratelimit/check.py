"""`mini ratelimit check`: check a rules file, or show the decision for a request.

mini ratelimit check rules.toml                                lists the rules, or their mistakes
mini ratelimit check rules.toml --ip 203.0.113.9 --times 30    decides in this process, with empty counters
mini ratelimit check --ip 203.0.113.9                          asks the running service, which counts the request
"""

import json
import sys
from pathlib import Path
from typing import Any

import click

from cli.ratelimit.service import call_service, url_option
from cli.reporting import say_missing
from tooling.terminal import table


@click.command()
@click.argument("rules", required=False, type=click.Path(exists=True, dir_okay=False, path_type=Path))
@url_option
@click.option("--ip", help="The client's address.")
@click.option("--user", help="The authenticated user.")
@click.option("--path", help="The path of the request.")
@click.option("--method", help="GET, POST, ...  Some rules count only some methods.")
@click.option("--header", "headers", multiple=True, metavar="NAME:VALUE", help="May be repeated.")
@click.option("--cost", type=click.IntRange(min=1), help="The cost of the request, in hits.")
@click.option("--times", type=click.IntRange(1, 10_000), default=1, help="How often the request is sent.")
@click.option("--json", "as_json", is_flag=True, help="Print each answer, or each rule, as a line of JSON.")
def check(
    rules: Path | None,
    url: str,
    ip: str | None,
    user: str | None,
    path: str | None,
    method: str | None,
    headers: tuple[str, ...],
    cost: int | None,
    times: int,
    as_json: bool,
) -> None:
    """Ask a service, or the file RULES, about a request.

    The exit code is 1 if the last request was denied, and also if no limiter answers.  A denial is a line on the
    standard output that begins with 429 or 503.  A missing answer is an error on the standard error.
    """
    described = {"ip": ip, "user": user, "path": path, "method": method, "cost": cost, "headers": parsed(headers)}
    question = {name: value for name, value in described.items() if value}

    # The service decides, or this process does.  A file without a question is only listed.
    if rules is None:
        answers = (call_service(url, "/check", question) for _ in range(times))
    elif question:
        answers = decided_here(rules, question, times)
    else:
        from ratelimit.service.answers import described_rule

        if as_json:
            lines = [json.dumps(described_rule(rule)) for rule in read(rules).rules]
        else:
            lines = rows_of(rules)
        click.echo("\n".join(lines))
        return

    # Print each answer.  The last one decides the exit code.
    status = 200
    is_outage_told = False
    for status, answer in answers:
        click.echo(json.dumps({**answer, "status": status}) if as_json else line(status, answer))
        if answer.get("without_store") and not is_outage_told:
            say_missing("the count", "the limiter's store does not answer; on_failure has decided")
            is_outage_told = True
        if status in (400, 404):
            sys.exit(2)
    sys.exit(0 if status == 200 else 1)


def parsed(headers: tuple[str, ...]) -> dict[str, str]:
    """Return NAME:VALUE words as a dict.  Raises click.BadParameter."""
    found = {}
    for word in headers:
        name, colon, value = word.partition(":")
        if not colon or not name.strip():
            raise click.BadParameter(f"{word!r} is not NAME:VALUE", param_hint="--header")
        found[name.strip()] = value.strip()
    return found


def read(rules: Path) -> Any:
    """Return the RuleSet of a file.  Raises click.ClickException with every mistake in it."""
    from ratelimit.config.rules_file import RulesError, read_rules
    from serving.encodings import read_text

    try:
        return read_rules(read_text(str(rules)), str(rules))
    except RulesError as error:
        raise click.ClickException(str(error)) from None
    except (OSError, ValueError) as error:
        raise click.ClickException(f"{rules}: {getattr(error, 'strerror', None) or error}") from None


def decided_here(file: Path, question: dict[str, Any], times: int) -> Any:
    """Yield the statuses and answers that a newly started service would give."""
    from ratelimit.decision import CostTooHigh
    from ratelimit.service.answers import described
    from ratelimit.service.questions import BadQuestion, query_of
    from ratelimit.stores.memory import MemoryStore

    rules = read(file)
    store = MemoryStore()
    for _ in range(times):
        try:
            query = query_of(rules, question)
            verdict = rules.decide(query, store)
        except (BadQuestion, CostTooHigh) as error:
            raise click.ClickException(str(error)) from None
        yield (200 if verdict.allowed else 429), described(verdict, query.silent)


def line(status: int, answer: dict[str, Any]) -> str:
    """Return one answer of the service as a line of text."""
    if "allowed" not in answer:
        return f"{status}  {answer.get('detail', '')}"
    if "rule" not in answer:
        words = "no rule matches"
    elif answer["allowed"] and answer.get("counted_locally"):
        words = f"{answer['rule']}: allowed"  # what is left of the shared count is unknown
    elif answer["allowed"] and answer.get("without_store"):
        words = f"{answer['rule']}: allowed without a count"
    elif answer["allowed"]:
        words = f"{answer['rule']}: {answer['remaining']} left"
    else:
        words = f"{answer['rule']}: again in {answer['retry_after_ms'] / 1000:g} s"
    if answer.get("counted_locally"):
        words += ", by the limiter's own count"
    if answer.get("delay_ms"):
        words += f", after a wait of {answer['delay_ms']} ms"
    would = [one["rule"] for one in answer.get("shadow", ()) if not one["allowed"]]
    words += f"; {', '.join(would)} would deny it" if would else ""
    silent = answer.get("not_counted", ())
    return f"{status}  {words}" + (f"; {', '.join(silent)} cannot count it: try --ip" if silent else "")


def rows_of(file: Path) -> list[str]:
    """Return a table of the policies in a rules file."""
    rules = read(file)
    policies = [(rule, policy) for rule in rules.rules for policy in rule.policies]
    for rule in rules.rules:
        for route in rule.routes:
            policies += [(rule, policy) for policy in route.policies]

    rows = []
    for rule, policy in policies:
        notes = []
        if rule.shadow:
            notes.append("shadow")
        if rule.on_failure not in (None, "local"):
            notes.append(f"fails {rule.on_failure}")
        who = "+".join(rule.who.names) or "everyone"
        rows.append((policy.name, who, str(policy.limit), policy.limit.algorithm, ", ".join(notes)))
    lines = table(("policy", "who", "limit", "algorithm", "notes"), rows).splitlines()
    return [f"{file}: good" if policies else f"{file}: there are no rules in it, and nobody is limited", *lines]
