import type { Caller } from "./protocol.js";

/** Identifies a client that holds or waits for an object. */
export interface Identity {
  /** The client ID, or the session ID if the client did not provide one. */
  clientId: string;
  /** The program name, and metadata such as `host` and `pid`. */
  who: { name: string; metadata: Record<string, string> };
}

/** @internal */
export function identityOf({ who, session_id }: Caller): Identity {
  const metadata = who?.metadata ?? {};
  return { clientId: metadata.client ?? session_id, who: { name: who?.name ?? "", metadata } };
}
