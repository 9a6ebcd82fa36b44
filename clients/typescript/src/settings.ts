// The options of a client, and their defaults from the environment (rule K1).

import { isIPv4 } from "node:net";
import { basename, resolve } from "node:path";
import tls from "node:tls";
import * as check from "./check.js";
import { type LastValid, parseToken } from "./credentials.js";

/**
 * Client settings. Durations are in ms. If `endpoints` is set, the client ignores the environment variables for certificates, keys
 * and tokens.
 */
export interface ClientOptions {
  /**
   * The nodes' `host:port` addresses, as an array or a comma-separated string. Default: `COORD_ENDPOINTS`, or
   * `127.0.0.1:7600`.
   */
  endpoints?: string | readonly string[] | undefined;
  /** The lease duration, from 500 ms to 24 h. If the process dies, its holds are freed after this time. Default: 10 s. */
  ttl?: number | undefined;
  /** The holder name that other clients see. Default: the program's file name. */
  name?: string | undefined;
  /**
   * How long a call keeps retrying while no node responds. Use Infinity to retry forever. Default: 30 s. If the client
   * has never reached the cluster, it retries for at most 5 s, or 15 s if its attempts time out.
   */
  outageLimit?: number | undefined;
  /** A PEM file containing the CA certificate used to verify nodes. Enables TLS. Default: `COORD_CACERT`. */
  caFile?: string | undefined;
  /** A PEM file containing the client certificate. Enables TLS. Default: `COORD_CERT`. */
  certFile?: string | undefined;
  /** A PEM file containing the client's private key. Default: `COORD_KEY`. */
  keyFile?: string | undefined;
  /** A file containing a bearer token. Default: `COORD_TOKEN_FILE`. Without a file, the client uses the token in `COORD_TOKEN`. */
  tokenFile?: string | undefined;
  /**
   * Enables TLS without a `caFile`, using Node's trusted CAs. If you use `tls.setDefaultCACertificates`, call it before
   * creating the client.
   */
  tls?: boolean | undefined;
  /** Allows plaintext connections to remote hosts. A token is never sent to a remote host without TLS. */
  insecure?: boolean | undefined;
  /** The expected cluster ID. Nodes from other clusters are ignored. Default: `COORD_CLUSTER`. */
  cluster?: string | undefined;
  /**
   * If true, calls reject with a DeadlockError instead of deadlocking. The client assumes that you await every call
   * made inside a hold's callback or `await using` block. If you do not await such a call, it might report a false
   * deadlock. Default: false.
   */
  detectDeadlocks?: boolean | undefined;
}

/** @internal */
export interface Endpoint {
  address: string;
  host: string;
  port: number;
}

/** @internal Checked options. They are plain data, because the renewal thread gets a copy. */
export interface Settings extends Pick<ClientOptions, "caFile" | "certFile" | "keyFile" | "tokenFile" | "cluster"> {
  endpoints: Endpoint[];
  ttl: number;
  name: string;
  outageLimit: number;
  tls: boolean;
  /** The value of COORD_TOKEN, unless there is a token file. */
  token: string | undefined;
  lastValid: LastValid;
  /** The CAs to trust without a `caFile`. `tls.setDefaultCACertificates` affects only the thread that calls it. */
  defaultCAs?: string[] | undefined;
  detectDeadlocks: boolean;
  /** Set for the default client, which the program cannot replace when its cluster is replaced. */
  followsAnyCluster?: boolean;
}

const OPTIONS = ["endpoints", "ttl", "name", "outageLimit", "caFile", "certFile", "keyFile", "tokenFile", "tls", "insecure", "cluster", "detectDeadlocks"] as const;

/** @internal */
export function settingsOf(given: ClientOptions | undefined): Settings {
  const options = check.options(given, OPTIONS);
  const inherited = (variable: string): string | undefined => (options.endpoints ? undefined : environment(variable));
  const files = {
    caFile: pathOf("caFile", options.caFile ?? inherited("COORD_CACERT")),
    certFile: pathOf("certFile", options.certFile ?? inherited("COORD_CERT")),
    keyFile: pathOf("keyFile", options.keyFile ?? inherited("COORD_KEY")),
    tokenFile: pathOf("tokenFile", options.tokenFile ?? inherited("COORD_TOKEN_FILE")),
  };
  const token = files.tokenFile === undefined ? inherited("COORD_TOKEN") : undefined;
  const settings = {
    ...files,
    token: token && parseToken("COORD_TOKEN", token),
    lastValid: new Map(),
    endpoints: parseEndpoints(options.endpoints ?? inherited("COORD_ENDPOINTS") ?? "127.0.0.1:7600"),
    ttl: check.number("ttl (ms)", options.ttl ?? 10_000, 500, check.DAY),
    name: check.text("name", options.name ?? basename(process.argv[1] ?? "node"), 1024),
    outageLimit: check.number("outageLimit (ms)", options.outageLimit ?? 30_000, 0, Infinity),
    tls: check.flag("tls", options.tls) || files.caFile !== undefined || files.certFile !== undefined,
    detectDeadlocks: check.flag("detectDeadlocks", options.detectDeadlocks),
    cluster: options.cluster ?? environment("COORD_CLUSTER"),
  };
  if ((files.certFile === undefined) !== (files.keyFile === undefined)) {
    throw new TypeError("set both certFile (COORD_CERT) and keyFile (COORD_KEY), or neither");
  }
  if (settings.cluster !== undefined && !/^[!-~]+$/.test(check.text("cluster", settings.cluster, 256))) {
    throw new TypeError(`cluster ${check.show(settings.cluster)} is not a valid cluster ID; to find the ID, run: coordctl status`);
  }
  if (!settings.tls) checkPlainText(settings, check.flag("insecure", options.insecure));
  return { ...settings, defaultCAs: settings.tls && files.caFile === undefined ? tls.getCACertificates() : undefined };
}

function environment(variable: string): string | undefined {
  return process.env[variable] || undefined;
}

/** Returns an absolute path, because the file is read again later, perhaps from another directory. */
function pathOf(what: string, path: string | undefined): string | undefined {
  if (/^eyJ.*\.eyJ/.test(path ?? "")) throw new TypeError(`${what} is a token instead of a file name; pass it in COORD_TOKEN`);
  return path === undefined ? undefined : resolve(check.text(what, path, 4096));
}

function parseEndpoints(endpoints: unknown): Endpoint[] {
  const list: unknown = typeof endpoints === "string" ? endpoints.split(/[\s,]+/).filter(Boolean) : endpoints;
  if (!Array.isArray(list) || list.length === 0) {
    throw new TypeError(`endpoints must name at least one host:port, not ${check.show(endpoints)}`);
  }
  return list.map((item) => {
    const address = check.text("an endpoint", item, 512).trim();
    const match = /^(?:\[([\da-f:.]+)\]|([\w.-]+)):(\d+)$/i.exec(address);
    const host = match?.[1] ?? match?.[2];
    const port = Number(match?.[3]);
    if (host === undefined || port < 1 || port > 65_535) {
      throw new TypeError(`the endpoint ${check.show(address)} must be host:port, such as 127.0.0.1:7600`);
    }
    return { address, host, port };
  });
}

function checkPlainText(settings: Settings, insecure: boolean): void {
  const remote = settings.endpoints.find(({ host }) => !isLoopback(host))?.address;
  if (remote === undefined) return;
  if (settings.tokenFile !== undefined || settings.token !== undefined) {
    throw new TypeError(`cannot send a token to ${remote} without TLS; set caFile (COORD_CACERT) or tls`);
  }
  if (!insecure) {
    throw new TypeError(`${remote} is not on this machine; set caFile (COORD_CACERT) or tls, or set insecure to connect without TLS`);
  }
}

function isLoopback(host: string): boolean {
  return host.toLowerCase() === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
}
