// One HTTP exchange with one node, with the credentials of the client (rule K1), on a connection that is kept for the next.

import * as net from "node:net";
import * as tls from "node:tls";
import { monotonic } from "./clock.js";
import { Connection, type ExchangeOptions, type HttpResult } from "./connection.js";
import { fromFiles, parseTokenFile, unlessDefault } from "./credentials.js";
import { MAX_SHORT_REQUESTS } from "./descriptors.js";
import { messageOf } from "./errors.js";
import type { Node } from "./node.js";
import { PauseDetector } from "./pause.js";
import type { Endpoint, Settings } from "./settings.js";
import { untraced } from "./tracing.js";
import { abortable, within } from "./waiting.js";

/** The range of an attempt's timeout, not counting the time that the node may wait (rule K3). */
export const MIN_TIMEOUT = 3000;
export const MAX_TIMEOUT = 12_000;

/** How long an address may take to accept a connection if the name has further ones, as in Node's own `connect`. */
const CONNECT_PATIENCE = 250;

/** The fault of a request that `closeOthers` has ended. Its node has not failed (rule K19). */
export const LEADER_CHANGED = "the leader changed";

export interface HttpRequest extends ExchangeOptions {
  path: string;
  /** Results of `header`, joined. */
  headers: string;
  /** A request without a body is a GET. */
  body?: string | undefined;
  connectTimeout?: number;
  /** The part of the timeout for which the node may delay its response on purpose. */
  wait?: number | undefined;
}

/** Returns the line of a header, or nothing if it has no value. */
export function header(name: string, value: string | undefined): string {
  if (value === undefined) return "";
  if (/[\0\r\n]/.test(value)) throw new TypeError(`the header ${name} must be one line of text`);
  return `${name}: ${value}\r\n`;
}

/** The address of a node that was used last, and what is kept for further requests to it with the same certificates. */
interface Origin {
  address: string;
  secureContext: tls.SecureContext | undefined;
  /** Lets the next TLS handshake be a short one. */
  session: Buffer | undefined;
  idle: Connection[];
}

export class Connections {
  readonly #secureContext: () => tls.SecureContext | undefined;
  readonly #authorization: () => string;
  readonly #origins = new Map<Endpoint, Origin>();
  readonly #open = new Map<Connection, Endpoint>();
  /** Set while any connection is open. */
  #pauses: PauseDetector | undefined;
  /** The minimum timeout on a new connection. It is 0 unless the last one was slow to set up. */
  #setupTimeout = 0;
  /** When the credentials were last loaded, on the monotonic clock. */
  #loadedAt = -Infinity;

  /** Throws if a file of the settings cannot be used. */
  constructor({ tls: secure, caFile, certFile, keyFile, tokenFile, token, lastValid, defaultCAs }: Settings) {
    const loaded = <T>(value: T): T => {
      this.#loadedAt = monotonic();
      return value;
    };
    this.#authorization = fromFiles([tokenFile], lastValid, ([content]) => {
      const current = content ? parseTokenFile(content) : token;
      return loaded(header("Authorization", current && `Bearer ${current}`));
    });
    this.#secureContext = fromFiles([caFile, certFile, keyFile], lastValid, ([ca, cert, key]) => {
      if (ca?.includes("-----BEGIN") === false) throw new Error("the CA file contains no PEM certificate");
      const trust = ca ? { ca, allowPartialTrustChain: true } : { ca: unlessDefault(defaultCAs) };
      return secure ? loaded(tls.createSecureContext({ ...trust, cert, key })) : undefined;
    });
  }

  /** Reloads the credentials, and reports whether they have changed since a time on the monotonic clock. */
  credentialsChangedSince(time: number): boolean {
    this.#authorization();
    this.#secureContext();
    return this.#loadedAt > time;
  }

  /** Whether a request or a stream is under way. */
  get busy(): boolean {
    return [...this.#open.keys()].some(({ busy }) => busy);
  }

  /** Sends a request once, to the first address that accepts a connection. A timeout and an abort are faults like any other. */
  exchange(node: Node, request: HttpRequest): Promise<HttpResult> {
    const { addresses } = node;
    return addresses.length === 1 ? this.#exchangeAt(node.endpoint, addresses[0] as string, request) : this.#exchangeByName(node, request);
  }

  close(): void {
    for (const connection of this.#open.keys()) connection.close();
  }

  /** Makes the next request to the endpoint use a new connection and a full TLS handshake. */
  reset(endpoint: Endpoint): void {
    for (const connection of this.#origins.get(endpoint)?.idle.splice(0) ?? []) connection.close();
    this.#origins.delete(endpoint);
  }

  /** Whether a request to the node would reuse a connection. */
  hasIdle({ endpoint }: Node): boolean {
    return this.#origins.get(endpoint)?.idle.some(({ stale }) => !stale) ?? false;
  }

  /** Closes the connections to all other nodes, except for the idle ones to the node that has just reported the leader. */
  closeOthers(leader: Node, polled: Node): void {
    for (const [connection, endpoint] of this.#open) {
      if (endpoint !== leader.endpoint && (connection.busy || endpoint !== polled.endpoint)) connection.close(LEADER_CHANGED);
    }
  }

  async #exchangeByName(node: Node, request: HttpRequest): Promise<HttpResult> {
    try {
      if (node.addresses.length === 0) await within(request.timeout, abortable(node.resolve(), request.signal));
    } catch (error) {
      return { address: undefined, fault: `look up ${node.endpoint.host}: ${messageOf(error)}` };
    }
    const { addresses } = node;
    const end = monotonic() + request.timeout;
    const isFinal = (result: HttpResult): boolean =>
      !("fault" in result) || result.address !== undefined || result.fault === LEADER_CHANGED || request.signal?.aborted === true;
    let slow: string | undefined;
    for (const address of addresses.slice(0, -1)) {
      const began = monotonic();
      const result = await this.#exchangeAt(node.endpoint, address, request, CONNECT_PATIENCE);
      if (isFinal(result)) return result;
      if (monotonic() - began >= CONNECT_PATIENCE) slow ??= address;
      node.avoid(address);
    }
    const result = await this.#exchangeAt(node.endpoint, addresses.at(-1) as string, request);
    const timeout = end - monotonic();
    if (isFinal(result) || slow === undefined || timeout <= 0) return result;
    node.avoid(addresses.at(-1));
    return this.#exchangeAt(node.endpoint, slow, { ...request, timeout }); // it might only be far away
  }

  #exchangeAt(endpoint: Endpoint, address: string, request: HttpRequest, patience = request.connectTimeout): Promise<HttpResult> {
    const { path, headers, body } = request;
    if (/[^!-~]/.test(path)) throw new TypeError(`the path ${JSON.stringify(path)} contains unescaped characters`);
    const head = `${path} HTTP/1.1\r\nHost: ${endpoint.address}\r\n${headers}${this.#authorization()}`;
    const text =
      body === undefined
        ? `GET ${head}\r\n`
        : `POST ${head}Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
    this.#pauses?.check();
    const origin = this.#originOf(endpoint, address);
    while (origin.idle.at(-1)?.stale) origin.idle.pop()?.close();
    return origin.idle.pop()?.exchange(text, request) ?? this.#firstExchange(this.#connect(endpoint, origin, patience), text, request);
  }

  /** Allows for a slow setup, which a proxy can hide by accepting the connection before it has reached the node. */
  async #firstExchange(connection: Connection, text: string, request: HttpRequest): Promise<HttpResult> {
    const { timeout, wait = 0 } = request;
    const began = monotonic();
    const result = await connection.exchange(text, { ...request, timeout: Math.max(timeout, this.#setupTimeout + wait) });
    const elapsed = monotonic() - began;
    if (wait === 0 && "status" in result) this.#setupTimeout = elapsed > MIN_TIMEOUT ? Math.min(2 * elapsed, MAX_TIMEOUT) : 0;
    return result;
  }

  #originOf(endpoint: Endpoint, address: string): Origin {
    const secureContext = this.#secureContext();
    const last = this.#origins.get(endpoint);
    if (last?.address === address && last.secureContext === secureContext) return last;
    this.reset(endpoint);
    const origin = { address, secureContext, session: undefined, idle: [] };
    this.#origins.set(endpoint, origin);
    return origin;
  }

  #connect(endpoint: Endpoint, origin: Origin, patience: number | undefined): Connection {
    const { address, idle } = origin;
    const events = {
      idle: (): void => {
        if (idle.length < MAX_SHORT_REQUESTS && this.#origins.get(endpoint) === origin) idle.push(connection);
        else connection.close();
      },
      closed: (): void => {
        this.#open.delete(connection);
        if (idle.includes(connection)) idle.splice(idle.indexOf(connection), 1);
        if (this.#open.size > 0) return;
        this.#pauses?.close();
        this.#pauses = undefined;
      },
    };
    const connection = new Connection((onread) => untraced(() => dial(endpoint, origin, onread)), address, events, patience);
    this.#open.set(connection, endpoint);
    // A load balancer may have dropped the connections of a frozen process without closing them.
    this.#pauses ??= new PauseDetector(() => this.#origins.forEach((_, each) => this.reset(each)));
    return connection;
  }
}

function dial({ host: name, port }: Endpoint, origin: Origin, onread: net.OnReadOpts): net.Socket {
  const { address: host, secureContext, session } = origin;
  const options = { host, port, onread };
  if (!secureContext) return net.connect(options);
  const servername = net.isIP(name) ? undefined : name; // TLS checks the certificate for this name, or else for the address
  return tls
    .connect({ ...options, servername, secureContext, session, rejectUnauthorized: true })
    .on("session", (next) => (origin.session = next))
    .on("error", () => (origin.session = undefined));
}
