// ioredis as the client of tests/miniredis/cluster/counting.py.  Usage: node cluster.js PORT KEY...
const { once } = require("node:events");
const { setTimeout } = require("node:timers/promises");
const Redis = require("ioredis");

const [port, ...keys] = process.argv.slice(2);
const client = new Redis.Cluster([{ host: "127.0.0.1", port: Number(port) }]).on("error", () => {});

async function main() {
  let [rounds, errors, isAsked] = [0, 0, false];
  process.stdin.once("data", () => (isAsked = true));
  for (;;) {
    for (const key of keys) {
      while (!(await client.incr(key).catch(() => 0))) {
        errors++;
        await setTimeout(100);
      }
    }
    rounds++;
    if (isAsked) {
      console.log(`${rounds} ${errors}`);
      await once(process.stdin, "data");
      isAsked = false;
    }
  }
}

main();
