// An HTTP connection that carries one request at a time. The client avoids node:http, which would use more CPU time
// than the rest of the client combined.

import type { OnReadOpts, Socket } from "node:net";
import { onAbort, type Signal } from "./cancellation.js";
import { messageOf } from "./errors.js";
import { type Head, ResponseParser } from "./response.js";
import { afterSilence, ignore, Waiters, Watchdog } from "./waiting.js";

const MAX_ANSWER_BYTES = 32 << 20;
const MAX_IDLE_TIME = 15_000;

/** A connection is closed so long before the server would close it, so that no request crosses the server's close. */
const IDLE_MARGIN = 1000;

/** All sockets of a thread read into this buffer, and their bytes are copied out at once. */
const buffer = Buffer.allocUnsafeSlow(64 << 10);

export interface ExchangeOptions {
  timeout: number;
  signal?: Signal | undefined;
  /** Return an answer with status 200 after its first line. */
  stream?: boolean | undefined;
}

/** An answer, or why there is none, and the address of the connection. Without one, the node cannot have seen the request. */
export type HttpResult = { address: string | undefined } & (
  | { status: number; headers: Head["headers"]; body: string; rest: Lines | undefined }
  | { fault: string }
);

/** A request under way. */
interface Exchange {
  parser: ResponseParser;
  body: string;
  stream: boolean | undefined;
  /** Takes the place of `body` once a stream has begun. */
  lines: Lines | undefined;
  resolve: (result: HttpResult) => void;
  forgetSignal: () => void;
}

export class Connection {
  readonly #watchdog = new Watchdog((error) => this.close(error));
  readonly #socket: Socket;
  #connected = false;
  /** The first request. It is written only after the handshake, so that a failure of that leaves no doubt. */
  #unsent = "";
  #exchange: Exchange | undefined;

  /** Begins to connect, which may take `patience` ms. */
  constructor(
    dial: (onread: OnReadOpts) => Socket,
    private readonly address: string,
    private readonly events: { idle(): void; closed(): void },
    patience?: number,
  ) {
    const callback = (bytes: number): boolean => {
      this.#onData(buffer.toString("latin1", 0, bytes));
      return true;
    };
    const socket = (this.#socket = dial({ buffer, callback }));
    socket.unref().setNoDelay().setKeepAlive(true, 1000);
    socket.once("encrypted" in socket ? "secureConnect" : "connect", () => {
      this.#connected = true;
      socket.write(this.#unsent);
      this.#unsent = "";
    });
    if (patience !== undefined) socket.once("connect", afterSilence(patience, (error) => this.close(error)));
    socket.on("error", (error) => this.close(error));
    socket.on("end", () => {
      this.#exchange?.parser.end();
      if (this.#exchange?.parser.complete) this.#onComplete(this.#exchange);
      this.close("the server closed the connection");
    });
  }

  /** Whether it carries a request or a stream. */
  get busy(): boolean {
    return this.#exchange !== undefined;
  }

  /** Whether it has been idle for too long, although a blocked event loop has kept it from closing. */
  get stale(): boolean {
    return this.#watchdog.overdue;
  }

  /** Writes a request, and returns its result. It never rejects. */
  exchange(request: string, { timeout, signal, stream }: ExchangeOptions): Promise<HttpResult> {
    return new Promise((resolve) => {
      const parser = new ResponseParser((part) => this.#onBody(exchange, part));
      const exchange: Exchange = { parser, body: "", stream, lines: undefined, resolve, forgetSignal: ignore };
      this.#exchange = exchange;
      this.#watchdog.start(timeout);
      exchange.forgetSignal = onAbort(signal, () => this.close("aborted"));
      if (signal?.aborted) return;
      if (this.#connected) this.#socket.write(request);
      else this.#unsent = request;
    });
  }

  /** Closes the connection. A request under way fails for this reason. */
  close(reason: unknown = "the connection was closed"): void {
    const exchange = this.#exchange;
    this.#exchange = undefined;
    this.#watchdog.close();
    this.#socket.destroy();
    this.events.closed();
    if (exchange?.lines) exchange.lines.end(messageOf(reason));
    else if (exchange) this.#fail(exchange, reason);
  }

  #onData(data: string): void {
    const exchange = this.#exchange;
    try {
      if (!exchange) throw new Error("the server sent an unsolicited response"); // some proxies send 408 before they close
      exchange.parser.push(data);
      if (exchange.parser.complete) this.#onComplete(exchange);
    } catch (error) {
      this.close(error);
    }
  }

  #onBody(exchange: Exchange, part: string): void {
    if (exchange.stream && !exchange.lines && exchange.parser.head?.status === 200) {
      exchange.lines = new Lines(this.#socket, () => this.close());
      exchange.lines.next().then((line) => this.#answer(exchange, line), (error: unknown) => this.#fail(exchange, error));
    }
    if (exchange.lines) exchange.lines.push(part);
    else exchange.body = append(exchange.body, part);
  }

  #onComplete(exchange: Exchange): void {
    const { parser, body, lines } = exchange;
    if (lines) {
      lines.flush();
      this.close("the stream has ended");
      return;
    }
    this.#exchange = undefined;
    this.#answer(exchange, decode(body));
    const idleTime = Math.min(parser.keepAlive - IDLE_MARGIN, MAX_IDLE_TIME);
    // A server can refuse a request before it has read all of it. TLS may report the end of a write only after the answer.
    if (idleTime > 0 && (parser.head?.status === 200 || this.#socket.writableLength === 0)) {
      this.#watchdog.start(idleTime);
      this.events.idle();
    } else {
      this.close();
    }
  }

  #answer({ parser, lines, resolve, forgetSignal }: Exchange, body: string): void {
    const { status, headers } = parser.head as Head;
    this.#watchdog.stop();
    forgetSignal();
    resolve({ address: this.address, status, headers, body, rest: lines });
  }

  #fail({ resolve, forgetSignal }: Exchange, reason: unknown): void {
    forgetSignal();
    resolve({ address: this.#connected ? this.address : undefined, fault: messageOf(reason) });
  }
}

/** The lines of a stream. Their owner must close them. They are read on demand, so that a slow program does not fill its memory. */
export class Lines {
  readonly #reader = new Waiters<undefined>();
  readonly #lines: string[] = [];
  #partial = "";
  #end: string | undefined;

  constructor(
    private readonly socket: Socket,
    readonly close: () => void,
  ) {}

  /** Rejects at the end of the stream. */
  async next(): Promise<string> {
    while (this.#lines.length === 0) {
      if (this.#end !== undefined) throw new Error(this.#end);
      this.socket.resume();
      await this.#reader.wait();
    }
    return this.#lines.shift() as string;
  }

  push(part: string): void {
    for (const [i, piece] of part.split("\n").entries()) {
      if (i > 0) this.flush();
      this.#partial = append(this.#partial, piece);
    }
  }

  /** Treats any buffered text as a complete line. */
  flush(): void {
    if (this.#partial === "") return;
    this.#lines.push(decode(this.#partial));
    this.#partial = "";
    this.socket.pause();
    this.#reader.serve(undefined);
  }

  end(reason: string): void {
    this.#end = reason;
    this.#reader.serve(undefined);
  }
}

function append(bytes: string, more: string): string {
  if (bytes.length + more.length > MAX_ANSWER_BYTES) throw new Error("the response is too large");
  return bytes + more;
}

/** Reads a string with one character for each byte as UTF-8. */
function decode(bytes: string): string {
  return /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, "latin1").toString() : bytes;
}
