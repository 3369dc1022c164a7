// Every customer's HTTPS endpoint. Prints its port, and exits when its input ends.
// An empty input line prints the counters. A number first resets them, and makes that many endpoints respond with 429.
import crypto from "node:crypto";
import fs from "node:fs";
import https from "node:https";
import readline from "node:readline";

const { identity, responseMs, keepAliveS } = JSON.parse(process.argv[2]);
const counters = { delivered: 0, duplicates: 0, unsigned: 0, throttled: 0, handshakes: 0, last_delivered_at: 0 };
const messages = new Set();
let throttling = 0;

function isSigned(host, headers, body) {
  const key = crypto.hash("sha256", host, "buffer"); // as signing_key in receiver.py
  const content = `${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`;
  return headers["webhook-signature"] === `v1,${crypto.createHmac("sha256", key).update(content).digest("base64")}`;
}

// Count a request, and return the response's status and headers.
function receive({ headers, socket: { servername: host } }, body) {
  const endpoint = Number(host.match(/\d+/));
  const message = `${host} ${headers["webhook-id"]}`;
  if (endpoint < throttling) {
    counters.throttled++;
    return [429, { "retry-after": 900 }];
  }
  if (!isSigned(host, headers, body)) {
    counters.unsigned++;
  } else if (messages.has(message)) {
    counters.duplicates++;
  } else {
    messages.add(message);
    counters.delivered++;
    counters.last_delivered_at = Number(process.hrtime.bigint()) / 1e9; // the clock of Python's time.monotonic
  }
  // Servers differ, so only half of the endpoints announce their idle timeout.
  return [200, endpoint % 2 ? {} : { "keep-alive": `timeout=${keepAliveS}` }];
}

const pem = fs.readFileSync(identity);
const options = { key: pem, cert: pem, minVersion: "TLSv1.3", ecdhCurve: "X25519", keepAliveTimeout: keepAliveS * 1000 };
const server = https.createServer(options, (request, response) => {
  const chunks = [];
  request.on("data", (chunk) => chunks.push(chunk));
  request.on("end", () => {
    const [status, headers] = receive(request, Buffer.concat(chunks));
    // An explicit Connection header stops Node.js from adding its own Keep-Alive header.
    response.writeHead(status, { connection: "keep-alive", "content-length": 2, ...headers });
    setTimeout(() => response.end("{}"), responseMs);
  });
});
server.on("secureConnection", () => counters.handshakes++);
server.listen({ host: "127.0.0.1", port: 0, backlog: 4096 }, () => console.log(server.address().port));

readline
  .createInterface({ input: process.stdin })
  .on("line", (line) => {
    if (line) {
      server.closeAllConnections();
      messages.clear();
      for (const name in counters) counters[name] = 0;
      throttling = Number(line);
    }
    console.log(JSON.stringify(counters));
  })
  .on("close", () => process.exit());
