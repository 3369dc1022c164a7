// pg-boss with batches of 500. After a full batch, it fetches the next immediately.
import { countJob, require, role, timeBatches, url } from "./child.mjs";

const { PgBoss } = require("pg-boss");
const boss = new PgBoss({ connectionString: url, useListenNotify: true });
boss.on("error", console.error);
await boss.start();

if (role === "enqueue") {
  await boss.createQueue("bench");
  await timeBatches((numbers) => boss.insert("bench", numbers.map((n) => ({ data: { n } }))));
} else {
  const polling = { pollingIntervalSeconds: 0.5, batchSize: 500, burstWhenBatchFull: true };
  await boss.work("bench", polling, async (batch) => batch.forEach(countJob));
}
