// graphile-worker with a local queue and batched completions, as its performance guide recommends.
import { countJob, require, role, timeBatches, url } from "./child.mjs";

const { run, makeWorkerUtils, Logger } = require("graphile-worker");
const worker = {
  logger: new Logger(() => () => {}),
  connectionString: url,
  concurrentJobs: 48,
  maxPoolSize: 25,
  localQueue: { size: 1000 },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
};

if (role === "enqueue") {
  const utils = await makeWorkerUtils({ preset: { worker } });
  await utils.migrate();
  await timeBatches((numbers) => utils.addJobs(numbers.map((n) => ({ identifier: "noop", payload: { n } }))));
} else {
  await run({ preset: { worker }, noHandleSignals: true, taskList: { noop: async () => countJob() } });
}
