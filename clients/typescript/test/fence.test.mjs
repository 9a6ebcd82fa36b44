import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fence, StaleTokenError } from "coordd";
import { startNode, until } from "./cluster.mjs";
import { runSample, samples } from "./manual.mjs";
import { startPostgres } from "./postgres.mjs";

const { connect } = await startNode();

test("wrong arguments do not reach the database", async () => {
  assert.throws(() => new fence.Table("my table"), TypeError);
  assert.throws(() => fence.changed(Promise.resolve()), /rowCount/);
  const wrong = [["", 1n, /empty/], ["é".repeat(129), 1n, /258 bytes/], ["a", 1, /bigint/], ["a", 0n, /exclusive/], ["a", 2n ** 63n, /2\^63/]];
  for (const [resource, token, message] of wrong) await assert.rejects(new fence.Table().check(null, resource, token), message);
});

test("PostgreSQL", async (t) => {
  const open = await startPostgres(t);
  if (!open) return;
  const [db, other] = [await open(), await open()];
  await db.query("CREATE TABLE orders (id int, total int, fence bigint NOT NULL DEFAULT 0); INSERT INTO orders VALUES (42, 0)");
  const table = new fence.Table("public.tokens");
  await Promise.all([table.create(db), table.create(other)]);

  await t.test("a check waits for a later holder's transaction, and then refuses the older token", async () => {
    const token = 2n ** 62n;
    await Promise.all([db.query("BEGIN"), other.query("BEGIN")]);
    for (let i = 0; i < 2; i++) await table.check(db, "a", token + 1n);
    const refused = assert.rejects(table.check(other, "a", token), { name: "StaleTokenError", seen: token + 1n });
    await until(async () => (await db.query("SELECT FROM pg_locks WHERE NOT granted")).rowCount > 0);
    await Promise.all([db.query("COMMIT"), refused]);
    await other.query("ROLLBACK");
  });

  await t.test("a check needs a transaction", () => assert.rejects(table.check(db, "b", 1n), /transaction block/));

  await t.test("changed refuses an UPDATE with an older token", async () => {
    const update = (token) => db.query("UPDATE orders SET fence = $1 WHERE id = 42 AND fence <= $1", [token]).then(fence.changed);
    await update(2n);
    await assert.rejects(update(1n), StaleTokenError);
  });

  await t.test("the sample of the manual works in the table of the Go client", async (t) => {
    const go = readFileSync(new URL("../../../client/fence/table.go", import.meta.url), "utf8");
    const name = /defaultTable += "(\w+)"/.exec(go)[1];
    await db.query(/`(CREATE TABLE .*COLLATE.*)`/.exec(go)[1].replace("%s", name));
    const run = () => runSample(samples.find(({ title }) => title === "Fencing"), { db, locks: connect(t).locks });
    await run();
    await db.query(`UPDATE ${name} SET token = $1`, [2n ** 63n - 1n]);
    await assert.rejects(run(), StaleTokenError);
    assert.equal((await db.query("SELECT total FROM orders")).rows[0].total, 10);
  });
});
