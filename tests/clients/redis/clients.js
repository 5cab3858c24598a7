// What applications do with node-redis and BullMQ.  Usage: node clients.js PORT STORY; it prints the story's name at its end.
const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { createClient } = require("redis");

const [port, story] = process.argv.slice(2);
const connection = { host: "127.0.0.1", port: Number(port) };
const connect = (options) => createClient({ socket: connection, ...options }).connect();

// The test that starts this program has the deadline.
async function until(condition) {
  while (!(await condition())) await sleep(10);
}

async function queueWithEvents() {
  const events = new QueueEvents("jobs", { connection, lastEventId: "0" });
  await events.waitUntilReady();
  return [new Queue("jobs", { connection }), events];
}

const stories = {
  async "node-redis-streams"() {
    const [producer, consumer] = [await connect({ RESP: 3 }), await connect({ RESP: 2 })];
    await producer.xGroupCreate("s", "g", "$", { MKSTREAM: true });
    const waiting = consumer.xReadGroup("g", "first", { key: "s", id: ">" }, { BLOCK: 0 });
    const id = await producer.xAdd("s", "*", { job: "wash" });
    assert.equal((await waiting)[0].messages[0].message.job, "wash");
    assert.equal((await producer.xAutoClaim("s", "g", "second", 0, "0")).messages[0].id, id);
    assert.equal(await producer.xAck("s", "g", id), 1);
    assert.equal((await producer.xInfoGroups("s"))[0].pending, 0);
  },

  async "node-redis-functions-and-users"() {
    const admin = await connect();
    await admin.functionLoad("#!lua name=l\nredis.register_function('bump', function(k) return redis.call('incr', k[1]) end)");
    await admin.aclSetUser("app", ["on", ">pw", "~app:*", "+@all"]);
    const app = await connect({ username: "app", password: "pw" });
    assert.equal(await app.fCall("bump", { keys: ["app:n"] }), 1);
    await assert.rejects(app.get("other"), /NOPERM/);
    assert.equal((await admin.aclLog())[0].object, "other");
  },

  async "node-redis-cache"() {
    const [writer, reader] = [await connect(), await connect({ RESP: 3, clientSideCache: { maxEntries: 10 } })];
    await writer.set("k", "old");
    assert.deepEqual([await reader.get("k"), await reader.get("k")], ["old", "old"]);
    assert.match(String(await writer.info("commandstats")), /cmdstat_get:calls=1,/);
    await writer.set("k", "new");
    await until(async () => (await reader.get("k")) === "new");
  },

  async "bullmq-priorities-delays-and-retries"() {
    const [queue, events] = await queueWithEvents();
    const jobs = [
      await queue.add("low", 1, { priority: 9 }),
      await queue.add("high", 2, { priority: 1 }),
      await queue.add("late", 3, { delay: 100 }),
      await queue.add("flaky", 4, { attempts: 3, backoff: 20 }),
    ];
    const started = [];
    const work = async (job) => {
      started.push(job.name);
      if (job.name === "flaky" && job.attemptsMade < 2) throw new Error("not yet");
      return job.data * 2;
    };
    new Worker("jobs", work, { connection });
    assert.deepEqual(await Promise.all(jobs.map((job) => job.waitUntilFinished(events))), [2, 4, 6, 8]);
    assert.ok(started.indexOf("high") < started.indexOf("low"));
    assert.equal(started.length, 6);
  },

  async "bullmq-flows-and-schedulers"() {
    const [queue, events] = await queueWithEvents();
    const sum = async (job) => Object.values(await job.getChildrenValues()).reduce((a, b) => a + b, job.data.n);
    new Worker("jobs", sum, { connection });
    const node = (n) => ({ name: "sum", queueName: "jobs", data: { n } });
    const flow = await new FlowProducer({ connection }).add({ ...node(1), children: [node(2), node(3)] });
    assert.equal(await flow.job.waitUntilFinished(events), 6);
    await queue.upsertJobScheduler("often", { every: 50, limit: 3 }, { data: { n: 0 } });
    await until(async () => (await queue.getCompletedCount()) === 6);
  },
};

stories[story]().then(() => process.stdout.write(story, () => process.exit(0)));
