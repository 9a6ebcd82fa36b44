// The JSON forms of the messages in api/coord/v1, as far as this client reads them. Numbers of 64 bits are strings.

export interface Lease {
  session_id: string;
  secret: string;
}

export interface ErrorBody {
  code?: number;
  reason?: string;
  message?: string;
  metadata?: Record<string, string>;
  repeat?: boolean;
  retry_after?: string;
}

export interface Party {
  session_id: string;
  who?: { name?: string; metadata?: Record<string, string> } | null;
  note: string;
  token: string;
  shared: boolean;
}

export interface Description {
  holders: Party[];
  waiters: Party[];
  held: string;
  unacknowledged: string;
}

export interface ObjectPage {
  objects: { name: string }[];
  next_page_token: string;
}

/** Encodes milliseconds as a duration. */
export function duration(ms: number): string {
  return `${Math.ceil(ms) / 1000}s`;
}
