// A client whose types come from redrive's OpenAPI file: publishes an event and prints its deliveries.
//
//   npm install && npm run client && npm run build
//   REDRIVE_URL=http://127.0.0.1:8787 REDRIVE_TOKEN=redrive_... node build/shop.js A-1
import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

declare const process: { env: Record<string, string | undefined>; argv: string[] };

const redrive = createClient<paths>({
  baseUrl: `${process.env.REDRIVE_URL}/api/v1`,
  headers: { Authorization: `Bearer ${process.env.REDRIVE_TOKEN}` },
});

/** Return the response data, or throw its error. Branch on the error code, not the message. */
function checked<T>(answer: { data?: T; error?: components["schemas"]["Error"] }): T {
  if (answer.error) throw new Error(`${answer.error.error.code}: ${answer.error.error.message}`);
  return answer.data as T;
}

const order = process.argv[2] ?? "A-1";
const published = checked(
  await redrive.POST("/events", {
    body: { events: [{ event_type: "order.paid", event_id: order, payload: { order, total_cents: 4200 } }] },
  }),
);
for (const event of published.items) {
  console.log(event.created ? "published" : "published before", event.deliveries.length);
  for (const delivery of event.deliveries) {
    const found = checked(await redrive.GET("/deliveries/{delivery}", { params: { path: { delivery } } }));
    console.log(found.disposition, found.attempt, "of", found.max_attempts);
  }
}
