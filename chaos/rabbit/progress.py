"""What must go on during a fault: an alarm or a full disk stops publishers, and only consumers can end it.

    before   some confirmed messages are put into the queue `stock`
    during   a new consumer connects, declares that queue as applications do, and must get all of them, one by one
             while an alarm is on, a publisher must get no confirm

Source: RabbitMQ documentation, "Memory and Disk Alarms".
"""

from chaos.frame import Violated
from chaos.rabbit.owners import PERSISTENT
from chaos.rabbit.wire import Client

STOCK = "stock"
STOCK_MESSAGES = 3
BLOCKED_S = 0.5  # how long a publisher waits for the confirm that must not come


async def fill_stock(client: Client) -> None:
    """Publish the messages, and wait for their confirms.  Raises ConnectionError if one is refused."""
    await client.call("queue.declare", 0, STOCK, False, True, False, False, False, {})
    await client.call("confirm.select", False)
    for _ in range(STOCK_MESSAGES):
        client.publish("", STOCK, b"stock", False, PERSISTENT)
        answer = await client.receive()
        if answer is None or answer.method != "basic.ack":
            raise ConnectionError("the server refuses a message")


async def drain_stock(client: Client) -> None:
    """Consume all messages.  With a prefetch of 1, each one comes only if the server has taken the ack before it."""
    declared = await client.call("queue.declare", 0, STOCK, False, True, False, False, False, {})
    await client.call("basic.qos", 0, 1, False)
    await client.call("basic.consume", 0, STOCK, "", False, False, True, False, {})
    for _ in range(declared.arguments[1]):
        delivery = await client.receive()
        assert delivery is not None
        client.send("basic.ack", delivery.arguments[1], False)


async def check_blocked(client: Client) -> None:
    """Raise Violated if the server confirms a publish.  Afterwards the client can only hang up."""
    await client.call("confirm.select", False)
    client.publish("", "nowhere", b"blocked", False, {})
    if await client.receive(BLOCKED_S):
        raise Violated("a publish was confirmed during an alarm")
