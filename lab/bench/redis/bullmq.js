// The BullMQ row of jobs.py.  Usage: node bullmq.js PORT JOBS.  It adds the jobs one by one, and then a worker completes them.
const { Queue, Worker } = require("bullmq");

const [port, jobs] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port };

async function main() {
  const queue = new Queue("jobs", { connection });
  for (let number = 0; number < jobs; number++) await queue.add("mail", { to: `user${number}@example.com` });
  let completed = 0;
  const worker = new Worker("jobs", async () => "sent", { connection, concurrency: 10 });
  worker.on("completed", () => ++completed === jobs && process.exit(0));
  worker.on("error", (error) => {
    throw error;
  });
}

main();
