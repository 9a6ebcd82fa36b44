// The token and the TLS files of a client (rule K1). They are read synchronously, so that no renewal waits for
// libuv's thread pool.

import { readFileSync, statSync } from "node:fs";
import tls from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { CoorddError, messageOf } from "./errors.js";

/** Lists the CAs that this thread trusts by default, if the runtime can list them. */
export function defaultCAs(): string[] | undefined {
  return (tls as { getCACertificates?: () => string[] }).getCACertificates?.();
}

/** Returns the CAs, unless they are this thread's defaults. An explicit list would disable OpenSSL's store, which Node cannot list. */
export function unlessDefault(cas: string[] | undefined): string[] | undefined {
  return cas && !isDeepStrictEqual(cas, defaultCAs()) ? cas : undefined;
}

export function parseToken(content: Buffer): string {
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
export function fromFiles<T>(paths: (string | undefined)[], build: (contents: (Buffer | undefined)[]) => T): () => T {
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
  const first = current();
  return named.length > 0 ? current : () => first;
}
