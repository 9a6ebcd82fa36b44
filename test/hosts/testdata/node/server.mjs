// A web server. The test also converts it to CommonJS, bundles it, and runs it inside Vitest.
import { createServer } from "node:http";
import { Client } from "coordd";
import * as billing from "./billing.mjs";

// The sample begins.
const client = new Client({ ttl: 30_000 });

const server = createServer(async (request, response) => {
  const shop = request.url.slice(1);
  try {
    const number = await client.locks.request(`numbers/${shop}`, ({ token }) => billing.nextNumber(token));
    await client.semaphore(`printers/${shop}`, 4).request(({ slot, signal }) => billing.printInvoice(number, slot, signal));
    response.end(String(number));
  } catch (error) {
    response.writeHead(503).end(String(error));
  }
});

process.once("SIGTERM", () => server.close(() => client.close()));
// The sample ends.

billing.holdUntilExit(client);
server.listen(process.env.PORT, "127.0.0.1");

export { client, server };
