import type { Caller } from "./protocol.js";

/** Who holds an object, or waits for it. */
export interface Identity {
  /** The id of the client, or of the session if its client has none. */
  clientId: string;
  /** The name of the program, and metadata such as `host` and `pid`. */
  who: { name: string; metadata: Record<string, string> };
}

/** @internal */
export function identityOf({ who, session_id }: Caller): Identity {
  const metadata = who?.metadata ?? {};
  return { clientId: metadata.client ?? session_id, who: { name: who?.name ?? "", metadata } };
}
