// Starts a real PostgreSQL on a Unix socket.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import pg from "pg";
import { until } from "./cluster.mjs";

const debian = "/usr/lib/postgresql";
const versions = existsSync(debian) ? readdirSync(debian).map((version) => join(debian, version, "bin")) : [];
const programs = [...versions, ...process.env.PATH.split(delimiter)].find((directory) => existsSync(join(directory, "initdb")));

/** Returns a function that connects to a new server. Without PostgreSQL it skips the test, or fails it in CI. */
export async function startPostgres(t) {
  if (!programs) {
    const message = "PostgreSQL is not installed: apt-get install postgresql";
    return process.env.CI ? assert.fail(message) : t.skip(message);
  }
  const host = mkdtempSync(join(tmpdir(), "coordd-postgres-"));
  const options = { cwd: host, env: { LC_ALL: "C" } };
  if (process.getuid() === 0) { // PostgreSQL refuses to run as root
    [options.uid, options.gid] = ["-u", "-g"].map((flag) => Number(execFileSync("id", [flag, "postgres"])));
    chownSync(host, options.uid, options.gid);
  }
  execFileSync(join(programs, "initdb"), ["-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"], options);
  const server = spawn(join(programs, "postgres"), ["-D", "data", "-k", host, "-F", "-c", "listen_addresses="], { ...options, stdio: "ignore" });
  const exited = once(server, "exit");
  t.after(async () => {
    server.kill("SIGINT"); // also closes all connections
    await exited;
    rmSync(host, { recursive: true });
  });
  const connect = async () => {
    const db = new pg.Client({ host, port: 5432, user: "postgres", database: "postgres" }).on("error", () => {});
    await db.connect();
    return db;
  };
  await until(() => connect().catch(() => false));
  return connect;
}
