// amqplib as its documentation uses it: node clients.js URL STORY...
//
// A story checks as it goes and its name is printed at the end; what does not hold is an exception, and exit code 1.
// test_amqplib.py names the stories.

const assert = require("node:assert/strict");
const amqplib = require("amqplib");

const [url, ...names] = process.argv.slice(2);

const stories = { work: workIsSharedAndAcknowledged, confirms: confirmsAndReturns, errors: aMistakeClosesTheChannel };

async function workIsSharedAndAcknowledged(connection) {
  const channel = await connection.createChannel();
  const queue = "work";
  await channel.assertQueue(queue, { durable: true, maxPriority: 3, messageTtl: 60000 });
  await channel.prefetch(2);
  for (let number = 0; number < 5; number++) {
    channel.sendToQueue(queue, Buffer.from(String(number)), { persistent: true, headers: { number, half: number / 2 } });
  }
  const got = [];
  await new Promise((done) =>
    channel.consume(
      queue,
      (message) => {
        got.push([message.content.toString(), message.properties.headers.half]);
        channel.ack(message);
        if (got.length === 5) done();
      },
      { consumerTag: "worker" },
    ),
  );
  await channel.cancel("worker");
  assert.deepEqual(got, [["0", 0], ["1", 0.5], ["2", 1], ["3", 1.5], ["4", 2]]);
  assert.equal((await channel.deleteQueue(queue)).messageCount, 0);
}

async function confirmsAndReturns(connection) {
  const channel = await connection.createConfirmChannel();
  const returned = new Promise((resolve) => channel.once("return", resolve));
  channel.publish("", "nowhere", Buffer.from("lost"), { mandatory: true });
  await channel.waitForConfirms();
  assert.equal((await returned).fields.replyText, "NO_ROUTE");
}

async function aMistakeClosesTheChannel(connection) {
  const channel = await connection.createChannel();
  const closed = new Promise((resolve) => channel.once("error", resolve));
  await assert.rejects(channel.checkQueue("missing"), /404 \(NOT-FOUND\)/);
  assert.equal((await closed).code, 404);
}

async function main() {
  const connection = await amqplib.connect(url);
  for (const story of names) {
    await stories[story](connection);
    console.log(story);
  }
  await connection.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
