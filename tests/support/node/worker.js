// Usage: node worker.js PACKAGE PORT QUEUE COUNT succeed|fail|bugs|flow
// Runs COUNT jobs with a real BullMQ worker, and prints each as a line of JSON.
const [library, port, name, count, mode] = process.argv.slice(2);
const { FlowProducer, Queue, Worker } = require(library);
const connection = { host: "127.0.0.1", port: Number(port) };

async function run(job) {
  console.log(JSON.stringify({ id: job.id, name: job.name, data: job.data, attempts: job.opts.attempts }));
  if (mode === "fail" || mode === "flow") throw new Error("broken consumer");
  if (mode === "bugs" && job.data.order % 3 === 0) job.data.customer.email;
  if (mode === "bugs") throw new RangeError(`order ${job.data.order} of ann@example.com is too large`);
}

async function main() {
  await new Queue(name, { connection }).getJobCounts(); // opening the queue records BullMQ's version
  if (mode === "flow") {
    // Add a parent that fails with its child.
    const child = { name: "child", queueName: name, opts: { jobId: "child", failParentOnFailure: true } };
    await new FlowProducer({ connection }).add({ name: "parent", queueName: name, opts: { jobId: "parent" }, children: [child] });
  }
  let remaining = Number(count);
  if (remaining === 0) process.exit(0);
  const finished = () => --remaining === 0 && process.exit(0);
  new Worker(name, run, { connection }).on("completed", finished).on("failed", finished);
}

main();
