// The BullMQ rows of jobs.py.  Usage: node bullmq.js PORT JOBS BULK.  It adds the jobs, and then a worker completes them.
// If BULK is more than 1, addBulk adds so many at once.
const { Queue, Worker } = require("bullmq");

const [port, jobs, bulk] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port };

async function main() {
  const queue = new Queue("jobs", { connection });
  const all = Array.from({ length: jobs }, (_, number) => ({ name: "mail", data: { to: `user${number}@example.com` } }));
  for (let first = 0; first < jobs; first += bulk) {
    if (bulk > 1) await queue.addBulk(all.slice(first, first + bulk));
    else await queue.add(all[first].name, all[first].data);
  }
  let completed = 0;
  const worker = new Worker("jobs", async () => "sent", { connection, concurrency: 10 });
  worker.on("completed", () => ++completed === jobs && process.exit(0));
  worker.on("error", (error) => {
    throw error;
  });
}

main();
