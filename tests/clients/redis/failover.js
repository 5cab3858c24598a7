// ioredis through a failover.  It writes, waits for a line on its input while the master is killed, and writes again.
// Usage: node failover.js PASSWORD SENTINEL_PORT...
const { once } = require("node:events");
const Redis = require("ioredis");

const [password, ...ports] = process.argv.slice(2);
const sentinels = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const options = { sentinels, name: "mymaster", password, sentinelPassword: password, maxRetriesPerRequest: null };

async function main() {
  const master = new Redis({ ...options, failoverDetector: true }).on("error", () => {});
  await master.set("before", 1);
  await master.wait(2, 0);
  if ((await new Redis({ ...options, role: "slave" }).on("error", () => {}).get("before")) !== "1") process.exit(1);
  console.log("written");
  await once(process.stdin, "data");
  await master.set("after", 1);
  console.log(await master.del("before", "after"));
  process.exit(0);
}

main();
