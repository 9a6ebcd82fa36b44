// The JSON forms of the messages in api/coord/v1, as far as this client reads them. Numbers of 64 bits are strings.

export interface Lease {
  session_id: string;
  secret: string;
}

export interface ErrorBody {
  reason: string;
  message?: string;
  metadata?: Record<string, string>;
  repeat?: boolean;
  retry_after?: string;
  /** Only the details of a deadlock are read. They leave out empty fields. */
  details?: (Caller & { "@type": string; note?: string; holds?: Ref[]; wants?: Ref })[];
}

export interface Ref {
  kind?: string;
  name?: string;
  site?: string;
}

export interface NamedHold {
  session_id: string;
  seq: string;
  site: string;
}

/** What the answers of calls for holds have in common. */
export interface Granted {
  token?: string;
  term?: string;
  seq?: string;
  waited_for?: string;
}

/** The response to a receive with `prefetch`. Element i has the token `token + i`. */
export interface Prefetched {
  batch?: string[];
  attempts?: number[];
  token?: string;
  backlog?: number;
}

export interface Status {
  cluster_id?: string;
  engine_cluster_id?: string;
  restored_from?: string[];
  node_id?: string;
  process_id?: string;
  leader_id?: string;
  leading?: boolean;
  ready?: boolean;
  members?: { peer_address: string }[];
}

export interface Caller {
  session_id: string;
  who?: { name?: string; metadata?: Record<string, string> } | null;
}

export interface Party extends Caller {
  seq: string;
  note: string;
  token: string;
  value: string;
  shared: boolean;
  revoked: boolean;
  /** Set if the hold has outlasted its holder. */
  delayed?: string | null;
}

export interface Change extends Caller {
  type: string;
  name: string;
  note: string;
  token: string;
  value: string;
  end_reason: string;
  key: string;
  data: string;
}

/** One response of a watch. */
export interface Changes {
  changes?: Change[];
  present?: Description | null;
  skipped?: string;
  revision: string;
}

export interface Description {
  holders: Party[];
  waiters: Party[];
  limit: string;
  held: string;
  unacknowledged: string;
  /** Nodes of 0.5.0 omit this. */
  prefetched?: string;
}

export interface ObjectPage {
  objects: { name: string; holder?: Party | null }[];
  next_page_token: string;
}

/** Encodes milliseconds as a duration. */
export function duration(ms: number): string {
  return `${Math.ceil(ms) / 1000}s`;
}

/** Returns for how many ms a requeue is retried: one TTL, but long enough to survive an election (rule K5). */
export function requeuePatience(ttl: number): number {
  return Math.min(Math.max(ttl, 10_000), 30_000);
}
