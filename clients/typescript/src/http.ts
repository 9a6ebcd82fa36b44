// One HTTP exchange with one node, with the credentials of the client (rule K1), on a connection that is kept for the next.

import * as net from "node:net";
import * as tls from "node:tls";
import { Connection, type ExchangeOptions, type HttpResult } from "./connection.js";
import { fromFiles, parseToken } from "./credentials.js";
import { MAX_SHORT_REQUESTS } from "./descriptors.js";
import { messageOf } from "./errors.js";
import type { Node } from "./node.js";
import type { Endpoint, Settings } from "./settings.js";
import { untraced } from "./tracing.js";
import { abortable, within } from "./waiting.js";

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

  /** Throws if a file of the settings cannot be used. */
  constructor({ tls: secure, caFile, certFile, keyFile, tokenFile }: Settings) {
    this.#authorization = fromFiles([tokenFile], ([token]) => header("Authorization", token && `Bearer ${parseToken(token)}`));
    this.#secureContext = fromFiles([caFile, certFile, keyFile], ([ca, cert, key]) => {
      if (ca?.includes("-----BEGIN") === false) throw new Error("the CA file contains no PEM certificate");
      return secure ? tls.createSecureContext({ ca, cert, key }) : undefined;
    });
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

  /** Ends the requests at all other nodes. */
  closeOthers(leader: Node): void {
    for (const [connection, endpoint] of this.#open) if (endpoint !== leader.endpoint) connection.close(LEADER_CHANGED);
  }

  async #exchangeByName(node: Node, request: HttpRequest): Promise<HttpResult> {
    try {
      if (node.addresses.length === 0) await within(request.timeout, abortable(node.resolve(), request.signal));
    } catch (error) {
      return { address: undefined, fault: `look up ${node.endpoint.host}: ${messageOf(error)}` };
    }
    const { addresses } = node;
    for (const address of addresses.slice(0, -1)) {
      const result = await this.#exchangeAt(node.endpoint, address, request, CONNECT_PATIENCE);
      if (!("fault" in result) || result.address !== undefined || result.fault === LEADER_CHANGED || request.signal?.aborted) return result;
      node.avoid(address);
    }
    return this.#exchangeAt(node.endpoint, addresses.at(-1) as string, request);
  }

  #exchangeAt(endpoint: Endpoint, address: string, request: HttpRequest, patience = request.connectTimeout): Promise<HttpResult> {
    const { path, headers, body } = request;
    if (/[^!-~]/.test(path)) throw new TypeError(`the path ${JSON.stringify(path)} contains unescaped characters`);
    const head = `${path} HTTP/1.1\r\nHost: ${endpoint.address}\r\n${headers}${this.#authorization()}`;
    const text =
      body === undefined
        ? `GET ${head}\r\n`
        : `POST ${head}Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
    const origin = this.#originOf(endpoint, address);
    while (origin.idle.at(-1)?.stale) origin.idle.pop()?.close();
    return (origin.idle.pop() ?? this.#connect(endpoint, origin, patience)).exchange(text, request);
  }

  #originOf(endpoint: Endpoint, address: string): Origin {
    const secureContext = this.#secureContext();
    const last = this.#origins.get(endpoint);
    if (last?.address === address && last.secureContext === secureContext) return last;
    for (const connection of last?.idle.splice(0) ?? []) connection.close();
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
      },
    };
    const connection = new Connection((onread) => untraced(() => dial(endpoint, origin, onread)), address, events, patience);
    this.#open.set(connection, endpoint);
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
