// Fencing for PostgreSQL. A process can lose its lock during a pause and then write, and only the database can refuse that.

import * as check from "./check.js";
import { StaleTokenError } from "./errors.js";

const TABLE_NAME = /^([a-z_]\w{0,62}\.)?[a-z_]\w{0,62}$/i; // PostgreSQL truncates longer identifiers
const MAX_RESOURCE_BYTES = 256;

/** The subset of the `pg` client interface that Table uses. */
export interface Connection {
  query(statement: string, parameters?: string[]): PromiseLike<{ rows: unknown[] }>;
}

/**
 * Checks that a guarded update succeeded, and returns its result. The statement should have the form
 * `UPDATE ... SET fence = $1 WHERE ... AND fence <= $1`. Throws a StaleTokenError if no row was updated, including when
 * the row does not exist.
 *
 * Declare the `fence` column as BIGINT NOT NULL DEFAULT 0. If the new values depend on an earlier read, record the
 * token before that read as well, or use a Table.
 */
export function changed<R extends { rowCount: number | null }>(result: R): R {
  if (check.integer("the rowCount of the result", result.rowCount, 0) > 0) return result;
  throw new StaleTokenError("no row was changed: the fencing token is stale, or the row does not exist; roll back");
}

/**
 * Checks fencing tokens in transactions that read before writing or that change several rows. The highest token for each resource
 * is stored in a dedicated table. The Go and Python clients use the same table, so programs in all three languages can protect
 * the same data.
 */
export class Table {
  readonly #name: string;

  /** `name` is the table name, optionally qualified with a schema. Throws a TypeError if the name would need quoting. */
  constructor(name = "coord_fence") {
    this.#name = check.text("the name of the fence table", name, Infinity);
    if (!TABLE_NAME.test(name)) {
      throw new TypeError(`fence table name ${check.show(name)} must be 1 to 63 letters, digits and underscores`);
    }
  }

  /** Creates the table if it does not exist. It is safe to call from several processes concurrently. */
  async create(db: Connection): Promise<void> {
    const create = `CREATE TABLE IF NOT EXISTS ${this.#name} (resource text COLLATE "C" PRIMARY KEY, token bigint NOT NULL)`;
    await db.query(`DO $$ BEGIN ${create}; EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN ${create}; END $$`);
  }

  /**
   * Records the token, or rejects with a StaleTokenError if a higher token has been committed for the resource.
   * `resource` is any name of 1 to 256 bytes.
   *
   * Call this first in a READ COMMITTED transaction, and roll back on any error. Other checks on the same resource block until
   * the transaction ends. Set idle_in_transaction_session_timeout so that a paused process cannot block them forever.
   */
  async check(transaction: Connection, resource: string, token: bigint): Promise<void> {
    checkArguments(resource, token);
    // The INSERT takes the same lock, but this statement fails outside a transaction, where the check would protect nothing.
    await transaction.query(`LOCK TABLE ${this.#name} IN ROW EXCLUSIVE MODE`);
    const { rows } = await transaction.query(
      `INSERT INTO ${this.#name} AS f (resource, token) VALUES ($1, $2) ` +
        "ON CONFLICT (resource) DO UPDATE SET token = GREATEST(f.token, excluded.token) RETURNING token::text",
      [resource, String(token)],
    );
    const seen = BigInt((rows[0] as { token: string }).token);
    if (seen > token) {
      throw new StaleTokenError(`${resource}: stale fencing token ${token} (highest seen: ${seen}); the lock has a new holder, so roll back`, seen);
    }
  }
}

function checkArguments(resource: string, token: unknown): void {
  if (check.text("the resource", resource, MAX_RESOURCE_BYTES) === "" || resource.includes("\0")) {
    throw new TypeError("the resource must not be empty or contain a NUL character");
  }
  if (typeof token !== "bigint") throw new TypeError(`the token must be a bigint, such as lock.token, not ${check.show(token)}`);
  if (token < 1n || token >= 2n ** 63n) throw new RangeError(`the token must be from 1 to 2^63-1, not ${token}; only exclusive holds have a token`);
}
