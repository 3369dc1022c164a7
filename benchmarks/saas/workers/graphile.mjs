// A graphile-worker process, with a local queue and batched completions. The file names are those of __init__.py.
// Usage: node graphile.mjs PACKAGES [URL]. With a URL, it only creates the schema.
import crypto from "node:crypto";
import fs from "node:fs";
import { createRequire } from "node:module";
import tls from "node:tls";

const [packages, migrationUrl] = process.argv.slice(2);
const require = createRequire(`${packages}/package.json`);
const { run, runMigrations, Logger } = require("graphile-worker");
const { Agent } = require("undici");
const logger = new Logger(() => () => {});

function jobTask() {
  const starts = new Float64Array(fs.statSync("start-times").size / 8);
  let remaining = starts.length;
  return async ({ n }) => {
    starts[n] = Number(process.hrtime.bigint()) / 1e9;
    if (--remaining === 0) fs.writeFileSync("start-times", starts, { flag: "r+" }); // Node.js has no mmap
  };
}

function webhookTask(lookupMs) {
  const encryptionKey = Buffer.from(process.env.BENCH_ENCRYPTION_KEY, "base64");
  const endpointQuery = { name: "endpoint", text: "SELECT url, nonce, secret FROM endpoint WHERE tenant = $1" };
  const agent = new Agent({
    keepAliveTimeout: 50_000, // for receivers that announce no timeout
    connect: {
      secureContext: tls.createSecureContext({ ca: fs.readFileSync(process.env.SSL_CERT_FILE) }),
      lookup: (host, options, done) => setTimeout(done, lookupMs, null, [{ address: "127.0.0.1", family: 4 }]),
    },
  });

  function decrypt({ nonce, secret }) {
    const cipher = crypto.createDecipheriv("aes-256-gcm", encryptionKey, nonce).setAuthTag(secret.subarray(-16));
    return Buffer.concat([cipher.update(secret.subarray(0, -16)), cipher.final()]);
  }

  return async ({ tenant, body }, { job, withPgClient }) => {
    const [endpoint] = (await withPgClient((client) => client.query({ ...endpointQuery, values: [tenant] }))).rows;
    const { origin, pathname: path } = new URL(endpoint.url);
    const timestamp = String(Math.floor(Date.now() / 1000));
    const signature = crypto.createHmac("sha256", decrypt(endpoint)).update(`${job.id}.${timestamp}.${body}`);
    const headers = {
      "content-type": "application/json",
      "webhook-id": job.id,
      "webhook-timestamp": timestamp,
      "webhook-signature": `v1,${signature.digest("base64")}`,
    };
    const response = await agent.request({ origin, path, method: "POST", body, headers });
    await response.body.dump();
    if (response.statusCode !== 200) throw new Error(`the receiver responded with ${response.statusCode}`);
  };
}

if (migrationUrl) {
  await runMigrations({ connectionString: migrationUrl, logger });
} else {
  const options = JSON.parse(process.env.BENCH_WORKER);
  const batching = {
    localQueue: { size: Math.max(1000, options.concurrency + 1) },
    completeJobBatchDelay: 0,
    failJobBatchDelay: 0,
  };
  const worker = {
    logger,
    connectionString: options.url,
    concurrentJobs: options.concurrency,
    maxPoolSize: 25,
    ...(options.concurrency > 1 ? batching : { pollInterval: 1 }), // a named queue's next job waits for a poll
  };
  const taskList = options.receiver_port ? { webhook: webhookTask(options.lookup_s * 1000) } : { job_0: jobTask() };
  await run({ preset: { worker }, taskList });
  fs.appendFileSync("ready", ".");
}
