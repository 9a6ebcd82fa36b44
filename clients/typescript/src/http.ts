// One HTTP exchange with one node, with the credentials of the client (rule K1).

import * as http from "node:http";
import * as https from "node:https";
import { createSecureContext } from "node:tls";
import { fromFiles, parseToken } from "./credentials.js";
import { MAX_SHORT_REQUESTS } from "./descriptors.js";
import { messageOf } from "./errors.js";
import type { Node } from "./node.js";
import type { Endpoint, Settings } from "./settings.js";
import { untraced } from "./tracing.js";
import { abortable, afterSilence, ignore, onAbort, within } from "./waiting.js";

const MAX_ANSWER_BYTES = 32 << 20;
const AGENT_OPTIONS = { keepAlive: true, maxFreeSockets: MAX_SHORT_REQUESTS, timeout: 15_000 };

/** How long an address may take to accept a connection if the name has further ones, as in Node's own `connect`. */
const CONNECT_PATIENCE = 250;

export interface HttpRequest {
  path: string;
  headers: Record<string, string>;
  /** A request without a body is a GET. */
  body?: string | undefined;
  timeout: number;
  signal?: AbortSignal | undefined;
  /** Return an answer with status 200 after its first line. */
  stream?: boolean | undefined;
}

/** The further lines of a stream. Their owner must close them. */
export interface Lines {
  /** Rejects at the end of the stream. */
  next(): Promise<string>;
  close(): void;
}

/** An answer, or why there is none, and the address of the connection. Without one, the node cannot have seen the request. */
export type HttpResult = { address?: string } & (
  | { status: number; headers: http.IncomingHttpHeaders; body: string; rest?: Lines }
  | { fault: string; connected: boolean }
);

export class Connections {
  readonly #tls: boolean;
  readonly #agent: () => http.Agent;
  readonly #token: () => string | undefined;

  /** Throws if a file of the settings cannot be used. */
  constructor({ tls, caFile, certFile, keyFile, tokenFile }: Settings) {
    this.#tls = tls;
    this.#token = fromFiles([tokenFile], ([token]) => token && parseToken(token));
    this.#agent = fromFiles([caFile, certFile, keyFile], ([ca, cert, key]) => {
      if (!tls) return new http.Agent(AGENT_OPTIONS);
      if (ca?.includes("-----BEGIN") === false) throw new Error("the authority's file has no PEM certificate");
      const secureContext = createSecureContext({ ca, cert, key });
      return new https.Agent({ ...AGENT_OPTIONS, secureContext, rejectUnauthorized: true });
    });
  }

  /** Sends a request once, to the first address that accepts a connection. A timeout and an abort are faults like any other. */
  async exchange(node: Node, request: HttpRequest): Promise<HttpResult> {
    try {
      if (node.addresses.length === 0) await within(request.timeout, abortable(node.resolve(), request.signal));
    } catch (error) {
      return { fault: `look up ${node.endpoint.host}: ${messageOf(error)}`, connected: false };
    }
    const { addresses } = node;
    for (const address of addresses.slice(0, -1)) {
      const result = await this.#exchangeAt(node.endpoint, address, request, CONNECT_PATIENCE);
      if (!("fault" in result) || result.connected || request.signal?.aborted) return result;
      node.avoid(address);
    }
    return this.#exchangeAt(node.endpoint, addresses.at(-1) as string, request);
  }

  close(): void {
    this.#agent().destroy();
  }

  #exchangeAt(endpoint: Endpoint, address: string, given: HttpRequest, patience?: number): Promise<HttpResult> {
    const { body, timeout, signal, stream } = given;
    const request = this.#begin(endpoint, address, given);
    return new Promise((resolve) => {
      let connected = false;
      const cleanups: (() => void)[] = [];
      const finish = (result: HttpResult): void => {
        cleanups.forEach((cleanup) => cleanup());
        resolve(connected ? Object.assign(result, { address }) : result);
      };
      const fail = (error: unknown): void => {
        finish({ fault: messageOf(error), connected });
        request.destroy();
      };
      cleanups.push(afterSilence(timeout, fail));
      request.on("error", fail);
      request.on("socket", (socket) => {
        socket.unref();
        connected = request.reusedSocket;
        if (connected) return;
        socket.once(this.#tls ? "secureConnect" : "connect", () => (connected = true));
        if (patience !== undefined) socket.once("connect", afterSilence(patience, fail));
      });
      request.on("response", (response) => void (stream && response.statusCode === 200 ? readLine : read)(response).then(finish, fail));
      request.end(body);
      cleanups.push(onAbort(signal, () => fail("aborted")));
    });
  }

  #begin({ address: name, port }: Endpoint, host: string, { path, headers: given, body }: HttpRequest): http.ClientRequest {
    const headers: Record<string, string> = { Host: name, ...given }; // TLS checks the certificate for this name
    const token = this.#token();
    if (token !== undefined) headers.Authorization = `Bearer ${token}`;
    if (body !== undefined) headers["Content-Type"] = "application/json";
    const options = { agent: this.#agent(), host, port, method: body === undefined ? "GET" : "POST", path, headers };
    return untraced(() => (this.#tls ? https : http).request(options));
  }
}

function read(response: http.IncomingMessage): Promise<HttpResult> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    response.on("error", reject);
    response.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > MAX_ANSWER_BYTES) reject(new Error("the answer is too large"));
      else chunks.push(chunk);
    });
    response.on("end", () => {
      resolve({ status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks).toString() });
    });
  });
}

/** Reads the first line. It reads further ones only on demand, so that a slow program does not fill its memory. */
async function readLine(response: http.IncomingMessage): Promise<HttpResult> {
  const chunks: AsyncIterator<string> = response.on("error", ignore).setEncoding("utf8")[Symbol.asyncIterator]();
  let text = "";
  const next = async (): Promise<string> => {
    while (!text.includes("\n")) {
      if (text.length > MAX_ANSWER_BYTES) throw new Error("the answer is too large");
      const chunk = await chunks.next();
      if (chunk.done && text === "") throw new Error("the stream has ended");
      text += chunk.done ? "\n" : chunk.value;
    }
    const line = text.slice(0, text.indexOf("\n"));
    text = text.slice(line.length + 1);
    return line;
  };
  return { status: 200, headers: response.headers, body: await next(), rest: { next, close: () => response.destroy() } };
}
