"""The claims of the lessons of chapter 1."""

from statistics import mean

import pytest

from tests.learn.played import pictures_of


@pytest.mark.heavy
def test_only_a_power_failure_loses_writes_and_only_without_an_fsync_for_each():
    (table,) = pictures_of("fsync")
    acknowledged = table.column("acknowledged")
    worst = {policy: max(table.column(name)[policy] for name in table.header[3:]) for policy in acknowledged}
    assert set(table.column("kill -9").values()) == {0}
    assert 0 == worst["always"] < worst["everysec"] < acknowledged["everysec"] / 2.7 < worst["no"]
    assert acknowledged["always"] * 5 < acknowledged["everysec"]


@pytest.mark.heavy
def test_a_scan_harms_lru_much_more_than_lfu_and_new_favourites_harm_lfu_more():
    (picture,) = pictures_of("eviction")
    lru, lfu, random = picture.curves.values()
    calm, scan, change = slice(3, 6), slice(6, 9), 12  # three points are a minute
    assert 0.45 < mean(random[calm]) < mean(lru[calm]) < mean(lfu[calm]) < 0.7
    assert mean(lru[scan]) < 0.6 * mean(lru[calm])
    assert mean(lfu[scan]) > 0.8 * mean(lfu[calm])
    assert lfu[change] < lru[change] - 0.05


@pytest.mark.heavy
def test_a_replica_shows_every_value_but_later():
    rows = pictures_of("replication")[0].rows
    assert rows["replica"] == ("000" + rows["master"])[:-3]
    assert rows["replica"][-1] == rows["master"][-1] == "9"


def test_wait_reports_a_loss_and_min_replicas_limits_it_unless_a_replica_is_cut_off_too():
    rows = pictures_of("replication")[1].rows
    lost = {name: letters.count("L") for name, letters in rows.items()}
    assert lost["no remedy"] > rows["network"].count("#") > 2 * lost["min-replicas"] > 0
    assert (lost["WAIT"], rows["WAIT"].count("?")) == (0, lost["no remedy"])
    assert lost["both, 2 isolated"] > rows["network"].count("#")
    assert all(letters.endswith("....") for name, letters in rows.items() if name != "network")
