"""The commands of a sentinel.  Clients ask it where the master is, and operators change what it watches.

A *group* is one master under its name, with its replicas and the other sentinels.  Each of these is an *instance* (group.py).

Source: Redis 7.2 `sentinel.c`, sentinelCommand, addReplySentinelRedisInstance.
"""

from dataclasses import asdict

from miniredis import REDIS_VERSION
from miniredis.errors import NotAnInteger, RedisError, SyntaxFault
from miniredis.sentinel import election, failover, saved_state, selection, watching
from miniredis.sentinel.group import MASTER, REPLICA, SENTINEL, Group, Instance
from miniredis.sentinel.link import NEVER
from miniredis.sentinel.sentinel import Sentinel
from miniredis.sentinel.session import COMMANDS, Session, command, fits
from miniredis.wire.replies import NO_REPLY, NULL_ARRAY, OK, Encoded, Status, Verbatim
from serving.config import SettingError, UnknownOption

DIGITS_MAX = 18  # any such number fits into 64 bits
RUN_ID_LENGTH = 40


def _is_number(text: str) -> bool:
    return text.isdecimal() and len(text) <= DIGITS_MAX


def _pairs(words: tuple[str, ...]) -> list[tuple[str, str]]:
    if len(words) % 2:
        raise SyntaxFault
    return list(zip(words[::2], words[1::2], strict=True))


# Where is the master?


@command("SENTINEL GET-MASTER-ADDR-BY-NAME master")
def master_address(session: Session, name: str) -> object:
    group = session.sentinel.groups.get(name)
    if group is None:
        return NULL_ARRAY
    address = group.master.address
    return [address.host, str(address.port)]


@command("SENTINEL MASTER master")
def master(session: Session, name: str) -> dict[str, str]:
    group = session.group(name)
    return _describe(session.sentinel, group, group.master)


@command("SENTINEL MASTERS")
def masters(session: Session) -> list[dict[str, str]]:
    return [master(session, name) for name in session.sentinel.groups]


@command("SENTINEL SLAVES master")
@command("SENTINEL REPLICAS master")
def replicas(session: Session, name: str) -> list[dict[str, str]]:
    group = session.group(name)
    return [_describe(session.sentinel, group, replica) for replica in group.replicas.values() if replica.announced]


@command("SENTINEL SENTINELS master")
def sentinels(session: Session, name: str) -> list[dict[str, str]]:
    group = session.group(name)
    return [_describe(session.sentinel, group, other) for other in group.sentinels.values()]


def _describe(sentinel: Sentinel, group: Group, instance: Instance) -> dict[str, str]:
    """Return the fields of an instance.  Times are shown as milliseconds ago."""
    settings = group.settings
    kind = instance.kind
    under_way = group.failover

    def ago(time: int | None) -> int | None:
        if time is None:
            return None
        return 0 if time == NEVER else sentinel.now - time

    flags = {
        "s_down": instance.is_down,
        "o_down": kind == MASTER and group.objectively_down_since is not None,
        kind: True,
        "disconnected": not instance.commands.is_open or instance.auth_is_refused,
        "master_down": instance.says_down and group.master.is_down,
        "failover_in_progress": kind == MASTER and under_way,
        "promoted": kind == REPLICA and under_way and under_way.chosen is instance,
    }

    # A field whose value is None is left out.
    fields: dict[str, object] = {
        "name": group.name if kind == MASTER else instance.name,
        "ip": instance.address.host,
        "port": instance.address.port,
        "runid": instance.run_id,
        "flags": ",".join(flag for flag, is_set in flags.items() if is_set),
        "link-pending-commands": len(instance.commands.waiting),
        "link-refcount": 1,
        "failover-state": under_way.step if kind == MASTER and under_way else None,
        "last-ping-sent": ago(instance.unanswered_since) or 0,
        "last-ok-ping-reply": ago(instance.alive_at),
        "last-ping-reply": ago(instance.replied_at),
        "s-down-time": ago(instance.down_since),
        "o-down-time": ago(group.objectively_down_since) if kind == MASTER else None,
        "down-after-milliseconds": settings.down_after_milliseconds,
    }

    # The other fields depend on the kind of the instance.
    if kind == SENTINEL:
        fields["last-hello-message"] = ago(instance.hello_heard_at)
        fields["voted-leader"] = instance.voted_for or "?"
        fields["voted-leader-epoch"] = instance.vote_epoch
    else:
        fields["info-refresh"] = ago(instance.info_at)
        fields["role-reported"] = instance.role
        fields["role-reported-time"] = ago(instance.role_since)
    if kind == MASTER:
        fields["config-epoch"] = group.config_epoch
        fields["num-slaves"] = len(group.replicas)
        fields["num-other-sentinels"] = len(group.sentinels)
        fields["quorum"] = settings.quorum
        fields["failover-timeout"] = settings.failover_timeout
        fields["parallel-syncs"] = settings.parallel_syncs
    elif kind == REPLICA:
        follows = instance.follows
        fields["master-link-down-time"] = instance.link_down_ms
        fields["master-link-status"] = "ok" if instance.link_is_up else "err"
        fields["master-host"] = follows.name if follows else "?"
        fields["master-port"] = follows.port if follows else 0
        fields["slave-priority"] = instance.priority
        fields["slave-repl-offset"] = instance.offset
        fields["replica-announced"] = 1
    return {name: str(value) for name, value in fields.items() if value is not None}


# From other sentinels


@command("SENTINEL IS-MASTER-DOWN-BY-ADDR ip port epoch candidate")
def is_master_down(session: Session, host: str, port: str, epoch: str, candidate: str) -> list[object]:
    """Reply with 1 if this sentinel suspects the master or else 0, with its vote, and with the epoch of that vote.

    If `candidate` is "*", no vote is asked for, and none is shown.
    """
    sentinel = session.sentinel
    if not _is_number(epoch):
        raise NotAnInteger
    address = sentinel.address(host, port)
    group = next((group for group in sentinel.groups.values() if group.has_master_at(address)), None)
    if group is None:
        return [0, "*", 0]

    # A sentinel that has just stood still is in TILT (sentinel.py), and does not trust its own suspicion.
    down = 1 if group.master.is_down and sentinel.tilt_since is None else 0
    asks_for_vote = candidate.isalnum() and len(candidate) <= RUN_ID_LENGTH
    if not asks_for_vote:
        return [down, "*", 0]
    election.vote(sentinel, group, int(epoch), candidate)
    return [down, group.voted_for or "*", group.vote_epoch]


@command("PUBLISH channel message")
def publish(session: Session, channel: str, message: str) -> int:
    """Take another sentinel's hello message.  A sentinel accepts no other channel."""
    if channel != watching.HELLO_CHANNEL:
        raise RedisError("ERR Only HELLO messages are accepted by Sentinel instances.")
    watching.take_hello(session.sentinel, message)
    return 1


# For operators


@command("SENTINEL MYID")
def own_id(session: Session) -> str:
    return session.sentinel.id


@command("SENTINEL CKQUORUM master")
def check_quorum(session: Session, name: str) -> Status:
    """Check that enough sentinels are reachable for a failover."""
    group = session.group(name)
    others = [other for other in group.sentinels.values() if not other.is_down]
    usable = 1 + len(others)

    problems = []
    if usable < group.settings.quorum:
        problems.append("Not enough available Sentinels to reach the specified quorum for this master")
    if usable < group.majority:
        problems.append("Not enough available Sentinels to reach the majority and authorize a failover")
    if problems:
        raise RedisError(f"NOQUORUM {usable} usable Sentinels. {'. '.join(problems)}")
    return Status(f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached")


@command("SENTINEL FAILOVER master")
def force_failover(session: Session, name: str) -> Status:
    """Promote a replica now, without asking the other sentinels."""
    group = session.group(name)
    if group.failover is not None:
        raise RedisError("INPROG Failover already in progress")
    if selection.best_replica(group, session.sentinel.now, session.sentinel.periods) is None:
        raise RedisError("NOGOODSLAVE No suitable replica to promote")
    failover.begin(session.sentinel, group, forced=True)
    return OK


@command("SENTINEL MONITOR master ip port quorum")
def monitor(session: Session, name: str, host: str, port: str, quorum: str) -> Status:
    """Watch one more master.  Unlike a name in the file, this one must resolve; server.py has waited for the answer."""
    address = session.sentinel.address(host, port)
    if address and not address.ip:
        raise RedisError("ERR Invalid IP address or hostname specified")
    try:
        group = saved_state.monitor(session.sentinel, name, host, port, quorum)
    except ValueError as error:
        raise RedisError(f"ERR {error}") from None
    session.sentinel.publish_event("+monitor", group, group.master, f" quorum {quorum}")
    return session.save()


@command("SENTINEL REMOVE master")
def remove(session: Session, name: str) -> Status:
    group = session.group(name)
    session.sentinel.publish_event("-monitor", group, group.master)
    for instance in session.sentinel.groups.pop(name).instances:
        instance.disconnect()
    return session.save()


@command("SENTINEL RESET pattern")
def reset(session: Session, pattern: str) -> int:
    """Forget the replicas and sentinels of the matching groups.  Those that still exist are found again."""
    groups = [group for group in session.sentinel.groups.values() if fits(pattern, group.name)]
    for group in groups:
        for instance in group.instances:
            instance.disconnect()
        group.master = Instance(MASTER, group.master.address, session.sentinel.now)
        group.replicas = {}
        group.sentinels = {}
        group.failover = None
        group.last_attempt_at = NEVER
        session.sentinel.publish_event("+reset-master", group, group.master)
    session.save()
    return len(groups)


@command("SENTINEL SET master option value [option value ...]")
def set_options(session: Session, name: str, option: str, value: str, *more: str) -> Status:
    group = session.group(name)
    changes, renames = _split_changes((option, value, *more))
    try:
        group.settings.set(changes)
    except UnknownOption as error:
        raise RedisError(f"ERR Unknown option or number of arguments for SENTINEL SET '{error.name}'") from None
    except SettingError as error:
        lacking = group.settings.table.named[error.name.lower()].lacking  # why this sentinel lacks the option, if so
        reason = lacking or f"Invalid argument {error.value!r} for SENTINEL SET {error.name!r}"
        raise RedisError(f"ERR {reason}") from None

    for option, value in changes:
        shown = value
        if option.lower().startswith("auth-"):
            shown = "******"
            for instance in group.instances:
                instance.disconnect()  # to authenticate again
        session.sentinel.publish_event("+set", group, group.master, f" {option} {shown}")

    for old, new in renames:
        group.renamed[old.upper()] = new
        if old.upper() == new.upper():
            del group.renamed[old.upper()]
        session.sentinel.publish_event("+set", group, group.master, f" rename-command {old} {new}")
    return session.save()


def _split_changes(words: tuple[str, ...]) -> tuple[list[tuple[str, str]], list[tuple[str, str]]]:
    """Return the options of SENTINEL SET with their values, and the two names of each `rename-command`."""
    changes = []
    renames = []
    at = 0
    while at < len(words):
        option = words[at]
        is_rename = option.lower() == "rename-command"
        count = 2 if is_rename else 1
        arguments = words[at + 1 : at + 1 + count]
        if len(arguments) < count:
            raise RedisError(f"ERR Unknown option or number of arguments for SENTINEL SET '{option}'")
        at += 1 + count

        if is_rename:
            old, new = arguments
            if not (old and new):
                raise RedisError(f"ERR Invalid argument '' for SENTINEL SET '{option}'")
            renames.append((old, new))
        else:
            changes.append((option, arguments[0]))
    return changes, renames


@command("SENTINEL CONFIG GET pattern [pattern ...] | SET option value [option value ...]")
def config(session: Session, verb: str, first: str, *more: str) -> object:
    sentinel = session.sentinel
    if verb.lower() == "get":
        return dict(sentinel.own_settings.get(first, *more))
    if verb.lower() != "set":
        raise RedisError(
            "ERR Only SENTINEL CONFIG GET <param> [<param> ...] / SET <param> <value> [...] are supported."
        )
    try:
        sentinel.own_settings.set(_pairs((first, *more)))
    except UnknownOption as error:
        raise RedisError(f"ERR Invalid argument '{error.name}' to SENTINEL CONFIG SET") from None
    except SettingError as error:
        raise RedisError(f"ERR Invalid value '{error.value}' to SENTINEL CONFIG SET '{error.name}'") from None
    sentinel.follow_names()
    for group in sentinel.groups.values():
        for other in group.sentinels.values():
            other.disconnect()  # to authenticate again
    return session.save()


@command("SENTINEL FLUSHCONFIG")
def flush_config(session: Session) -> Status:
    return session.save()


@command("SENTINEL DEBUG [period milliseconds ...]")
def debug(session: Session, *words: str) -> object:
    """Set the periods of the sentinel's timers.  Without arguments, show them."""
    periods = asdict(session.sentinel.periods)
    if not words:
        return {field.upper().replace("_", "-"): str(value) for field, value in periods.items()}

    for name, value in _pairs(words):
        field = name.lower().replace("-", "_")
        if field not in periods:
            raise RedisError(f"ERR Unknown option or number of arguments for SENTINEL DEBUG '{name}'")
        if not _is_number(value) or int(value) == 0:
            raise RedisError(f"ERR Invalid argument '{value}' for SENTINEL DEBUG '{name}'")
        setattr(session.sentinel.periods, field, int(value))
    return OK


@command("SENTINEL HELP")
def help_lines(session: Session) -> list[Status]:
    lines = []
    for name in sorted(COMMANDS):
        if name.startswith("sentinel|"):
            usage, _, _ = COMMANDS[name]
            lines.append(Status(usage))
    return lines


@command("INFO [section ...]")
def info(session: Session, *wanted: str) -> Verbatim:
    sentinel = session.sentinel
    sections = {
        "Server": [f"redis_version:{REDIS_VERSION}", "redis_mode:sentinel", f"tcp_port:{sentinel.settings.port}"],
        "Sentinel": _sentinel_section(sentinel),
    }
    names = {name.lower() for name in wanted}
    shows_all = not names or names & {"all", "default", "everything"}
    texts = []
    for title, lines in sections.items():
        if shows_all or title.lower() in names:
            texts.append("\r\n".join([f"# {title}", *lines, ""]))
    return Verbatim("\r\n".join(texts))


def _sentinel_section(sentinel: Sentinel) -> list[str]:
    """Return the lines of INFO about this sentinel, and a line for each master that it watches."""
    tilt_s = -1 if sentinel.tilt_since is None else (sentinel.now - sentinel.tilt_since) // 1000
    lines = [
        f"sentinel_masters:{len(sentinel.groups)}",
        f"sentinel_tilt:{1 if tilt_s >= 0 else 0}",
        f"sentinel_tilt_since_seconds:{tilt_s}",
        "sentinel_running_scripts:0",
        "sentinel_scripts_queue_length:0",
        "sentinel_simulate_failure_flags:0",
    ]
    for number, group in enumerate(sentinel.groups.values()):
        if group.objectively_down_since is not None:
            status = "odown"  # objectively down: the quorum agrees
        elif group.master.is_down:
            status = "sdown"  # subjectively down: this sentinel suspects it
        else:
            status = "ok"
        counts = f"slaves={len(group.replicas)},sentinels={len(group.sentinels) + 1}"
        lines.append(f"master{number}:name={group.name},status={status},address={group.master.address},{counts}")
    return lines


@command("ROLE")
def role(session: Session) -> list[object]:
    return ["sentinel", list(session.sentinel.groups)]


@command("SHUTDOWN [NOSAVE | SAVE]")
def shutdown(session: Session, *ignored: str) -> Encoded:
    session.closing = True
    session.shut_down()
    return NO_REPLY
