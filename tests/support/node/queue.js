// Usage: node queue.js PACKAGE PORT QUEUE
// Reads calls of Queue methods as lines of JSON, and prints each result. "work" runs the waiting jobs.
const [library, port, name] = process.argv.slice(2);
const { Queue, Worker } = require(library);
const connection = { host: "127.0.0.1", port: Number(port) };

async function work(mode, options) {
  const worker = new Worker(name, null, { connection, ...options });
  const names = [];
  for (let job; (job = await worker.getNextJob("token", { block: false })); ) {
    names.push(job.name);
    if (mode === "fail") await job.moveToFailed(new Error("broken consumer"), "token", false);
    else await job.moveToCompleted(null, "token", false);
  }
  await worker.close();
  return names;
}

async function main() {
  const queue = new Queue(name, { connection });
  for await (const line of require("readline").createInterface({ input: process.stdin })) {
    const [method, ...values] = JSON.parse(line);
    console.log(JSON.stringify((await (method === "work" ? work(...values) : queue[method](...values))) ?? null));
  }
  process.exit(0);
}

main();
