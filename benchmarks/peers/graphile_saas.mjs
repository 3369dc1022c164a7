// graphile-worker as a webhook sender: each job looks up its tenant's endpoint, signs the event and POSTs it.
// `node graphile_saas.mjs migrate` only creates the schema.
import crypto from "node:crypto";
import fs from "node:fs";
import { createRequire } from "node:module";

const need = createRequire(`${process.env.REDRIVE_BENCH_NODE}/package.json`);
const { run, runMigrations, Logger } = need("graphile-worker");
const { Agent } = need("undici");

const preset = {
  worker: {
    logger: new Logger(() => () => {}),
    connectionString: process.env.BENCH_URL,
    concurrentJobs: 200,
    maxPoolSize: 25,
    localQueue: { size: 500 },
    completeJobBatchDelay: 0,
    failJobBatchDelay: 0,
  },
};
const LOOKUP = { name: "endpoint", text: "SELECT url, secret FROM endpoint WHERE tenant = $1" };
const agent = new Agent({ connections: 1, headersTimeout: 15_000 });

async function hook({ tenant, body }, helpers) {
  const { rows } = await helpers.withPgClient((client) => client.query({ ...LOOKUP, values: [tenant] }));
  const { origin, pathname: path } = new URL(rows[0].url);
  const key = Buffer.from(rows[0].secret.replace(/^whsec_/, ""), "base64");
  const id = String(helpers.job.id);
  const timestamp = String(Math.floor(Date.now() / 1000));
  const signature = crypto.createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64");
  const headers = {
    "content-type": "application/json",
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": `v1,${signature}`,
  };
  const response = await agent.request({ origin, path, method: "POST", body, headers });
  await response.body.dump();
  if (response.statusCode !== 200) throw new Error(`the receiver responded with ${response.statusCode}`);
}

if (process.argv[2] === "migrate") {
  await runMigrations({ preset });
} else {
  // As announce_start in saas_rig.py. hrtime is CLOCK_MONOTONIC.
  fs.appendFileSync("worker-starts", `${Number(process.hrtime.bigint()) / 1e9}\n`);
  await run({ preset, noHandleSignals: true, taskList: { hook } });
}
