// The token and the TLS files of a client (rule K1). They are read synchronously, so that no renewal waits for
// libuv's thread pool.

import { readFileSync, statSync } from "node:fs";
import tls from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { CoorddError, messageOf } from "./errors.js";

/** Returns the CAs, unless they are this thread's defaults. An explicit list would disable OpenSSL's store, which Node cannot list. */
export function unlessDefault(cas: string[] | undefined): string[] | undefined {
  return cas && !isDeepStrictEqual(cas, tls.getCACertificates()) ? cas : undefined;
}

/** Returns the token in a text. Its error names the origin, and never includes the text. */
export function parseToken(origin: string, text: string): string {
  const token = text.trim();
  if (!/^[!-~]+$/.test(token)) throw new TypeError(`${origin} must be one line of ASCII without spaces`);
  return token;
}

export function parseTokenFile(content: Buffer): string {
  const bigEndian = content[0] === 0xfe && content.length % 2 === 0;
  const utf16 = bigEndian || content[0] === 0xff; // by its byte order mark, which trim removes
  return parseToken("the token", (bigEndian ? Buffer.from(content).swap16() : content).toString(utf16 ? "utf16le" : "utf8"));
}

/** The last valid contents of a client's files, by path. They let the renewal thread start while a file is being replaced. */
export type LastValid = Map<string, Uint8Array>;

/**
 * Builds a value from files, and returns a function that builds it again whenever they have changed.
 * While the files are unusable, as in the middle of their replacement, the last value stays.
 */
export function fromFiles<T>(paths: (string | undefined)[], lastValid: LastValid, build: (contents: (Buffer | undefined)[]) => T): () => T {
  const versionOf = (path: string): string => {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino}/${size}/${ctimeMs}`;
  };
  const named = paths.filter((path) => path !== undefined);
  let last: { version: string; value: T } | undefined;
  const load = (version: string, read: (path: string) => Buffer): NonNullable<typeof last> => {
    const contents = new Map(named.map((path) => [path, read(path)]));
    const value = build(paths.map((path) => (path === undefined ? undefined : contents.get(path))));
    contents.forEach((content, path) => lastValid.set(path, content));
    return { version, value };
  };
  const current = (): T => {
    try {
      const version = named.map(versionOf).join();
      if (version !== last?.version) last = load(version, (path) => readFileSync(path));
    } catch (cause) {
      if (!named.every((path) => lastValid.has(path))) throw new CoorddError(`read ${named.join(", ")}: ${messageOf(cause)}`, { cause });
      last ??= load("", (path) => Buffer.from(lastValid.get(path) as Uint8Array));
    }
    return last.value;
  };
  const first = current();
  return named.length > 0 ? current : () => first;
}
