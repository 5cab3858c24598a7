"""RabbitMQ's own environment variables, references in rabbitmq.conf, and folders of settings."""

import re
from pathlib import Path

import pytest

from minirabbit.main import PROGRAM
from minirabbit.settings.option_kinds import Address
from serving.config import SettingError
from serving.program import load
from serving.readers import read_arguments


@pytest.fixture
def settings_of(tmp_path):
    """Load settings as the program does: from the text of a rabbitmq.conf, arguments and variables."""

    def settings_of(text="", *words, **variables):
        (tmp_path / "rabbitmq.conf").write_text(text)
        return load(PROGRAM, read_arguments([str(tmp_path / "rabbitmq.conf"), *words]), variables)

    return settings_of


def test_the_variables_win_over_the_file_and_lose_to_our_own_and_to_arguments(settings_of):
    text = "default_user = file\ndefault_pass = file\ndefault_vhost = file"
    variables = {f"RABBITMQ_DEFAULT_{name}": "variable" for name in ("USER", "PASS", "VHOST")}
    settings = settings_of(text, **variables)
    assert (settings.default_user, settings.default_pass, settings.default_vhost) == ("variable",) * 3
    settings = settings_of(text, "--default_vhost", "argument", MINI_RABBIT_DEFAULT_PASS="ours", **variables)
    assert (settings.default_user, settings.default_pass, settings.default_vhost) == ("variable", "ours", "argument")


def test_the_file_in_the_readme_is_read_as_shown(settings_of):
    (text,) = re.findall(r"```ini\n(.*?)```", (Path(__file__).parents[3] / "docs/minirabbit.md").read_text(), re.S)
    settings = settings_of(text, SHOP_PASSWORD="secret")
    assert (settings.default_user, settings.default_pass, settings.management_tcp_port) == ("shop", "secret", 15673)


def test_an_empty_variable_is_not_set(settings_of):
    assert settings_of("default_pass = file", RABBITMQ_DEFAULT_PASS="").default_pass == "file"


def test_the_environment_of_the_calling_process_does_not_count(settings_of, monkeypatch):
    monkeypatch.setenv("RABBITMQ_DEFAULT_USER", "ann")
    assert settings_of().default_user == "guest"


@pytest.mark.parametrize(
    ("value", "password"),
    [
        ("$(PASS)", "s3 #$(x)"),
        ("'a-$(USER)-$( USER )'", "a-ann-ann"),
        ("$(default_user)!", "ann!"),
        ("$(EMPTY)x", "x"),
        ("a$(%)b$(", "a$(%)b$("),
    ],
)
def test_a_reference_stands_for_a_variable_or_another_setting(settings_of, value, password):
    text = f"default_pass = {value}\ndefault_user = $(USER)\nheartbeat = $(HB)"
    settings = settings_of(text, PASS="s3 #$(x)", USER="ann", HB="7", EMPTY="")
    assert (settings.default_pass, settings.heartbeat) == (password, 7)


def test_a_reference_may_name_a_file(settings_of, tmp_path):
    (tmp_path / "secret").write_text("s3\n")
    assert settings_of(f"default_pass = $(< {tmp_path}/secret)").default_pass == "s3"


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("default_pass = $(PASS)", "set the variable PASS"),
        ("default_user = $(default_user)", "names no setting and no variable"),
        ("heartbeat = $(HB)", "set the variable HB"),
        ("default_pass = $(< secret)", "write the whole path"),
        ("default_pass = $(< /no/such/file)", "cannot read '/no/such/file'"),
    ],
)
def test_a_reference_to_nothing_refuses_the_start(settings_of, line, reason):
    with pytest.raises(SettingError, match=f"rabbitmq.conf, line 1: .*{reason}"):
        settings_of(line)


def test_a_reference_to_nothing_stays_in_a_text_that_protects_nothing(settings_of):
    assert settings_of("cluster_name = $(NAME)\nmqtt.vhost = $(VHOST)").cluster_name == "$(NAME)"


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("RABBITMQ_DEFAULT_PASS_FILE", "/run/secrets/s3"),
        ("RABBITMQ_SSL_CERTFILE", "/s3.pem"),
        ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", '+S 2 -rabbit default_pass <<"s3">>'),
    ],
)
def test_a_variable_that_would_protect_something_refuses_the_start(settings_of, variable, value):
    with pytest.raises(SettingError, match=f"^{variable}: .*, and unset this variable$") as error:
        settings_of(**{variable: value})
    assert "s3" not in str(error.value)


@pytest.mark.parametrize(
    ("variable", "harmless", "protecting"),
    [
        ("RABBITMQ_ADVANCED_CONFIG_FILE", "% {rabbit, []}\n[].", "[{rabbit, [{auth_backends, [ldap]}]}]."),
        ("RABBITMQ_CONF_ENV_FILE", "# DEFAULT_PASS=s3\nNODENAME=a", "DEFAULT_PASS=s3"),
    ],
)
def test_a_file_that_is_not_read_refuses_the_start_if_it_may_protect_something(
    settings_of, tmp_path, variable, harmless, protecting
):
    file = tmp_path / "other"
    file.write_text(harmless)
    assert settings_of(**{variable: str(file)}).without_effect == [f"environment.{variable}"]
    file.write_text(protecting)
    with pytest.raises(SettingError, match=variable):
        settings_of(**{variable: str(file)})


def test_all_other_variables_are_named(settings_of):
    variables = {
        "RABBITMQ_CONFIG_FILE": "/no/such/file",
        "RABBITMQ_NODE_PORT": "1",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-rabbit log_levels [{default,error}]",
    }
    assert settings_of(HOME="/", **variables).without_effect == [f"environment.{name}" for name in variables]


def test_the_address_of_the_node_narrows_a_listener_on_every_address(settings_of):
    settings = settings_of("listeners.tcp.default = 5672", RABBITMQ_NODE_IP_ADDRESS="127.0.0.1")
    assert (settings.listeners_tcp, settings.without_effect) == ({"default": Address("127.0.0.1", 5672)}, [])


@pytest.mark.parametrize("named_by", ["argument", "folder", "pattern"])
def test_the_files_of_a_folder_are_read_in_order_after_the_main_file(tmp_path, named_by):
    folder = tmp_path / "conf.d"
    (folder / "inner.conf").mkdir(parents=True)
    (folder / "20-b.conf").write_text("heartbeat = 20")
    (folder / "10-a.conf").write_text("heartbeat = 10\nchannel_max = 10")
    (tmp_path / "rabbitmq.conf").write_text("channel_max = 1\ndefault_user = ann")
    variables = {
        "RABBITMQ_CONFIG_FILE": str(tmp_path / "rabbitmq"),
        "RABBITMQ_CONFIG_FILES": {"argument": "", "folder": str(folder), "pattern": f"{folder}/*.conf"}[named_by],
    }
    settings = load(PROGRAM, read_arguments([str(folder)] if named_by == "argument" else []), variables)
    assert (settings.default_user, settings.channel_max, settings.heartbeat) == ("ann", 10, 20)
    assert settings.without_effect == []


def test_a_main_file_in_erlangs_format_refuses_the_start(settings_of, tmp_path):
    (tmp_path / "old.config").write_text("[].")
    with pytest.raises(SettingError, match="Erlang's own format"):
        settings_of(RABBITMQ_CONFIG_FILE=str(tmp_path / "old"))


def test_a_cluster_needs_a_secret_for_the_password_of_a_variable_too(settings_of):
    member = "cluster = a=localhost:1,b=localhost:2,c=localhost:3\nnode-name = a"
    with pytest.raises(SettingError, match=r"RABBITMQ_DEFAULT_PASS.*the same cluster_secret"):
        settings_of(member, RABBITMQ_DEFAULT_PASS="hush")
