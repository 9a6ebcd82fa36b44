// One HTTP exchange with one node, with the credentials of the client (rule K1).

import { readFileSync, statSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { createSecureContext } from "node:tls";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "./clock.js";
import { CoorddError, messageOf } from "./errors.js";
import type { Endpoint, Settings } from "./settings.js";
import { ignore, onAbort } from "./waiting.js";

const MAX_ANSWER_BYTES = 32 << 20;
const AGENT_OPTIONS = { keepAlive: true, maxFreeSockets: 64, timeout: 15_000 };

export interface HttpRequest {
  path: string;
  headers: Record<string, string>;
  /** A request without a body is a GET. */
  body: string | undefined;
  timeout: number;
  signal: AbortSignal | undefined;
}

/** An answer, or why there is none. Without a connection, the node cannot have seen the request. */
export type HttpResult =
  | { status: number; headers: http.IncomingHttpHeaders; body: string }
  | { fault: string; connected: boolean };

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

  /** Sends a request once. A timeout and an abort are faults like any other. */
  exchange({ host, port }: Endpoint, { path, headers, body, timeout, signal }: HttpRequest): Promise<HttpResult> {
    const token = this.#token();
    const method = body === undefined ? "GET" : "POST";
    const request = (this.#tls ? https : http).request({ agent: this.#agent(), host, port, method, path, headers });
    if (token !== undefined) request.setHeader("Authorization", `Bearer ${token}`);
    if (body !== undefined) request.setHeader("Content-Type", "application/json");
    return new Promise((resolve) => {
      let connected = false;
      let forget = ignore;
      const finish = (result: HttpResult): void => {
        clearTimeout(timer);
        clearImmediate(expiry);
        forget();
        resolve(result);
      };
      const fail = (error: unknown): void => {
        finish({ fault: messageOf(error), connected });
        request.destroy();
      };
      // After a blocked event loop, timers run before sockets are read. The answer may be there already.
      let expiry: NodeJS.Immediate | undefined;
      const timer = setTimeout(() => (expiry = setImmediate(fail, `no answer in ${Math.round(timeout)} ms`)), timeout).unref();
      request.on("error", fail);
      request.on("socket", (socket) => {
        socket.unref();
        if (request.reusedSocket) connected = true;
        else socket.once(this.#tls ? "secureConnect" : "connect", () => (connected = true));
      });
      request.on("response", (response) => void read(response).then(finish, fail));
      request.end(body);
      forget = onAbort(signal, () => fail("aborted"));
    });
  }

  close(): void {
    this.#agent().destroy();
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

function parseToken(content: Buffer): string {
  const bigEndian = content[0] === 0xfe && content.length % 2 === 0;
  const utf16 = bigEndian || content[0] === 0xff; // by its byte order mark, which trim removes
  const token = (bigEndian ? Buffer.from(content).swap16() : content).toString(utf16 ? "utf16le" : "utf8").trim();
  if (!/^[!-~]+$/.test(token)) throw new Error("the token must be one line of ASCII without spaces");
  return token;
}

/**
 * Builds a value from files, and returns a function that builds it again whenever they have changed.
 * While the files are unusable, as in the middle of their replacement, the last value stays.
 */
function fromFiles<T>(paths: (string | undefined)[], build: (contents: (Buffer | undefined)[]) => T): () => T {
  const versionOf = (path: string): string => {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino}/${size}/${ctimeMs}`;
  };
  const named = paths.filter((path) => path !== undefined);
  let last: { version: string; value: T } | undefined;
  const current = (): T => {
    try {
      const version = named.map(versionOf).join();
      if (version !== last?.version) {
        last = { version, value: build(paths.map((path) => (path === undefined ? undefined : readFileSync(path)))) };
      }
    } catch (cause) {
      if (!last) throw new CoorddError(`read ${named.join(", ")}: ${messageOf(cause)}`, { cause });
    }
    return last.value;
  };
  current();
  return current;
}
