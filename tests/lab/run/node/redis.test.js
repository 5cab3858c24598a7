// A suite for `mini run redis -- node --test`.  It speaks to Redis without a library, so that it needs no installation.
const assert = require("node:assert");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const net = require("node:net");
const { test } = require("node:test");

async function ask(command) {
  const url = new URL(process.env.REDIS_URL);
  const socket = net.connect(url.port, url.hostname);
  try {
    socket.write(`${command}\r\n`);
    return String((await once(socket, "data"))[0]).trim();
  } finally {
    socket.destroy();
  }
}

test("the server is empty", async () => {
  assert.equal(await ask("DBSIZE"), ":0");
});

test("a counter survives a crash", async () => {
  assert.equal(await ask("INCR visits"), ":1");
  execFileSync("mini", ["kill", "redis"]);
  await assert.rejects(ask("PING"), { code: "ECONNREFUSED" });
  execFileSync("mini", ["start", "redis"]);
  assert.equal(await ask("INCR visits"), ":2");
});
