"""The experiments of RabbitMQ's view do what their texts promise."""

from tests.page.visitor import (
    POSITIVE,
    counter,
    event,
    expect,
    expect_nothing_lost,
    holders,
    red,
    restore,
    run_both_rounds,
    run_experiment,
    start_traffic,
    visit,
)

SERVERS = ("rabbit",)


def test_after_a_crash_the_confirmed_messages_are_there_and_some_are_redelivered(page):
    visit(page, "RabbitMQ")
    start_traffic(page)
    run_experiment(page, "Crash the broker")
    expect(counter(page, "failed")).to_have_text(POSITIVE)
    restore(page)
    expect(counter(page, "redelivered")).to_have_text(POSITIVE)
    expect_nothing_lost(page)


def test_a_broker_that_hangs_and_dies_loses_orders_only_without_confirms(page):
    visit(page, "RabbitMQ")
    lost = run_both_rounds(page, "Freeze the broker, then kill it")
    assert lost["off"] > lost["on"] == 0
    expect(holders(page, "During", "off", "killed")).to_contain_text("Unknown")
    assert red(page, "After", "off", "acknowledged") == [lost["off"]]
    assert red(page, "After", "off", "in its queue") == [0]


def test_the_orders_of_a_dropped_worker_are_never_packed_only_with_automatic_acks(page):
    visit(page, "RabbitMQ")
    start_traffic(page)
    unpacked = run_both_rounds(page, "Crash the consumer")
    assert unpacked["on"] > unpacked["off"] == 0
    assert red(page, "During", "on", "received")[0] > 0
    assert red(page, "After", "on", "processed") == [0]
    expect(page.locator(".price").last).to_have_text(POSITIVE)  # the redeliveries
    expect(event(page, "crashed")).to_contain_text("a consumer")

    # While a round runs, the live view draws its queues and not those of the steady traffic.
    drawn = page.evaluate("""async () => {
        const { lab } = await import("./lab.js"), { draw } = await import("./views/rabbit.js");
        lab.traffic.round.running = true;
        return JSON.stringify(draw(lab.readings.rabbit.status));
    }""")
    assert (drawn.count('"archive in '), drawn.count('"packing in ')) == (1, 1)
