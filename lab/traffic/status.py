"""The requests that the traffic takes, and the JSON of its status.  All times are in seconds since 1970.

The dashboard posts these to /TOKEN/act.  On the control socket, the further fields are in "details".  A refusal has
"ok": false, and its reason in "text".

    {"do": "traffic", "name": "round", "loop": "kafka-acks", "position": "1"}    begins a round, and returns at once
    {"do": "traffic", "name": "cancel"}                          ends the round, and returns when all is restored
    {"do": "traffic", "name": "start", "knobs": {"acks": "1"}}   also while it runs; other settings go to their defaults
    {"do": "traffic", "name": "start"}                           likewise "stop", "status", "check" and "remove"

The status:

    running, name      whether the steady traffic runs, and the name of its data
    earlier_run        whether an earlier run of the lab had traffic, which cannot be checked any more
    servers            for each server, the FIGURES of the steady traffic
    knobs              a list of SETTING
    loops              a list of EXPERIMENT
    round              null, or the ROUND that runs or has run last
    round_is_latest    whether that round runs, or has ended with no steady traffic after it

    FIGURES  acknowledged, failed, limited, doubled, outage_s, longest_outage_s, error
             lost         what all checks have proved so far, also the automatic ones; null if nothing is stored.
                          0 means "nothing is lost" only if the verdict of `check` is "ok"
             rate         a list of [second, acknowledged, failed]
             lost_at      a list of [second, how many of the orders that were acknowledged in it are lost]
             counts       further figures of this server, by their names
             check        null if there is no verdict about the present, or {time, verdict, text, acknowledged, found,
                          retired, newer, lost, lost_numbers, doubled, unreadable}; verdict.py lists the verdicts
             withdrawn    whether `check` is null because a fault has begun or ended since the last verdict

    SETTING  name, server, default, whole_server
             positions    its possible values
             position     its current value
             setting      its description

    EXPERIMENT
             name, server, title, question, fault, measure, unit, lesson, chapter, seconds
             knob         the name of its setting
             positions    the two values that it compares
             legend       how to read its snapshots
             also         null, or a second measure and its unit
             setting, whole_server    as in its SETTING
             obstacle     why no round can begin now, or ""
             fits         whether the lab has the servers and nodes that it needs
             results      for each value that has one: {value, text, time, fault_from, fault_to, acknowledged,
                          failed, lost, doubled, rate, lost_at, longest_outage_s, also, units, snapshots, marked,
                          commands}.  `commands` names the user's commands that have died in the round, or is "".
                          `value` and `also` are the measured numbers, and `units` the words that follow them.
                          `snapshots` has a list of HOLDER for before, during and after.  `marked` is like `copies`,
                          for the orders that `value` counts
             unfinished   for each value whose last round was cancelled or has failed: {text}
             as_promised  null until both results are there; then whether the first value has measured more

    HOLDER   name, note
             node         null, or {state, killed, cut} at that moment
             copies       a text with a digit for each order: how often the holder has it; null if that is unknown

    ROUND    server, running, began, ended
             loop         the name of its experiment
             position     the value of the setting in this round
             phase        prepare, fault, restore, settle or read; at the end done, cancelled or failed
             text         a sentence about what happens now; at the end the result, or why there is none
             data         the name of the round's own topic, bucket and so on
             figures      the FIGURES of the round's own traffic
"""

from collections.abc import Mapping
from typing import Any

from lab.traffic.experiments import Experiment
from lab.traffic.settings import Setting

Results = dict[tuple[str, str], dict[str, Any]]
"""The result of the last round for each name of an experiment and each value of its setting."""


def setting_status(setting: Setting, values: Mapping[str, str]) -> dict[str, Any]:
    """Return a setting as plain JSON data.  `values` has the values that are not defaults."""
    return {
        "name": setting.name,
        "server": setting.server,
        "positions": setting.values,
        "default": setting.default,
        "setting": setting.description,
        "whole_server": setting.whole_server,
        "position": values.get(setting.name, setting.default),
    }


def experiment_status(
    experiment: Experiment, results: Results, unfinished: Results, obstacle: str, fits: bool = False
) -> dict[str, Any]:
    """Return an experiment and its results as plain JSON data."""
    own = {value: results[experiment.name, value] for value in experiment.values if (experiment.name, value) in results}
    measured = [result["value"] for result in own.values()]
    return {
        "name": experiment.name,
        "title": experiment.title,
        "question": experiment.question,
        "positions": experiment.values,
        "fault": experiment.fault,
        "measure": experiment.measure,
        "unit": experiment.unit,
        "lesson": experiment.lesson,
        "chapter": experiment.chapter,
        "seconds": experiment.seconds,
        "server": experiment.setting.server,
        "knob": experiment.setting.name,
        "setting": experiment.setting.description,
        "whole_server": experiment.setting.whole_server,
        "legend": experiment.legend,
        "also": experiment.also,
        "obstacle": obstacle,
        "fits": fits,
        "results": own,
        "unfinished": {value: each for (name, value), each in unfinished.items() if name == experiment.name},
        "as_promised": measured[0] > measured[1] if len(measured) == 2 else None,
    }
