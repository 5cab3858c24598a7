"""What a sentinel answers to clients and operators."""

import pytest

from miniredis import REDIS_VERSION
from miniredis.sentinel.link import NEVER
from miniredis.sentinel.options import digest
from miniredis.sentinel.session import NAME_MAX, SUBSCRIPTIONS_MAX, Session
from tests.miniredis.engine_fixtures import NOTHING, decoded
from tests.miniredis.sentinel.harness import ANN, BOB, CY, FOUR, IPS, ME, ONE, THREE, TWO, Harness, about

ALIKE = {
    "link-pending-commands": "0",
    "link-refcount": "1",
    "last-ping-sent": "0",
    "last-ok-ping-reply": "300",
    "last-ping-reply": "300",
    "down-after-milliseconds": "3000",
}
NO_MASTER = "ERR No such master with that name"
NOT_AN_INTEGER = "ERR value is not an integer or out of range"
WRONGPASS = "WRONGPASS invalid username-password pair or user is disabled."
NOAUTH = "NOAUTH Authentication required."


def connections(harness):
    return [len(harness.peers[peer].wires) for peer in (ONE, TWO, ANN)]


# Looking


def test_each_kind_of_instance_is_described_with_its_own_fields():
    harness = Harness("config-epoch shop 4", "parallel-syncs shop 5", replicas=[TWO], quorum=3)
    harness.run(1000)
    harness.hello(ANN, epoch=4)
    harness.run(300)
    server = ALIKE | {"port": "6379", "info-refresh": "1300", "role-reported-time": "1300"}
    master = server | {"name": "shop", "ip": ONE, "runid": ONE, "flags": "master", "role-reported": "master"}
    master |= {"config-epoch": "4", "num-slaves": "1", "num-other-sentinels": "2", "quorum": "3"}
    master |= {"failover-timeout": "20000", "parallel-syncs": "5"}
    replica = server | {"name": f"{TWO}:6379", "ip": TWO, "runid": TWO, "flags": "slave", "role-reported": "slave"}
    replica |= {"master-link-down-time": "0", "master-link-status": "ok", "master-host": ONE, "master-port": "6379"}
    replica |= {"slave-priority": "100", "slave-repl-offset": "0", "replica-announced": "1"}
    other = ALIKE | {"name": ANN, "ip": IPS[ANN], "port": "26379", "runid": ANN, "flags": "sentinel"}
    other |= {"last-hello-message": "300", "voted-leader": "?", "voted-leader-epoch": "0"}
    assert harness.fields("SENTINEL MASTER shop") == harness.fields("SENTINEL MASTERS") == [master]
    assert (harness.fields("SENTINEL REPLICAS shop"), harness.fields("SENTINEL SENTINELS shop")[0]) == (
        [replica],
        other,
    )


def test_a_replica_that_was_never_reached_is_described_without_what_it_would_have_said():
    harness = Harness("known-replica shop ::1 6379", replicas=())
    harness.run(500)
    (row,) = harness.fields("SENTINEL REPLICAS shop")
    names = "name", "flags", "last-ping-sent", "info-refresh", "master-link-status", "master-host", "master-port"
    assert [row[name] for name in names] == ["[::1]:6379", "slave,disconnected", "500", "0", "err", "?", "0"]


def test_a_failover_shows_in_the_flags_and_times_of_those_whom_it_concerns():
    harness = Harness()
    harness.peers[ONE].kill()
    harness.peers[BOB].says_down, harness.peers[BOB].votes = 0, False
    harness.run_to("+selected-slave")
    rows = [row for what in ("MASTER", "REPLICAS", "SENTINELS") for row in harness.fields(f"SENTINEL {what} shop")]
    names = "flags", "failover-state", "s-down-time", "o-down-time", "voted-leader", "voted-leader-epoch"
    assert [[row[name] for name in names if name in row] for row in rows] == [
        ["s_down,o_down,master,disconnected,failover_in_progress", "wait_promotion", "300", "200"],
        ["slave,promoted"],
        ["slave"],
        ["sentinel,master_down", ME, "1"],
        ["sentinel", "?", "0"],
    ]
    harness.run_to("+switch-master")
    assert harness.fields("SENTINEL MASTER shop")[0]["flags"] == "master,failover_in_progress"


def test_another_sentinels_suspicion_is_shown_only_while_this_one_shares_it():
    harness = Harness(quorum=4)
    harness.peers[ONE].is_frozen = True
    harness.run(4200)
    harness.peers[ONE].is_frozen = False
    harness.run_to("-sdown")
    assert harness.fields("SENTINEL SENTINELS shop")[0]["flags"] == "sentinel"


def test_info_shows_the_state_of_each_master_and_the_tilt():
    harness, seen = Harness(replicas=[TWO]), []
    harness.peers[ONE].kill()
    for ms, step in [(3100, 100), (100, 100), (100, 100), (2500, 2500), (2000, 100)]:
        harness.run(ms, step)
        fields = dict(line.split(":", 1) for line in harness.ask("INFO sentinel").splitlines()[1:])
        seen.append((fields["master0"].split(",")[1], fields["sentinel_tilt"], fields["sentinel_tilt_since_seconds"]))
    assert seen == [
        *((f"status={status}", "0", "-1") for status in ("ok", "sdown", "odown")),
        *(("status=odown", "1", seconds) for seconds in "02"),
    ]


SERVER = f"# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\ntcp_port:26379\r\n"
SENTINEL = (
    "# Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\nsentinel_running_scripts:0\r\n"
    "sentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n"
    f"master0:name=shop,status=ok,address={ONE}:6379,slaves=2,sentinels=3\r\n"
)


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("INFO", f"{SERVER}\r\n{SENTINEL}"),
        ("INFO everything", f"{SERVER}\r\n{SENTINEL}"),
        ("INFO SERVER", SERVER),
        ("INFO memory", ""),
        ("ROLE", ["sentinel", ["shop"]]),
        ("sentinel myid", ME),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME shop", [ONE, "6379"]),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME other", None),
        ("SENTINEL MASTER other", NO_MASTER),
        ("SENTINEL REMOVE other", NO_MASTER),
        (f"SENTINEL IS-MASTER-DOWN-BY-ADDR {ONE} 6379 -1 *", NOT_AN_INTEGER),
        (f"SENTINEL IS-MASTER-DOWN-BY-ADDR {ONE} 6379 {'9' * 19} *", NOT_AN_INTEGER),
        (f"SENTINEL IS-MASTER-DOWN-BY-ADDR {ONE} 6379 {'9' * 18} *", [0, "*", 0]),
        ("PUBLISH news hi", "ERR Only HELLO messages are accepted by Sentinel instances."),
        ("PING", "PONG"),
        ("PING hi", "hi"),
        ("CLIENT ID", 7),
        ("CLIENT GETNAME", None),
        ("CLIENT SETINFO lib-name x", "OK"),
        ("CLIENT TRACKING ON OPTIN", "OK"),
        ("CLIENT TRACKING ON BCAST PREFIX a", "OK"),
        ("CLIENT TRACKING ON PREFIX", "ERR syntax error"),
        ("CLIENT CACHING YES", "OK"),
        ("CLIENT NO-EVICT ON", "OK"),
        ("CLIENT NO-EVICT 1", "ERR syntax error"),
        ("PING a b", "ERR wrong number of arguments for 'ping' command"),
        ("SENTINEL", "ERR wrong number of arguments for 'sentinel' command"),
        ("SENTINEL MASTER", "ERR wrong number of arguments for 'sentinel|master' command"),
        ("SENTINEL NOSUCH", "ERR unknown subcommand 'NOSUCH'. Try SENTINEL HELP."),
        ("GET k", "ERR unknown command 'GET', with args beginning with: 'k' "),
        ("HELLO 4", "NOPROTO unsupported protocol version"),
        ("HELLO 2 AUTH default", "ERR Syntax error in HELLO option 'AUTH'"),
        ("HELLO 2 SETNAME", "ERR Syntax error in HELLO option 'SETNAME'"),
        ("HELLO 2 OTHER a b", "ERR Syntax error in HELLO option 'OTHER'"),
        ("AUTH default any", "OK"),
        (f"SENTINEL MONITOR shop {TWO} 6379 1", "ERR Duplicate master name."),
        (f"SENTINEL MONITOR other {TWO} 6379 0", "ERR Quorum must be 1 or greater."),
        (f"SENTINEL MONITOR a,b {TWO} 6379 1", "ERR A master's name may have no spaces, commas or quotes."),
        (f"SENTINEL MONITOR é {TWO} 6379 1", "ERR A master's name may have no spaces, commas or quotes."),
        ("SENTINEL SET shop quorum 1 quorum", "ERR Unknown option or number of arguments for SENTINEL SET 'quorum'"),
        (
            "SENTINEL SET shop rename-command A",
            "ERR Unknown option or number of arguments for SENTINEL SET 'rename-command'",
        ),
        ("SENTINEL SET shop quorum 1 nosuch 1", "ERR Unknown option or number of arguments for SENTINEL SET 'nosuch'"),
        *(
            (f"SENTINEL SET shop {name} 0", f"ERR Invalid argument '0' for SENTINEL SET '{name}'")
            for name in ("quorum", "down-after-milliseconds", "failover-timeout", "parallel-syncs")
        ),
        ("SENTINEL CONFIG GET announce-p*", ["announce-port", "0"]),
        ("SENTINEL CONFIG SET nosuch 1", "ERR Invalid argument 'nosuch' to SENTINEL CONFIG SET"),
        ("SENTINEL CONFIG SET announce-port 65536", "ERR Invalid value '65536' to SENTINEL CONFIG SET 'announce-port'"),
        ("SENTINEL DEBUG nosuch 1", "ERR Unknown option or number of arguments for SENTINEL DEBUG 'nosuch'"),
        *(
            (f"SENTINEL DEBUG ping-period {value}", f"ERR Invalid argument '{value}' for SENTINEL DEBUG 'ping-period'")
            for value in ("0", "x", "9" * 19)
        ),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_request_that_changes_nothing_gets_its_answer(line, reply):
    harness = Harness()
    assert (harness.ask(line), harness.events, harness.saved, connections(harness)) == (reply, [], True, [2, 2, 1])


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("SENTINEL SET shop NOTIFICATION-SCRIPT x", "ERR this sentinel runs no scripts"),
        ("SENTINEL CONFIG RESET x", "ERR Only SENTINEL CONFIG GET"),
        ("AUTH word", "ERR AUTH <password> called without any password configured"),
    ],
)
def test_a_refusal_says_what_is_lacking(line, words):
    assert Harness().ask(line)[: len(words)] == words


def test_help_lists_the_usage_of_the_subcommands_of_sentinel():
    lines = Harness().ask("SENTINEL HELP")
    assert ({line.split()[0] for line in lines}, lines[0]) == ({"SENTINEL"}, "SENTINEL CKQUORUM master")


QUORUM = "Not enough available Sentinels to reach the specified quorum for this master"
MAJORITY = "Not enough available Sentinels to reach the majority and authorize a failover"


@pytest.mark.parametrize(
    ("quorum", "dead", "reply"),
    [
        (2, [ANN], "OK 2 usable Sentinels. Quorum and failover authorization can be reached"),
        (3, [ANN], f"NOQUORUM 2 usable Sentinels. {QUORUM}"),
        (1, [ANN, BOB], f"NOQUORUM 1 usable Sentinels. {MAJORITY}"),
        (2, [ANN, BOB], f"NOQUORUM 1 usable Sentinels. {QUORUM}. {MAJORITY}"),
    ],
)
def test_ckquorum_names_each_number_that_the_living_sentinels_do_not_reach(quorum, dead, reply):
    harness = Harness(quorum=quorum)
    for other in dead:
        harness.peers[other].kill()
    harness.run(3200)
    assert harness.ask("SENTINEL CKQUORUM shop") == reply


# Changing


@pytest.mark.parametrize(
    ("line", "events", "line_in_file", "left"),
    [
        ("MONITOR more ::1 9 3", [("+monitor", "master more ::1 9 quorum 3")], "monitor more ::1 9 3", [2, 2, 1]),
        ("SET shop quorum 1", [("+set", about(ONE) + " quorum 1")], f"monitor shop {ONE} 6379 1", [2, 2, 1]),
        ("SET shop AUTH-PASS word", [("+set", about(ONE) + " AUTH-PASS ******")], "auth-pass shop word", [0, 0, 0]),
        ("CONFIG SET sentinel-pass word", [], "sentinel-pass word", [2, 2, 0]),
        ("REMOVE shop", [("-monitor", about(ONE))], "current-epoch 0", [0, 0, 0]),
        ("FLUSHCONFIG", [], "leader-epoch shop 0", [2, 2, 1]),
    ],
)
def test_a_change_is_published_and_saved_and_ends_the_connections_that_it_concerns(line, events, line_in_file, left):
    harness = Harness()
    assert harness.ask(f"SENTINEL {line}") == "OK"
    assert ([event[1:] for event in harness.events], connections(harness)) == (events, left)
    assert f"sentinel {line_in_file}" in harness.text.splitlines()
    assert (harness.saved, "shop" in harness.text) == (True, line != "REMOVE shop")


def test_reset_makes_the_matching_groups_new_but_keeps_their_epochs():
    harness = Harness(f"monitor more {FOUR} 6379 1", f"known-sentinel more {IPS[CY]} 26379 {CY}")
    harness.peers[ONE].kill()
    harness.run_to("+elected-leader")
    assert harness.ask("SENTINEL RESET s*") == 1
    group = harness.group
    assert (group.instances, group.failover, group.last_attempt_at, group.vote_epoch) == (
        [group.master],
        None,
        NEVER,
        1,
    )
    assert (group.master.is_down, connections(harness), harness.saved) == (False, [0, 0, 0], True)
    assert (harness.events[-1][1:], list(harness.sentinel.groups["more"].sentinels)) == (
        ("+reset-master", about(ONE)),
        [CY],
    )
    assert THREE not in harness.text


def test_debug_shows_the_periods_and_changes_them():
    harness = Harness()
    assert harness.ask(f"SENTINEL DEBUG PING-PERIOD 1 tilt-period {'9' * 18}") == "OK"
    assert harness.fields("SENTINEL DEBUG") == [
        {"INFO-PERIOD": "10000", "PING-PERIOD": "1", "ASK-PERIOD": "1000", "PUBLISH-PERIOD": "2000"}
        | {"TILT-TRIGGER": "2000", "TILT-PERIOD": "9" * 18, "SLAVE-RECONF-TIMEOUT": "10000"}
        | {"MIN-LINK-RECONNECT-PERIOD": "15000", "ELECTION-TIMEOUT": "10000"}
    ]


@pytest.mark.parametrize(("line", "reply", "shuts_down"), [("QUIT", "OK", False), ("SHUTDOWN NOSAVE", NOTHING, True)])
def test_quit_ends_the_session_and_shutdown_the_process_too(line, reply, shuts_down):
    harness = Harness()
    assert (harness.ask(line), harness.session.closing, harness.has_shut_down) == (reply, True, shuts_down)


# Logging in


@pytest.mark.parametrize(
    ("head", "login", "replies"),
    [
        ("requirepass word", "AUTH word", ["OK", "PONG"]),
        ("requirepass word", "AUTH default word", ["OK", "PONG"]),
        ("requirepass word", "AUTH wrong", [WRONGPASS, NOAUTH]),
        ("requirepass word", "AUTH nobody word", [WRONGPASS, NOAUTH]),
        ("requirepass word", "HELLO 2 AUTH default wrong", [WRONGPASS, NOAUTH]),
        ("requirepass word", "HELLO 2 AUTH nobody word", [WRONGPASS, NOAUTH]),
        ("requirepass word\nuser default on >word >more ~* &* +@all", "AUTH more", ["OK", "PONG"]),
        (f"user default on #{digest('word')} allkeys allchannels allcommands", "AUTH word", ["OK", "PONG"]),
        ("user default off\nuser ann on nopass &* +@all", "AUTH ann any", ["OK", "PONG"]),
        ("user default on off >word &* +@all", "AUTH word", [WRONGPASS, NOAUTH]),
        ("user default >word &* +@all", "AUTH word", [WRONGPASS, NOAUTH]),
        ("user default on &* +@all", "AUTH word", [WRONGPASS, NOAUTH]),
    ],
)
def test_a_client_is_served_only_after_a_login_that_the_file_allows(head, login, replies):
    harness = Harness(head=head)
    assert [harness.ask(line) for line in ("PING", login, "PING")] == [NOAUTH, *replies]


def test_hello_logs_in_names_the_client_and_chooses_the_protocol_for_good():
    harness = Harness(head="requirepass word")
    assert harness.ask("HELLO 3").startswith("NOAUTH HELLO must be called")
    facts = {"server": "redis", "version": REDIS_VERSION, "proto": 3, "id": 7, "mode": "sentinel", "modules": []}
    assert [harness.ask("HELLO 3 auth default word setname ann"), harness.ask("HELLO")] == [facts, facts]
    assert [harness.ask(line) for line in ("CLIENT GETNAME", "CLIENT SETNAME bob", "CLIENT GETNAME")] == [
        "ann",
        "OK",
        "bob",
    ]
    assert harness.ask("HELLO 2 SETNAME cy AUTH default word")[4:6] == ["proto", 2]


# Subscribing


def test_subscriptions_are_counted_together_and_ended_by_name_or_all_at_once():
    harness = Harness()
    lines = "SUBSCRIBE a b c", "PSUBSCRIBE x* y*", "UNSUBSCRIBE b", "PUNSUBSCRIBE y*", "UNSUBSCRIBE", "UNSUBSCRIBE"
    assert [harness.ask(line) for line in (*lines, "PUNSUBSCRIBE")] == [
        (["subscribe", "a", 1], ["subscribe", "b", 2], ["subscribe", "c", 3]),
        (["psubscribe", "x*", 4], ["psubscribe", "y*", 5]),
        ["unsubscribe", "b", 4],
        ["punsubscribe", "y*", 3],
        (["unsubscribe", "a", 2], ["unsubscribe", "c", 1]),
        ["unsubscribe", None, 1],
        ["punsubscribe", "x*", 0],
    ]


def test_a_client_gets_an_event_once_for_its_channel_and_once_for_each_pattern_that_fits():
    harness = Harness()
    harness.ask("SUBSCRIBE +sdown")
    harness.ask("PSUBSCRIBE +* -*")
    assert [decoded(harness.session.pushes(channel, "text")) for channel in ("+sdown", "-sdown", "other")] == [
        (["message", "+sdown", "text"], ["pmessage", "+*", "+sdown", "text"]),
        ["pmessage", "-*", "-sdown", "text"],
        NOTHING,
    ]


@pytest.mark.parametrize("subscribe", ["SUBSCRIBE", "PSUBSCRIBE"])
def test_a_subscriber_may_send_other_commands_only_in_resp3(subscribe):
    old, new = Harness(), Harness()
    new.ask("HELLO 3")
    for harness in (old, new):
        harness.ask(f"{subscribe} a")
    assert [old.ask("PING"), old.ask("PING hi"), old.ask("ROLE")[:24]] == [
        ["pong", ""],
        ["pong", "hi"],
        "ERR Can't execute 'role'",
    ]
    assert [new.ask("PING"), new.ask("ROLE")] == ["PONG", ["sentinel", ["shop"]]]


def test_subscriptions_are_limited_in_number_and_length_and_may_always_be_ended():
    harness, refusal = Harness(), "ERR a client may have 200 subscriptions of up to 200 characters"
    assert harness.ask("SUBSCRIBE", "x" * (NAME_MAX + 1)) == refusal
    harness.ask("SUBSCRIBE", "x" * NAME_MAX, *map(str, range(1, SUBSCRIPTIONS_MAX)))
    replies = [harness.ask(line) for line in ("SUBSCRIBE 1", "SUBSCRIBE more", "UNSUBSCRIBE more")]
    assert replies == [["subscribe", "1", SUBSCRIPTIONS_MAX], refusal, ["unsubscribe", "more", SUBSCRIPTIONS_MAX]]


def test_a_command_can_be_renamed_and_get_its_own_name_back():
    harness = Harness()
    assert harness.ask("SENTINEL SET shop rename-command config other quorum 3 rename-command A B") == "OK"
    assert harness.ask("SENTINEL SET shop rename-command a A") == "OK"
    assert "Invalid argument ''" in harness.ask("SENTINEL SET shop rename-command A", "")
    assert (harness.group.renamed, harness.group.settings.quorum, harness.saved) == ({"CONFIG": "other"}, 3, True)


def test_the_level_of_the_log_can_be_changed_and_is_no_sentinel_line():
    harness = Harness(head="loglevel warning")
    replies = [harness.ask(f"SENTINEL CONFIG {words}") for words in ("GET log*", "SET loglevel debug", "GET log*")]
    assert replies == [["loglevel", "warning"], "OK", ["loglevel", "debug"]]
    assert "sentinel loglevel" not in harness.text


def test_client_reply_silences_everything_but_subscriptions():
    session = Session(None, 7, {"default": None}, None)
    lines = (
        b"CLIENT REPLY SKIP,PING a,PING b,CLIENT REPLY OFF,CLIENT REPLY SKIP,PING c,PING d,UNSUBSCRIBE,CLIENT REPLY ON"
    )
    answered = [line for line in lines.split(b",") if session.execute(line.split())]
    assert answered == [b"PING b", b"UNSUBSCRIBE", b"CLIENT REPLY ON"]
