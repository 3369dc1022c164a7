// Shared by the Node.js queues' processes. child.py describes their arguments and output.
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

// The packages are installed outside the source tree, where import does not look.
export const require = createRequire(`${process.env.BENCH_NODE}/package.json`);
export const [role, url] = process.argv.slice(2);

const BATCH = 1000;
const count = Number(process.argv[4]);
const monotonic = () => Number(process.hrtime.bigint()) / 1e9;
let started = 0;
let firstStart = 0;

export function countJob() {
  firstStart ||= monotonic();
  if (++started === count) writeFileSync("first-start", String(firstStart));
}

export async function timeBatches(enqueue) {
  const startedAt = monotonic();
  for (let first = 0; first < count; first += BATCH) {
    await enqueue(Array.from({ length: Math.min(BATCH, count - first) }, (_, index) => first + index));
  }
  console.log(count / (monotonic() - startedAt));
  process.exit(0);
}
