// Parses one response of HTTP/1.1 (RFC 9112), from a node or from a proxy in front of it. Its strings have one
// character for each byte (latin1), because each operation on a Buffer is a costly call into Node.

/** The limit for a head, as in node:http. It also applies to the size line of a chunk, and to a trailer field. */
const MAX_HEAD_BYTES = 16 << 10;

const STATUS_LINE = /^HTTP\/1\.[01] [1-9]\d\d(?: |$)/;
const FIELD = /^[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*$/;
const CHUNK_SIZE = /^[\da-f]{1,12}[\t ]*(?:;.*)?$/i;

export interface Head {
  readonly status: number;
  /** The names are in lower case. The values have no line breaks, so a request may repeat them. */
  readonly headers: ReadonlyMap<string, string>;
  /** The length of the body, or how its end is marked. */
  readonly length: number | "chunked" | "close";
  /** For how many ms the server takes a further request on the connection. */
  readonly keepAlive: number;
}

/** Within a second, the heads of a node differ only in their Content-Length. */
const recentHeads = new Map<string, Head>();
const MAX_RECENT_HEADS = 16;

export class ResponseParser {
  /** Set when the head of the final response has arrived. */
  head: Head | undefined;
  #expected: "head" | "body" | "chunk size" | "chunk" | "chunk end" | "trailer" | "nothing" = "head";
  /** The bytes that the body or the chunk still lacks. */
  #missing = 0;
  /** An incomplete head or line, or what has followed the response. */
  #unparsed = "";

  constructor(private readonly onBody: (part: string) => void) {}

  get complete(): boolean {
    return this.#expected === "nothing";
  }

  /** For how many ms the connection may be used again. */
  get keepAlive(): number {
    return this.head && this.complete && !this.#unparsed ? this.head.keepAlive : 0;
  }

  /** Takes the next bytes of the connection. It throws if they are not HTTP. */
  push(received: string): void {
    const data = this.#unparsed + received;
    let at = 0;
    while (at < data.length && !this.complete) {
      if (this.#missing > 0) {
        const part = data.slice(at, at + this.#missing);
        at += part.length;
        this.#missing -= part.length;
        if (this.#missing === 0) this.#expected = this.#expected === "chunk" ? "chunk end" : "nothing";
        this.onBody(part);
        continue;
      }
      const delimiter = this.head ? "\r\n" : "\r\n\r\n";
      const end = data.indexOf(delimiter, at);
      const text = data.slice(at, end < 0 ? data.length : end);
      if (text.length > MAX_HEAD_BYTES) throw new Error(`the response ${this.#expected} is too large`);
      if (end < 0 && !this.head && !"HTTP/".startsWith(text.slice(0, 5))) throw malformed("status line", text);
      if (end < 0) break;
      if (this.head) this.#onLine(text);
      else this.#onHead(text);
      at = end + delimiter.length;
    }
    this.#unparsed = data.slice(at);
  }

  /** Takes the orderly end of the connection. */
  end(): void {
    if (this.head?.length === "close") this.#expected = "nothing";
  }

  #onHead(text: string): void {
    let head = recentHeads.get(text);
    if (!head) {
      if (recentHeads.size === MAX_RECENT_HEADS) recentHeads.clear();
      recentHeads.set(text, (head = parseHead(text)));
    }
    if (head.status < 200) return;
    this.head = head;
    if (head.length === "chunked") {
      this.#expected = "chunk size";
    } else {
      this.#missing = head.length === "close" ? Infinity : head.length;
      this.#expected = this.#missing > 0 ? "body" : "nothing";
    }
  }

  #onLine(line: string): void {
    if (this.#expected === "trailer") {
      if (line === "") this.#expected = "nothing";
    } else if (this.#expected === "chunk size" && CHUNK_SIZE.test(line)) {
      this.#missing = parseInt(line, 16);
      this.#expected = this.#missing > 0 ? "chunk" : "trailer";
    } else if (this.#expected === "chunk end" && line === "") {
      this.#expected = "chunk size";
    } else {
      throw malformed(this.#expected, line);
    }
  }
}

function parseHead(text: string): Head {
  const lines = text.split("\r\n");
  const first = lines.shift() as string;
  const status = Number(first.slice(9, 12));
  if (!STATUS_LINE.test(first) || status === 101) throw malformed("status line", first);
  const headers = new Map<string, string>();
  for (const line of lines) {
    if (!FIELD.test(line)) throw malformed("header", line);
    const colon = line.indexOf(":");
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 1).trim();
    const earlier = headers.get(name);
    headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
  }
  const length = status === 204 || status === 304 ? 0 : lengthOf(headers);
  const closes = length === "close" || first.startsWith("HTTP/1.0") || /\bclose\b/i.test(headers.get("connection") ?? "");
  const seconds = /\btimeout=(\d+)/i.exec(headers.get("keep-alive") ?? "")?.[1] ?? Infinity;
  return { status, headers, length, keepAlive: closes ? 0 : Number(seconds) * 1000 };
}

/** Refuses an ambiguous length, with which a part of this answer could pass for the next one. */
function lengthOf(headers: Head["headers"]): Head["length"] {
  const encoding = headers.get("transfer-encoding");
  const length = headers.get("content-length");
  if (encoding !== undefined && encoding.toLowerCase() !== "chunked") throw malformed("Transfer-Encoding", encoding);
  if (length === undefined) return encoding ? "chunked" : "close";
  if (encoding || !/^\d{1,15}$/.test(length)) throw malformed("Content-Length", length);
  return Number(length);
}

function malformed(part: string, text: string): Error {
  return new Error(`the response is not HTTP/1.1: its ${part} is ${JSON.stringify(text.slice(0, 60))}`);
}
